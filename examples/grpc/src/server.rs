//! The server: its stack, keys, authentication, health, settings and shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::shutdown::Shutdown;
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::LayerExt;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Status};
use tower::BoxError;

use crate::shop::stock_server::{SERVICE_NAME, StockServer};
use crate::stock::Shelf;

const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks.toml");

#[derive(Clone)]
struct Tenant {
    id: &'static str,
}

/// Adds the server to `shutdown`, and returns the address that it listens on.
pub fn start(shutdown: Shutdown, listen: SocketAddr) -> Result<(Shutdown, SocketAddr), BoxError> {
    // Replicas need a shared store, such as that of `mainstay-postgres`.
    let store = MemoryStore::default();
    // A full store rejects writes, and the client's random keys serve only one call. Keep keys
    // longer if your clients send them again later.
    let config = IdempotencyConfig::at_most_once().retention(Duration::from_hours(1));
    let once = IdempotencyLayer::grpc("stock", config, store)?
        // Each tenant has keys of its own, so no tenant can get another's stored response.
        .scope(|request: &http::Request<Body>| {
            let tenant = request.extensions().get::<Tenant>()?;
            Some(tenant.id)
        });

    let registry = Registry::new();
    let stack = Stack::grpc_server("stock")
        .idempotency(once)
        .registry(&registry)
        .build()?;
    let settings = crate::variable("SETTINGS", SETTINGS);
    registry.load_quietly(&settings)?; // after all stacks exist
    let watch = registry.watch(settings);
    let health = Health::new(&registry);

    let incoming = TcpIncoming::bind(listen)?.with_nodelay(Some(true));
    let address = incoming.local_addr()?;
    let probes = health.grpc(&[SERVICE_NAME]);
    let shutdown = shutdown.health(&health).server("grpc", |stop| async move {
        let _watch = watch; // the file is watched until this is dropped
        // `Server::builder().layer(stack)` would also wrap the health service.
        let stock = stack.named_layer(StockServer::new(Shelf::new(stop.clone())));
        Server::builder()
            .add_service(probes)
            // Outside of the stack. `with_interceptor` would be inside, where duplicates skip it.
            .add_service(InterceptedService::new(stock, authenticate))
            .serve_with_incoming_shutdown(incoming, stop)
            .await
    });
    Ok((shutdown, address))
}

/// Finds the tenant of a call. Replace the tokens by your own authentication.
fn authenticate(mut request: Request<()>) -> Result<Request<()>, Status> {
    let token = request.metadata().get("authorization");
    let tenant = match token.map(|token| token.as_bytes()) {
        Some(b"Bearer acme-token") => Tenant { id: "acme" },
        Some(b"Bearer globex-token") => Tenant { id: "globex" },
        _ => return Err(Status::unauthenticated("the token is missing or unknown")),
    };
    request.extensions_mut().insert(tenant);
    Ok(request)
}
