//! Runs the program of `stores/postgres/docs/webhooks.md`.
//!
//! `SLOTS` replaces its number of slots. With `PLAIN_WORKERS`, a sender without mainstay runs
//! instead.

mod program {
    include!(concat!(env!("OUT_DIR"), "/program.rs"));

    pub(crate) fn run() -> Result<(), BoxError> {
        main()
    }
}
mod plain;

use std::env;
use std::num::{NonZeroUsize, ParseIntError};

use tower::BoxError;

fn main() -> Result<(), BoxError> {
    match env::var("PLAIN_WORKERS") {
        Ok(workers) => plain::run(workers.parse()?),
        Err(_) => program::run(),
    }
}

fn slots() -> Result<Option<NonZeroUsize>, ParseIntError> {
    let slots = env::var("SLOTS").ok();
    slots.map(|slots| slots.parse()).transpose()
}
