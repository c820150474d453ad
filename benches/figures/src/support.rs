//! The parts of `tests/support` that the model of `tests/balance` uses.

#[path = "../../../tests/support/amounts.rs"]
mod amounts;
#[path = "../../../tests/support/random.rs"]
mod random;
#[path = "../../../tests/support/time.rs"]
mod time;

pub use amounts::short_or;
pub use random::seeds;
pub use time::{MS, SECOND, runtime};
