//! A hyper client with all client layers.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Either, Full};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use mainstay::Ratio;
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, Window};
use mainstay::bulkhead::{BulkheadConfig, BulkheadHandle, BulkheadLayer};
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, UntilBodyEnd};
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::TraceClientLayer;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, service_fn};

use super::PROBES_MAX;

/// The timeout of an attempt until the response headers, and the longest pause in a body.
const ATTEMPT: Duration = Duration::from_millis(150);
const PAUSE: Duration = Duration::from_millis(100);
/// The limits of the bulkhead. They are below the number of callers, so that some calls are
/// rejected.
const CONCURRENCY: u32 = 48;
const QUEUE: u32 = 14;
const WAIT: Duration = Duration::from_millis(50);
/// Short enough for the circuit to open in a storm, and to close soon after it.
const WINDOW: Duration = Duration::from_millis(300);
const OPEN_BASE: Duration = Duration::from_millis(100);
const OPEN_MAX: Duration = Duration::from_millis(200);

pub(crate) type ClientRequest = Request<Full<Bytes>>;
pub(crate) type ClientResponse = Response<UnsyncBoxBody<Bytes, BoxError>>;
pub(crate) type Stack = BoxCloneSyncService<ClientRequest, ClientResponse, BoxError>;

pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    pub(crate) stack: Stack,
    pub(crate) bulkhead: BulkheadHandle,
    pub(crate) circuit: BreakerHandle,
}

impl Client {
    pub(crate) fn new(address: SocketAddr) -> Result<Self, BoxError> {
        let hyper = legacy::Client::builder(TokioExecutor::new()).build_http();
        // Bodies of POST responses are read here, so that an aborted body is retried. All other
        // bodies stream through all layers.
        let transport = service_fn(move |request: ClientRequest| {
            let is_read = request.method() == Method::POST;
            let response = hyper.request(request);
            async move {
                let (head, body) = response.await?.into_parts();
                let body = if is_read {
                    Either::Left(Full::new(body.collect().await?.to_bytes()))
                } else {
                    Either::Right(body)
                };
                Ok::<_, BoxError>(Response::from_parts(head, body))
            }
        });

        let capacity = BulkheadConfig::default()
            .concurrency(CONCURRENCY)
            .queue(QUEUE)
            .max_wait(WAIT);
        let capacity = BulkheadLayer::http("soak", capacity)?.hold(UntilBodyEnd);
        let length = WINDOW;
        let circuit = BreakerConfig::default()
            .window(Window::Time { length, buckets: 5 })
            .failure_ratio(Ratio::percent(30)?)
            .open_base(OPEN_BASE)
            .open_max(OPEN_MAX)
            .probes(PROBES_MAX)
            // With a longer lease, a hung probe would free its slot for another probe while it
            // still counts.
            .probe_lease(OPEN_BASE);
        let circuit = BreakerLayer::http("soak", circuit)?;
        let retry = RetryConfig::default()
            .base_delay(Duration::from_millis(5))
            .max_delay(Duration::from_millis(50));
        let attempt = TimeoutConfig::default().limit(ATTEMPT);
        let body = BodyTimeoutConfig::default().first(PAUSE).idle(PAUSE);
        let (bulkhead, handle) = (capacity.handle(), circuit.handle());
        let stack = ServiceBuilder::new()
            .map_response(|response: Response<_>| response.map(BodyExt::boxed_unsync))
            .layer(IdempotencyKeyLayer::http("soak"))
            .layer(capacity)
            .layer(RetryLayer::http("soak", retry)?)
            .layer(circuit)
            .layer(TimeoutLayer::http("soak", attempt)?)
            .layer(TraceClientLayer::new("soak"))
            .layer(DeadlineClientLayer::http(
                "soak",
                DeadlineClientConfig::default(),
            )?)
            .layer(BodyTimeoutLayer::new("soak", body)?)
            .service(transport);
        Ok(Self {
            address,
            stack: BoxCloneSyncService::new(stack),
            bulkhead,
            circuit: handle,
        })
    }
}
