//! The fencing layer: admission, waits, permits and responses.

mod admission;
mod cleanup;
mod fixtures;
mod responses;
mod telemetry;
mod terms;
