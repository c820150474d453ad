//! An instance of a service that shuts down in order, and clients of reqwest that keep it busy.

use std::collections::BTreeSet;
use std::process;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures::FutureExt as _;
use futures::future::join_all;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use serde_json::json;
use test_support::tonic_fixtures::{Kit, one};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tower::BoxError;

use crate::input_closed;

/// The balancer needs 200 ms to remove an instance.
const NOTICE: Duration = Duration::from_secs(1);
const CLIENTS: u64 = 8;

/// Prints its ports, and responds with the id of its process. It shuts down at SIGTERM.
pub(crate) async fn instance() -> Result<(), BoxError> {
    let registry = Registry::new();
    let health = Health::new(&registry);
    let id = async |_: String| process::id().to_string();
    let app = Router::new()
        .route("/orders", post(id))
        .layer(Stack::server("web").registry(&registry).build()?)
        .route("/bare", post(id))
        .merge(health.probes());
    let web = TcpListener::bind("127.0.0.1:0").await?;

    let kit = Kit::new(async |_, _| Ok(one(process::id().to_string())));
    let stack = Stack::grpc_server("rpc").registry(&registry).build()?;
    let router = Server::builder().layer(stack).add_service(kit);
    let rpc = TcpIncoming::bind("127.0.0.1:0".parse()?)?.with_nodelay(Some(true));

    let shutdown = Shutdown::new(ShutdownConfig::default().notice(NOTICE))?;
    let ports = json!({ "web": web.local_addr()?.port(), "rpc": rpc.local_addr()?.port() });
    println!("{ports}");
    let shutdown = shutdown
        .health(&health)
        .server("web", |stop| {
            axum::serve(web, app).with_graceful_shutdown(stop)
        })
        .server("rpc", |stop| router.serve_with_incoming_shutdown(rpc, stop));
    // Without `exit`, tokio would wait for its read of the input.
    tokio::select! {
        result = shutdown.run() => process::exit(result.is_err().into()),
        () = input_closed() => process::exit(1),
    }
}

/// Sends POSTs without retries until the input is closed, and prints the results.
pub(crate) async fn load(url: &str) -> Result<(), BoxError> {
    let end = input_closed().shared();
    let run = async |number| {
        let client = reqwest::Client::builder().no_proxy().build()?;
        let mut results = Vec::new();
        while end.clone().now_or_never().is_none() {
            let call = async {
                let request = client.post(url).body("tea");
                let response = request.timeout(Duration::from_secs(10)).send().await?;
                response.error_for_status()?.text().await
            };
            results.push(call.await.map_err(|error| format!("{error:?}")));
            sleep(Duration::from_millis(2 + number)).await;
        }
        Ok::<_, reqwest::Error>(results)
    };
    let (mut sent, mut instances, mut errors) = (0, BTreeSet::new(), Vec::new());
    for results in join_all((0..CLIENTS).map(run)).await {
        for result in results? {
            sent += 1;
            match result {
                Ok(id) => drop(instances.insert(id)),
                Err(error) => errors.push(error),
            }
        }
    }
    let results = json!({ "sent": sent, "instances": instances, "errors": errors });
    println!("{results}");
    Ok(())
}
