//! The README's programs for tonic and the lock, and its sentence on the breaker's ratio.

mod breaker;
mod lock;
mod tonic_pair;
