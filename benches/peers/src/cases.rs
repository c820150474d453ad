//! The cases of `cargo bench` that other crates have too.

#![expect(dead_code, reason = "the table has only the default settings")]

#[path = "../../cases/breaker.rs"]
pub(crate) mod breaker;
#[path = "../../cases/bulkhead.rs"]
pub(crate) mod bulkhead;
#[path = "../../cases/harness.rs"]
mod harness;
#[path = "../../cases/retry.rs"]
pub(crate) mod retry;
#[path = "../../cases/stack.rs"]
pub(crate) mod stack;
#[path = "../../cases/timeout.rs"]
pub(crate) mod timeout;

pub(crate) use harness::*;
