//! Health checks and the status page, over a real loopback server.

mod checks;
mod growth;
mod layers;
mod page;
mod problems;
mod reader;
mod recent;
mod server;
mod stream;
