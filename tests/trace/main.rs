//! The trace layers with `http::Request`, and the value types of the module.

mod boundary;
mod client;
mod fixtures;
mod log_lines;
mod off;
mod page;
mod random_flag;
mod sampling;
mod scope;
mod server;
mod span_fields;
mod telemetry;
mod values;
