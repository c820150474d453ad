//! Servers and clients with this crate's layers, for other programs to talk to. `checks.py` starts
//! it.
//!
//! It prints one line of JSON with the addresses of its servers. It exits when its standard input
//! is closed. With the arguments `proxy <address>` it is a caching proxy, and prints only its
//! address. `instance` and `load <url>` are the processes of `deployments.py`.

mod calls;
mod deployment;
mod older_tracer;
mod proxy;
mod rpc;
mod web;
mod work;

use serde_json::json;
use tokio::io::{copy, sink, stdin};
use tower::BoxError;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode, origin] if mode == "proxy" => println!("{}", proxy::serve(origin.parse()?).await?),
        [mode] if mode == "instance" => return deployment::instance().await,
        [mode, url] if mode == "load" => return deployment::load(url).await,
        _ => println!(
            "{}",
            json!({ "web": web::serve().await?, "rpc": rpc::serve().await? })
        ),
    }
    input_closed().await;
    Ok(())
}

/// Waits until the parent process closes the standard input, or exits for any reason.
async fn input_closed() {
    drop(copy(&mut stdin(), &mut sink()).await);
}
