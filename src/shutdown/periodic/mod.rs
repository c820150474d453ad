//! The task of a leader that completes a job once in each period.
//!
//! It is here because it joins three patterns: the election is the lock, an idempotency store has
//! the records, and the retry has the backoff.

mod job;
mod records;
mod schedule;

pub use job::PeriodicJob;
pub use schedule::Schedule;
