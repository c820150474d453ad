//! The program of `docs/consumers.md`, whose `book` first calls a dependency that can fail.

mod dependency;

include!(concat!(env!("OUT_DIR"), "/page.rs"));
