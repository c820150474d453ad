//! A whole gRPC service, and its client. `README.md` describes the parts.

mod client;
mod demo;
mod server;
mod stock;

/// The generated code.
mod shop {
    tonic::include_proto!("shop.v1");
}

use std::env;
use std::time::Duration;

use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tower::BoxError;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_writer(std::io::stderr)
        .init();
    match env::args().nth(1).as_deref() {
        None => demo::run().await,
        Some("serve") => serve().await,
        Some(_) => Err("usage: mainstay-grpc-example [serve]".into()),
    }
}

/// Serves until SIGTERM or Ctrl-C.
async fn serve() -> Result<(), BoxError> {
    let notice = Duration::from_millis(variable("NOTICE_MS", "5000").parse()?);
    let shutdown = Shutdown::new(ShutdownConfig::default().notice(notice))?;
    let listen = variable("LISTEN", "127.0.0.1:50051").parse()?;
    let (shutdown, address) = server::start(shutdown, listen)?;
    println!("listening on {address}");
    shutdown.run().await?;
    Ok(())
}

fn variable(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}
