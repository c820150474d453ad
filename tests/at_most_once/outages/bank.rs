//! A payment service behind our server stack, and our client stack in front of it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::routing::post;
use bytes::Bytes;
use http::{Request, StatusCode};
use mainstay::Rng;
use mainstay::breaker::BreakerHandle;
use mainstay::grpc::IdempotentMethods;
use mainstay::http::ReadBody;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{Outage as _, Stack, TonicChannel};
use test_support::tonic_fixtures::{Kit, KitClient, one};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt as _, service_fn};

use super::case::{Caller, Case, Fault, Keys, Layers, Protocol};
use super::proxy::proxy;

const PAY: &str = "/kit.Kit/Pay";

/// Builds a stack around a transport, and returns it with its breaker.
macro_rules! connect {
    ($builder:expr, $transport:expr) => {{
        let stack = $builder.build().unwrap();
        let circuit = stack.handle().breaker().unwrap().clone();
        (stack.boxed($transport), circuit)
    }};
}

/// Pays the order with the given number.
pub(super) type Client = BoxCloneSyncService<usize, (), Unpaid>;

pub(super) struct Unpaid {
    pub(super) is_outage: bool,
}

#[derive(Clone)]
pub(super) struct Bank {
    case: Case,
    began: Instant,
    charges: Arc<Mutex<BTreeMap<usize, u32>>>,
}

impl Bank {
    pub(super) fn new(case: &Case) -> Self {
        Self {
            case: case.clone(),
            began: Instant::now(),
            charges: Arc::default(),
        }
    }

    pub(super) fn charges(&self, order: usize) -> u32 {
        let charges = self.charges.lock().unwrap();
        charges.get(&order).copied().unwrap_or(0)
    }

    pub(super) fn client(&self) -> (Client, BreakerHandle) {
        match self.case.protocol {
            Protocol::Http => self.http_client(),
            Protocol::Grpc => self.grpc_client(),
        }
    }

    fn fault(&self) -> Option<Fault> {
        let is_down = self.case.outage.contains(&self.began.elapsed());
        is_down.then_some(self.case.fault)
    }

    /// Charges before it fails, so that every second run is a second charge.
    async fn charge(self, order: Bytes) -> Option<Fault> {
        let order = String::from_utf8_lossy(&order).parse().unwrap();
        *self.charges.lock().unwrap().entry(order).or_default() += 1;
        sleep(self.case.latency).await;
        match self.fault() {
            Some(Fault::Hang) => pending().await,
            fault => fault,
        }
    }

    /// Returns the HTTP server, behind the proxy if the case has one.
    pub(super) fn http_server(&self) -> Router {
        let bank = self.clone();
        let handler = async move |order| match bank.charge(order).await {
            Some(Fault::Unavailable) => StatusCode::SERVICE_UNAVAILABLE,
            Some(Fault::RateLimited) => StatusCode::TOO_MANY_REQUESTS,
            Some(Fault::Internal) => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::OK,
        };
        let once = IdempotencyLayer::http("bank", IdempotencyConfig::at_most_once(), store());
        let server = Stack::server("bank").idempotency(once.unwrap().single_tenant());
        let app = Router::new()
            .route("/", post(handler))
            .layer(server.build().unwrap());
        if self.case.has_proxy {
            Router::new().fallback_service(proxy(app))
        } else {
            app
        }
    }

    fn http_client(&self) -> (Client, BreakerHandle) {
        let stack = Stack::client("bank")
            .retry(self.retry_config())
            .bulkhead(self.case.bulkhead_config())
            .breaker(self.case.breaker_config())
            .map_retry(|retry| retry.rng(Rng::seeded(self.case.seed)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(self.case.seed)));
        let network = self.network(self.http_server());
        let (transport, circuit) = match (self.case.keys, self.case.layers) {
            (Keys::None | Keys::Own, _) => connect!(stack, network),
            (Keys::Generated, Layers::WithoutRetry) => {
                connect!(stack.idempotency_keys().without_retry(), network)
            }
            (Keys::Generated, _) => connect!(stack.idempotency_keys(), network),
        };
        let has_own_keys = self.case.keys == Keys::Own;
        let client = service_fn(move |order: usize| {
            let request = Request::post("/").body(order.to_string()).unwrap();
            let request = with_key(request, has_own_keys.then_some(order));
            let call = transport.clone().oneshot(request);
            async move {
                match call.await {
                    Ok(response) if response.status() == StatusCode::OK => Ok(()),
                    result => Err(Unpaid {
                        is_outage: result.outage().is_some(),
                    }),
                }
            }
        });
        (Client::new(client), circuit)
    }

    fn grpc_client(&self) -> (Client, BreakerHandle) {
        let bank = self.clone();
        let service = Kit::new(move |_, request| {
            let charge = bank.clone().charge(request.into_inner());
            async move {
                match charge.await {
                    Some(Fault::Unavailable) => Err(Status::unavailable("down")),
                    Some(Fault::RateLimited) => Err(Status::resource_exhausted("slow down")),
                    Some(Fault::Internal) => Err(Status::internal("broken")),
                    _ => Ok(one("paid")),
                }
            }
        });
        let service = service.map_request(|it: Request<ReadBody<Body>>| it.map(Body::new));
        let once = IdempotencyLayer::grpc("bank", IdempotencyConfig::at_most_once(), store());
        let server = Stack::grpc_server("bank").idempotency(once.unwrap().single_tenant());
        let server = server.build().unwrap().service(service);
        let network = if self.case.has_proxy {
            self.network(proxy(server))
        } else {
            self.network(server)
        };
        let stack = Stack::tonic_client("bank", IdempotentMethods::default())
            .keyed_writes((self.case.keys != Keys::None).then_some(PAY))
            .retry(self.retry_config())
            .bulkhead(self.case.bulkhead_config())
            .breaker(self.case.breaker_config())
            .map_retry(|retry| retry.rng(Rng::seeded(self.case.seed)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(self.case.seed)));
        let (channel, circuit) = match self.case.layers {
            Layers::WithoutRetry => connect!(stack.without_retry(), network),
            Layers::Default | Layers::Queue => connect!(stack, network),
        };
        let has_own_keys = self.case.keys == Keys::Own;
        let client = service_fn(move |order: usize| {
            let add_key = move |request| with_key(request, has_own_keys.then_some(order));
            let channel = BoxCloneSyncService::new(channel.clone().map_request(add_key));
            grpc_call(KitClient::new(channel), order)
        });
        (Client::new(client), circuit)
    }

    fn retry_config(&self) -> RetryConfig {
        if self.case.caller != Caller::Batch {
            return RetryConfig::default();
        }
        // The settings of `Preset::Batch`, which exists only for HTTP.
        RetryConfig::default()
            .max_waiting(1000)
            .attempts(8)
            .base_delay(500 * MS)
            .jitter(Jitter::Equal)
            .max_delay(3600 * SECOND)
    }

    /// Runs `server` in another task, so that it shares no context with the client.
    fn network<S, B>(&self, server: S) -> BoxCloneSyncService<Request<B>, S::Response, io::Error>
    where
        S: Service<Request<B>, Error = Infallible, Response: Send, Future: Send>,
        S: Clone + Send + Sync + 'static,
        B: Send + 'static,
    {
        let bank = self.clone();
        BoxCloneSyncService::new(service_fn(move |mut request: Request<B>| {
            request.extensions_mut().clear();
            let response = tokio::spawn(server.clone().oneshot(request));
            let bank = bank.clone();
            async move {
                let Ok(response) = response.await?;
                sleep(MS).await;
                match bank.fault() {
                    Some(Fault::LostResponses) => Err(io::ErrorKind::ConnectionReset.into()),
                    _ => Ok(response),
                }
            }
        }))
    }
}

async fn grpc_call(mut client: KitClient<TonicChannel>, order: usize) -> Result<(), Unpaid> {
    let result = client.unary(PAY, order.to_string().into()).await;
    result.map(drop).map_err(|status| Unpaid {
        is_outage: status.outage().is_some(),
    })
}

fn with_key<B>(mut request: Request<B>, key: Option<usize>) -> Request<B> {
    if let Some(key) = key {
        request.headers_mut().insert("idempotency-key", key.into());
    }
    request
}

fn store() -> MemoryStore {
    MemoryStore::new(MemoryStoreConfig::default()).unwrap()
}
