//! Tests how a stack handles the errors of real clients. Each test causes an error on a local
//! socket, then checks the number of attempts and the counts of the circuit breaker.

mod boxed;
mod fixtures;
mod hyper;
mod hyper_util;
mod pings;
mod reqwest;
mod server;
#[cfg(target_os = "linux")]
mod stalled_upload;
mod tonic;
