//! The code for axum-login and tower-sessions in `examples/recipes/README.md`.

mod tests;

use crate::login::{Backend, User};
use tests::{login, order};

include!(concat!(env!("OUT_DIR"), "/page.rs"));
