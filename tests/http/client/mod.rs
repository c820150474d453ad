//! Bodies in a client's stack: responses that stall or are interrupted, and long uploads.

mod breaker_outcomes;
mod downloads;
mod fixtures;
mod metrics;
mod stalls;
mod uploads;
