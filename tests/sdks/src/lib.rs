//! The recipes of `docs/sdks.md`. A test checks that the page shows each file as it is.

pub mod alloy;
pub mod kube;
pub mod octocrab;
pub mod openai;
