//! Health checks, the status page and the shutdown, over a real loopback server.

mod checks;
mod draining_leader;
mod dry_run;
mod essential_circuit;
mod growth;
mod layers;
mod page;
mod problems;
mod reader;
mod recent;
mod server;
mod shutdown;
mod stream;
