//! The six layers around one handler, in all 720 orders.

use std::convert::Infallible;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use mainstay::Error;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::BulkheadLayer;
use mainstay::http::{ReadBody, ReplayBody, ReplayBodyLayer, RespondLayer};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::retry::RetryLayer;
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::{TraceContext, TraceServerLayer};
use test_support::{Events, MS, SECOND};
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{Layer as _, ServiceExt as _};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
/// The failures that open the circuit. They are few, so that the test is quick, but more than the
/// other laws cause.
const OUTAGE_CALLS: Option<NonZeroU32> = NonZeroU32::new(7);

type Boxed = BoxCloneSyncService<Request, Response, Error<Infallible>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Trace,
    Retry,
    Bulkhead,
    Breaker,
    Timeout,
    Idempotency,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Law {
    DuplicateIsReplayedWithItsTrace,
    GetIsRetried,
    PostWithoutKeyRunsOnce,
    FailingKeyedPostRunsOnce,
    SlowKeyedPostRunsOnce,
    KeyWorksAfterFullBulkhead,
    KeyWorksAfterOutage,
}

const LAWS: [Law; 7] = [
    Law::DuplicateIsReplayedWithItsTrace,
    Law::GetIsRetried,
    Law::PostWithoutKeyRunsOnce,
    Law::FailingKeyedPostRunsOnce,
    Law::SlowKeyedPostRunsOnce,
    Law::KeyWorksAfterFullBulkhead,
    Law::KeyWorksAfterOutage,
];

/// Returns all orders, each with the outermost layer first.
fn orders() -> Vec<Vec<Part>> {
    use Part::{Breaker, Bulkhead, Idempotency, Retry, Timeout, Trace};
    let mut orders = vec![Vec::new()];
    for part in [Trace, Retry, Bulkhead, Breaker, Timeout, Idempotency] {
        let insertions = |order: Vec<Part>| {
            (0..=order.len()).map(move |at| [&order[..at], &[part], &order[at..]].concat())
        };
        orders = orders.into_iter().flat_map(insertions).collect();
    }
    assert_eq!(orders.len(), 720);
    orders
}

/// Counts its run, and then behaves as the path demands.
async fn handler(request: Request, runs: Arc<AtomicU32>) -> Result<Response, Error<Infallible>> {
    let (head, body) = request.into_parts();
    assert_eq!(to_bytes(body, 100).await.unwrap(), "12 EUR");
    let earlier_runs = runs.fetch_add(1, SeqCst);
    Ok(match head.uri.path() {
        "/fail" => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        "/flaky" if earlier_runs < 2 => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        "/slow" => respond_after(8 * SECOND).await,
        "/busy" => respond_after(4 * SECOND).await,
        _ => {
            let trace = TraceContext::current().map(|it| it.trace_id().to_string());
            trace.unwrap_or_default().into_response()
        }
    })
}

async fn respond_after(time: Duration) -> Response {
    sleep(time).await;
    StatusCode::OK.into_response()
}

fn wrap(inner: Boxed, part: Part, ignores_keys: bool) -> Boxed {
    // `$body` is the type of the request's body below the layer.
    macro_rules! boxed {
        ($layer:expr, $body:ty) => {{
            let inner = inner.map_request(|request: Request<$body>| request.map(Body::new));
            let service = $layer.layer(inner);
            Boxed::new(service.map_response(|response: Response<_>| response.map(Body::new)))
        }};
    }
    match part {
        Part::Trace => boxed!(TraceServerLayer::new("pay"), Body),
        Part::Retry => {
            let mut retry = RetryLayer::http("pay", 3).unwrap();
            if ignores_keys {
                retry = retry.ignore_keys();
            }
            boxed!((ReplayBodyLayer::new(), retry), ReplayBody<Body>)
        }
        Part::Bulkhead => boxed!(BulkheadLayer::http("pay", 1).unwrap(), Body),
        Part::Breaker => {
            let config = BreakerConfig::textbook(5 * SECOND).consecutive_failures(OUTAGE_CALLS);
            boxed!(BreakerLayer::http("pay", config).unwrap(), Body)
        }
        Part::Timeout => boxed!(TimeoutLayer::http("pay", 5 * SECOND).unwrap(), Body),
        Part::Idempotency => {
            let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
            let keys = IdempotencyLayer::http("pay", IdempotencyConfig::at_most_once(), store);
            // The boxes hide that only layers stand before the handler, so the test declares it.
            let keys = keys.unwrap().single_tenant().trust_rejections();
            boxed!(keys, ReadBody<Body>)
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Reply {
    status: u16,
    text: String,
}

impl Reply {
    fn has_trace(&self) -> bool {
        self.status == 200 && self.text == TRACE
    }
}

struct Server {
    service: Boxed,
    runs: Arc<AtomicU32>,
}

impl Server {
    fn new(order: &[Part], ignores_keys: bool) -> Self {
        let runs = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&runs);
        let handler = tower::service_fn(move |request| handler(request, Arc::clone(&counted)));
        let parts = order.iter().rev();
        let service = parts.fold(Boxed::new(handler), |inner, part| {
            wrap(inner, *part, ignores_keys)
        });
        Self { service, runs }
    }

    fn runs(&self) -> u32 {
        self.runs.load(SeqCst)
    }

    async fn send(&self, request: http::request::Builder) -> Reply {
        let request = request.header("traceparent", format!("00-{TRACE}-b7ad6b7169203331-01"));
        let service = RespondLayer::new().layer(self.service.clone());
        let response = service.oneshot(request.body(Body::from("12 EUR")).unwrap());
        let (head, body) = response.await.unwrap().into_parts();
        let body = to_bytes(body, 10_000).await.unwrap();
        Reply {
            status: head.status.as_u16(),
            text: String::from_utf8(body.into()).unwrap(),
        }
    }

    /// Sends a keyed POST, and much later its duplicate.
    async fn pay_twice(&self, path: &str, key: &str) -> [Reply; 2] {
        let request = || Request::post(path).header("idempotency-key", key);
        let first = self.send(request()).await;
        sleep(20 * SECOND).await;
        [first, self.send(request()).await]
    }

    /// Returns true if the law holds. All laws use one server, because building its layers takes
    /// most of the time.
    async fn follows(&self, law: Law) -> bool {
        self.runs.store(0, SeqCst);
        let key = &format!("{law:?}");
        match law {
            Law::DuplicateIsReplayedWithItsTrace => {
                self.pay_twice("/", key).await.iter().all(Reply::has_trace) && self.runs() == 1
            }
            Law::GetIsRetried => self.send(Request::get("/flaky")).await.has_trace(),
            Law::PostWithoutKeyRunsOnce => {
                self.send(Request::post("/fail")).await.status == 500 && self.runs() == 1
            }
            Law::FailingKeyedPostRunsOnce => {
                self.pay_twice("/fail", key).await;
                self.runs() == 1
            }
            Law::SlowKeyedPostRunsOnce => {
                self.pay_twice("/slow", key).await;
                self.runs() == 1
            }
            Law::KeyWorksAfterFullBulkhead => {
                let payment = async {
                    sleep(MS).await;
                    self.pay_twice("/", key).await
                };
                let (_, [first, second]) = tokio::join!(self.send(Request::get("/busy")), payment);
                first.status == 503 && second.status == 200 && self.runs() == 2
            }
            Law::KeyWorksAfterOutage => {
                while self.send(Request::get("/fail")).await.status == 500 {
                    assert!(self.runs() < 100, "the circuit stays closed");
                }
                let earlier_runs = self.runs();
                let [first, second] = self.pay_twice("/", key).await;
                first.status == 503 && second.status == 200 && self.runs() == earlier_runs + 1
            }
        }
    }
}

async fn assert_every_order_follows_every_law(ignores_keys: bool) {
    for order in orders() {
        let events = Events::capture();
        let server = Server::new(&order, ignores_keys);
        for law in LAWS {
            assert!(server.follows(law).await, "{order:?} breaks {law:?}");
        }
        // The last law opens the circuit, which is the only event to warn of.
        let mut warnings = events.warnings_with("");
        warnings.retain(|warning| !warning.contains("layer=breaker"));
        assert_eq!(warnings, [""; 0], "{order:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_order_follows_every_law_without_a_warning() {
    assert_every_order_follows_every_law(false).await;
}

#[tokio::test(start_paused = true)]
async fn with_ignore_keys_every_order_follows_every_law() {
    assert_every_order_follows_every_law(true).await;
}
