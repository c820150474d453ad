//! The README's programs for tonic and the lock, and its breaker with a ratio.

mod breaker;
mod lock;
mod tonic_pair;
