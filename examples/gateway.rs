//! A small API gateway: one entrance for several services. Each service has a stack of its own, so
//! a service that fails or hangs does not affect calls to the others. Settings are read from a file
//! and applied again when it changes.
//!
//! ```text
//! cargo run --example gateway                # on 127.0.0.1:3000, in front of two test services
//!
//! curl -i http://127.0.0.1:3000/users/7      # forwarded to the service `users`, as /7
//! curl -i http://127.0.0.1:3000/reports/1    # this service hangs: 504, and soon 503 at once
//! curl    http://127.0.0.1:9000/metrics      # for Prometheus, on the private port
//! open    http://127.0.0.1:9000/status       # the state of all stacks
//!
//! # In front of your own services, with settings from a file. Try to change the file.
//! cargo run --example gateway -- --settings stacks.toml users=127.0.0.1:8081 mail=127.0.0.1:8082
//! ```
//!
//! | Option | Default | Meaning |
//! |---|---|---|
//! | `--port` | 3000 | the entrance |
//! | `--private-port` | 9000 | status, probes and metrics. They have no authentication: never publish this port |
//! | `--drain` | 5 | seconds for which the gateway still accepts requests after SIGTERM or Ctrl-C, while `/status/health/ready` fails |
//!
//! The gateway is the first proxy: it replaces `X-Forwarded-For` by the address of the connection.
//! Behind a load balancer, keep that field and append to it instead.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use axum::routing::get;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::uri::{Authority, Scheme, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use mainstay::ConfigError;
use mainstay::http::{DrainBodyLayer, ReplayBody, RespondLayer, UploadBody};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use mainstay::trace::Boundary;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder};

type Transport = Client<HttpConnector, UploadBody<ReplayBody<Body>>>;

/// The longest pause in an upload. The timeout can still cut a small upload, or one that waits in
/// buffers for a slow service: see the docs of `while_uploading`.
const UPLOAD_IDLE: Duration = Duration::from_secs(10);

/// In seconds. Without buckets, the exporter computes summaries, whose upkeep can delay requests.
const BUCKETS: [f64; 14] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0,
];

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments = Arguments::read()?;
    if arguments.services.is_empty() {
        arguments.services = test_services().await?;
    }
    // Before the layers are made, which register their metrics.
    let metrics = PrometheusBuilder::new()
        .set_buckets(&BUCKETS)?
        .install_recorder()?;
    tokio::spawn(drain_samples(metrics.clone()));
    let registry = Registry::new();
    let health = Health::new(&registry);

    // Below the limit of an attempt, so that there is time to try the next address of a name.
    // The addresses share this time, so raise both limits for a distant service.
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(Duration::from_secs(1)));
    let transport: Transport = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(Duration::from_secs(30)) // shorter than the services' own
        .build(connector);
    let mut services = Router::new();
    for (name, address) in arguments.services {
        println!("/{name} -> {address}");
        let service = service(&name, address, &transport, &registry)?;
        services = services.nest_service(&format!("/{name}"), service);
    }

    // The stack also removes `x-request-priority`, which any caller could set.
    let entrance = Stack::server("gateway")
        // Otherwise a caller could choose the trace id, and force every request to be sampled.
        .map_trace(|trace| trace.boundary(Boundary::Restart))
        .without_timeout() // it would cut long uploads, and each service's stack has a timeout
        .bulkhead(u32::MAX) // one slow service could fill a limit that all services share
        .registry(&registry)
        .build()?;
    let public = services.layer(entrance).layer(DrainBodyLayer::new());
    let private = Router::new()
        .nest("/status", health.router())
        .route("/metrics", get(async move || metrics.render()));

    // All stacks exist now. A mistake in the file ends the program here. Later it is only reported.
    let _watch = match arguments.settings {
        Some(file) => {
            registry.load(&file)?;
            Some(registry.watch(file))
        }
        None => None,
    };

    let shutdown = Shutdown::new(ShutdownConfig::default().notice(arguments.drain))?;
    let inside = TcpListener::bind(("127.0.0.1", arguments.private_port)).await?;
    println!("status and metrics on {}", inside.local_addr()?);
    let outside = TcpListener::bind(("127.0.0.1", arguments.port)).await?;
    println!("listening on http://{}", outside.local_addr()?);
    let public = public.into_make_service_with_connect_info::<SocketAddr>();
    let public = axum::serve(outside, public);
    let private = axum::serve(inside, private);
    shutdown
        .health(&health)
        .server("gateway", |stop| public.with_graceful_shutdown(stop))
        // A worker stops after the servers, so the probes respond while the gateway drains.
        .worker("status", |stop| private.with_graceful_shutdown(stop))
        .run()
        .await?;
    Ok(())
}

/// Without this task, the samples of histograms pile up while no scraper reads them.
async fn drain_samples(metrics: PrometheusHandle) {
    loop {
        metrics.run_upkeep();
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

/// Forwards requests to one service, through a stack of its own.
fn service(
    name: &str,
    address: Authority,
    transport: &Transport,
    registry: &Registry,
) -> Result<BoxCloneSyncService<Request, Response, Infallible>, ConfigError> {
    // If the service sends event streams, add `.without_body_timeout()`, or quiet ones are cut.
    let stack = Stack::client(name)
        .timeout(Duration::from_secs(2))
        .map_timeout(|timeout| timeout.while_uploading(UPLOAD_IDLE).expect("above zero"))
        // Each call holds two sockets, so allow 2,000 open files for each service.
        .bulkhead(1_000)
        // If the service checks idempotency keys, add `.map_retry(RetryLayer::trust_keys)`.
        // A POST with a key is then retried.
        .replay_bodies() // uploads are streamed, and can still be sent again
        .trace()
        .registry(registry)
        .build()?;
    let service = ServiceBuilder::new()
        .layer(RespondLayer::new()) // 502, 503 or 504 if the service fails
        .map_request(move |request| forward(request, &address))
        .map_response(|response: http::Response<_>| {
            let mut response = response.map(Body::new);
            remove_hop_by_hop(response.headers_mut());
            response
        })
        .service(stack.service(transport.clone()));
    Ok(BoxCloneSyncService::new(service))
}

/// Addresses a request to the service.
fn forward(mut request: Request, address: &Authority) -> Request {
    let mut uri = std::mem::take(request.uri_mut()).into_parts();
    uri.scheme = Some(Scheme::HTTP);
    uri.authority = Some(address.clone());
    uri.path_and_query
        .get_or_insert_with(|| http::uri::PathAndQuery::from_static("/"));
    // The parts are complete, so this cannot fail.
    *request.uri_mut() = Uri::from_parts(uri).unwrap_or_default();
    request.headers_mut().remove(header::HOST); // it names the gateway
    remove_hop_by_hop(request.headers_mut());
    set_forwarded_for(&mut request);
    *request.version_mut() = http::Version::HTTP_11;
    request
}

/// Replaces the caller's claims about its address by the address of the connection. The services
/// can then use `ForwardedFor::default()` as the key of a rate limit.
fn set_forwarded_for(request: &mut Request) {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = peer.and_then(|peer| HeaderValue::try_from(peer.ip().to_string()).ok());
    let headers = request.headers_mut();
    let is_claim =
        |name: &str| name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip");
    let claims: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_claim(name.as_str()))
        .cloned()
        .collect();
    for name in claims {
        headers.remove(name);
    }
    if let Some(address) = address {
        headers.insert("x-forwarded-for", address);
    }
}

/// Removes the headers that are meant for one connection only (RFC 9110, section 7.6.1).
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|names| names.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in named {
        headers.remove(name);
    }
    for name in [
        header::CONNECTION,
        header::PROXY_AUTHENTICATE,
        header::PROXY_AUTHORIZATION,
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
        HeaderName::from_static("keep-alive"),
        HeaderName::from_static("proxy-connection"),
    ] {
        headers.remove(name);
    }
}

struct Arguments {
    port: u16,
    private_port: u16,
    drain: Duration,
    settings: Option<PathBuf>,
    services: Vec<(String, Authority)>,
}

impl Arguments {
    fn read() -> Result<Self, BoxError> {
        let mut port = 3000;
        let mut private_port = 9000;
        let mut drain = Duration::from_secs(5);
        let mut settings = None;
        let mut services = Vec::new();
        let mut arguments = std::env::args().skip(1);
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
            match argument.as_str() {
                "--port" => port = value()?.parse()?,
                "--private-port" => private_port = value()?.parse()?,
                "--drain" => drain = Duration::from_secs(value()?.parse()?),
                "--settings" => settings = Some(value()?.into()),
                service => {
                    let (name, address) = service
                        .split_once('=')
                        .ok_or_else(|| format!("{service} is not of the form NAME=HOST:PORT"))?;
                    services.push((name.to_owned(), address.parse()?));
                }
            }
        }
        Ok(Self {
            port,
            private_port,
            drain,
            settings,
            services,
        })
    }
}

/// Starts a service that responds and one that hangs.
async fn test_services() -> Result<Vec<(String, Authority)>, BoxError> {
    let user = async |uri: Uri, headers: HeaderMap| {
        let caller = headers
            .get("x-forwarded-for")
            .and_then(|address| address.to_str().ok())
            .unwrap_or("an unknown caller");
        format!("user {uri} for {caller}\n")
    };
    let users = Router::new().route("/{id}", get(user));
    let reports = Router::new().route("/{id}", get(std::future::pending::<()>));
    let mut services = Vec::new();
    for (name, app) in [("users", users), ("reports", reports)] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        services.push((name.to_owned(), listener.local_addr()?.to_string().parse()?));
        tokio::spawn(async move { axum::serve(listener, app).await });
    }
    Ok(services)
}
