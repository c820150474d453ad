//! Bodies with time limits.

mod body_deadline;
mod fixtures;
mod grpc;
mod layer;
mod limits;
mod metrics;
mod model;
mod outcomes;
mod passes;
mod sockets;
