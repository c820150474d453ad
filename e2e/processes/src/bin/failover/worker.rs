//! A worker process: an acceptor for all nodes, and a node that writes while it leads.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use http::StatusCode;
use mainstay::coordination::{
    AcceptorId, AcceptorService, BootClock, FileTokenStore, LeaseRequest, LeaseResponse, NodeId,
    QuorumConfig, QuorumLease, StoreError, Timing,
};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tokio::net::TcpListener;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt as _, service_fn};

use crate::leader;
use crate::wire::{self, Http, RESOURCE, TTL};

/// How long a single request waits for another node to release the lease.
const WAIT: Duration = Duration::from_millis(200);

/// The arguments that the parent process passes to a worker.
pub(crate) struct Start {
    pub(crate) id: u32,
    /// The ports of all workers, including this one.
    pub(crate) ports: Vec<u16>,
    pub(crate) resource: u16,
    pub(crate) folder: PathBuf,
}

#[derive(Clone)]
struct Node {
    acceptor: AcceptorService,
    is_cut: Arc<AtomicBool>,
}

pub(crate) async fn run(start: Start) -> Result<(), BoxError> {
    let timing = Timing::new(wire::timing())?;
    let id = AcceptorId(start.id);
    let path = start.folder.join(format!("acceptor-{}.tokens", start.id));
    let name = format!("{RESOURCE}-{}", start.id);
    let tokens = match FileTokenStore::open(&path, &name) {
        // Only the first start creates the store. A store that is lost later must not be created
        // again: the parent would have to give the acceptor a new number.
        Err(StoreError::Missing) => FileTokenStore::create(&path, &name)?,
        opened => opened?,
    };
    let node = Node {
        acceptor: AcceptorService::new(RESOURCE, id, timing, tokens, BootClock),
        is_cut: Arc::default(),
    };

    let own = start.ports.get(start.id as usize).copied();
    let listener = TcpListener::bind(("127.0.0.1", own.ok_or("no port for this worker")?)).await?;
    let http = wire::http();
    let is_cut = Arc::clone(&node.is_cut);
    let routes = Router::new()
        .route("/lease", post(lease))
        .route(
            "/cut",
            post(async |State(node): State<Node>| node.is_cut.store(true, Ordering::Relaxed)),
        )
        .route(
            "/heal",
            post(async |State(node): State<Node>| node.is_cut.store(false, Ordering::Relaxed)),
        )
        .with_state(node);
    tokio::spawn(async move { axum::serve(listener, routes).await });

    let mut acceptors = Vec::new();
    for (id, &port) in (0..).zip(&start.ports) {
        // A cut separates this worker from the others, not from itself.
        let is_cut = if id == start.id {
            Arc::default()
        } else {
            Arc::clone(&is_cut)
        };
        acceptors.push((AcceptorId(id), acceptor(port, http.clone(), is_cut)?));
    }
    let config = QuorumConfig::new(timing).wait(WAIT);
    let lease = QuorumLease::new(RESOURCE, NodeId(start.id), acceptors, config)?;
    leader::lead(start.id, lease, start.resource, http).await
}

async fn lease(
    State(node): State<Node>,
    Json(request): Json<LeaseRequest>,
) -> Result<Json<LeaseResponse>, StatusCode> {
    if node.is_cut.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
    let response = node.acceptor.oneshot(request).await;
    response
        .map(Json)
        .map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}

/// Creates a client of the acceptor at `port`, with a timeout. While `is_cut` is true, requests
/// hang.
fn acceptor(
    port: u16,
    http: Http,
    is_cut: Arc<AtomicBool>,
) -> Result<
    impl Service<LeaseRequest, Response = LeaseResponse, Error = BoxError, Future: Send> + Clone + Send,
    BoxError,
> {
    let timeout = TimeoutConfig::default().limit(WAIT + TTL / 10);
    let send = service_fn(move |request: LeaseRequest| {
        let (http, is_cut) = (http.clone(), Arc::clone(&is_cut));
        async move {
            if is_cut.load(Ordering::Relaxed) {
                // Like a network that drops every packet: there is no response and no error.
                std::future::pending::<()>().await;
            }
            let (_, body) =
                wire::post(&http, port, "/lease", None, serde_json::to_vec(&request)?).await?;
            Ok::<LeaseResponse, BoxError>(serde_json::from_slice(&body)?)
        }
    });
    Ok(ServiceBuilder::new()
        .layer(TimeoutLayer::new("acceptor", timeout)?)
        .service(send))
}

/// Cuts the worker at `port` off from the others, or reconnects it.
pub(crate) async fn cut(http: &Http, port: u16, is_cut: bool) -> Result<(), BoxError> {
    let path = if is_cut { "/cut" } else { "/heal" };
    wire::post(http, port, path, None, Vec::new()).await?;
    Ok(())
}
