//! A server with health checks and a status page. It calls a payment service and a few partners all
//! the time, so that there is something to see.
//!
//! ```text
//! cargo run --example status                    # takes a port as argument
//!
//! # http://127.0.0.1:3000/status in a browser
//! curl -i http://127.0.0.1:3000/health/ready    # 200 until the server shuts down
//! curl -X POST http://127.0.0.1:3000/outage     # the payment service fails, or works again
//! ```

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::{get, post};
use http::{Request, Response, StatusCode};
use mainstay::Rng;
use mainstay::rate::{Rate, RateLayer};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{PerKeyLayer, Registry, Stack};
use mainstay::status::{Check, Health};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

/// Whether the payment service fails.
type Outage = Arc<AtomicBool>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let port: u16 = match std::env::args().nth(1) {
        Some(port) => port.parse()?,
        None => 3000,
    };
    let outage = Outage::default();

    // The status page shows each stack that is in the registry.
    let registry = Registry::new();
    let payments = Stack::client("payments")
        .timeout(Duration::from_millis(800))
        .registry(&registry)
        .build()?;
    // Each host gets a stack of its own, so one partner's outage does not affect the others.
    let partners =
        PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?.registry(&registry);
    let orders = Stack::server("orders")
        .rate(RateLayer::http("orders", Rate::per_second(500))?)
        .registry(&registry)
        .build()?;

    // An informative check is only shown: the server stays ready if it fails.
    let health = Health::new(&registry)
        .service("shop 1.4")
        .instance("shop-1")
        .check(
            "disk",
            Check::informative(async || tokio::fs::metadata(".").await),
        )
        .check("mail", Check::informative(async || Ok::<_, BoxError>(())));

    // Simulated traffic. The partner `c.example` always fails.
    let fails = Arc::clone(&outage);
    let service = service_fn(move |_| respond(fails.load(Ordering::Relaxed)));
    tokio::spawn(call_often(payments.service(service), ["payments"]));
    let service =
        service_fn(|request: Request<()>| respond(request.uri().host() == Some("c.example")));
    tokio::spawn(call_often(
        partners.layer(service),
        ["a.example", "b.example", "c.example"],
    ));

    let toggle = async move || {
        let failed = outage.fetch_xor(true, Ordering::Relaxed);
        format!("the payment service fails: {}\n", !failed)
    };
    let app = Router::new()
        .route("/", get(async || respond(false).await))
        .layer(orders)
        // Outside of all layers that may reject requests.
        .route("/outage", post(toggle))
        .merge(health.probes())
        // In production, put authentication around this router.
        .nest("/status", health.router());
    tokio::spawn(call_often(app.clone().map_request(with_body), ["shop"]));

    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening on http://{}/status", listener.local_addr()?);
    let server = axum::serve(listener, app);
    Shutdown::new(ShutdownConfig::default())?
        .health(&health)
        .server("http", |stop| server.with_graceful_shutdown(stop))
        .run()
        .await?;
    Ok(())
}

fn with_body(request: Request<()>) -> Request<String> {
    request.map(|()| String::new())
}

/// Stands in for a service that takes 10 to 40 ms.
async fn respond(fails: bool) -> Result<Response<String>, Infallible> {
    let latency = Rng::thread().duration(Duration::from_millis(10)..=Duration::from_millis(40));
    sleep(latency).await;
    let mut response = Response::new(String::new());
    if fails {
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    }
    Ok(response)
}

/// Calls each host a hundred times a second, whatever the results.
async fn call_often<S, const N: usize>(service: S, hosts: [&str; N])
where
    S: Service<Request<()>, Future: Send> + Clone + Send + 'static,
{
    loop {
        for host in hosts {
            let mut request = Request::new(());
            *request.uri_mut() = format!("http://{host}/").parse().expect("a valid URI");
            let call = service.clone().oneshot(request);
            tokio::spawn(async { drop(call.await) });
        }
        sleep(Duration::from_millis(10)).await;
    }
}
