//! The spans that OpenTelemetry's SDK exports, and the contexts that callees receive.

mod client;
mod grpc;
mod keyed;
mod kit;
mod server;
mod tasks;
