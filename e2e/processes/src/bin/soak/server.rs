//! An axum service with all server layers.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::routing::{get, post};
use bytes::Bytes;
use futures::stream;
use mainstay::bulkhead::{BulkheadConfig, BulkheadHandle, BulkheadLayer};
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use mainstay::http::{RespondLayer, UntilBodyEnd};
use mainstay::idempotency::{
    Duplicates, IdempotencyConfig, IdempotencyHandle, IdempotencyLayer, MemoryStore,
    MemoryStoreConfig,
};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::{TraceContext, TraceServerLayer};
use mainstay::{Deadline, error};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceBuilder};

use super::counters::Counters;
use super::ledger::{Ledger, Nonce};
use super::{CALL, KEYS_MAX, RETENTION};

/// The timeout of a handler.
const WORK: Duration = Duration::from_millis(200);
/// How long a duplicate waits for the first request.
const WAIT: Duration = Duration::from_millis(100);
/// The limits of the bulkhead. They are above the number of callers, because duplicates and
/// cancelled requests need permits too.
const CONCURRENCY: u32 = 80;
const QUEUE: u32 = 400;
/// The largest size of a body.
pub(crate) const ECHO_MAX: u64 = 24 << 10;
pub(crate) const ADD_MAX: u64 = 1 << 10;
/// More than the size of a key with its record.
const KEY_BYTES: usize = 4 << 10;
/// The size of the chunks in which a body is sent.
const PIECE: usize = 8 << 10;

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) bulkhead: BulkheadHandle,
    pub(crate) keys: IdempotencyHandle<MemoryStore>,
    pub(crate) store: MemoryStore,
}

#[derive(Clone)]
struct AppState {
    ledger: Ledger,
    counters: Counters,
}

impl Server {
    pub(crate) async fn start(ledger: Ledger, counters: Counters) -> Result<Self, BoxError> {
        // The store must never evict a record: the response could not be replayed.
        let capacity = MemoryStoreConfig::default().records(KEYS_MAX);
        let store = MemoryStore::new(capacity.bytes(KEYS_MAX * KEY_BYTES))?;
        let idempotency = IdempotencyConfig::at_most_once()
            .lease(RETENTION)
            .ceiling(RETENTION)
            .retention(RETENTION)
            .duplicates(Duplicates::Wait { max: WAIT });
        let idempotency = IdempotencyLayer::http("soak", idempotency, store.clone())?;
        let capacity = BulkheadConfig::default()
            .concurrency(CONCURRENCY)
            .queue(QUEUE);
        let capacity = BulkheadLayer::http("soak", capacity)?;
        let (bulkhead, keys) = (capacity.handle(), idempotency.handle());
        let limit = TimeoutConfig::default().limit(WORK);
        let deadline = DeadlineServerConfig::default();
        let stack = ServiceBuilder::new()
            .layer(RespondLayer::new())
            .layer(TraceServerLayer::new("soak"))
            .layer(DeadlineServerLayer::http("soak", deadline)?)
            .layer(capacity.hold(UntilBodyEnd))
            .layer(TimeoutLayer::http("soak", limit)?)
            .layer(idempotency.single_tenant())
            .layer(error::layer());
        let router = Router::new()
            .route("/echo/{nonce}", get(echo))
            .route("/add/{nonce}", post(add))
            .with_state(AppState { ledger, counters })
            .layer(stack);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(Self {
            address,
            bulkhead,
            keys,
            store,
        })
    }
}

/// Delays some handlers, some of them beyond their timeout.
async fn work(nonce: Nonce, counters: &Counters) {
    let time = match nonce.bits() >> 8 & 0x1ff {
        0 => 400,
        1..4 => 150,
        4..12 => 30,
        _ => return,
    };
    counters.fault("fault: slow handler", false);
    sleep(Duration::from_millis(time)).await;
}

/// Checks the deadline of a handler without a key, which must be the deadline of its caller.
fn check(state: &AppState) {
    let now = Instant::now();
    match Deadline::current().map(|deadline| deadline.remaining(now)) {
        Some(left) if left <= CALL => {}
        other => state
            .counters
            .wrong("the handler has no deadline, or a wrong one", &other),
    }
}

/// Returns the headers that identify a response.
fn head(nonce: Nonce, more: [(&'static str, String); 1]) -> HeaderMap {
    let trace = TraceContext::current().map(|context| context.trace_id().to_string());
    let fields = [
        ("x-nonce", nonce.0.to_string()),
        ("x-trace", trace.unwrap_or_default()),
    ];
    let fields = fields.into_iter().chain(more);
    let fields = fields.filter_map(|(name, value)| {
        let value = HeaderValue::try_from(value).ok()?;
        Some((HeaderName::from_static(name), value))
    });
    fields.collect()
}

/// Returns the bytes of a nonce, in several chunks.
async fn echo(State(state): State<AppState>, Path(nonce): Path<u64>) -> (HeaderMap, Body) {
    let nonce = Nonce(nonce);
    check(&state);
    work(nonce, &state.counters).await;
    let bytes = nonce.bytes(ECHO_MAX);
    let head = head(nonce, [("content-length", bytes.len().to_string())]);
    let bytes = Bytes::from(bytes);
    let pieces = (0..bytes.len())
        .step_by(PIECE)
        .map(move |at| Ok::<_, BoxError>(bytes.slice(at..bytes.len().min(at + PIECE))));
    (head, Body::from_stream(stream::iter(pieces)))
}

/// Applies the effect of a request, and returns how often it was applied.
async fn add(
    State(state): State<AppState>,
    Path(nonce): Path<u64>,
    body: Bytes,
) -> Result<(StatusCode, HeaderMap, Vec<u8>), StatusCode> {
    let nonce = Nonce(nonce);
    if let Some(deadline) = Deadline::current() {
        // A request with a key continues after its caller has gone, so it has no deadline.
        state
            .counters
            .wrong("a handler with a key has a deadline", &deadline);
    }
    if body != nonce.bytes(ADD_MAX) {
        state.counters.wrong(
            "the body does not belong to the request",
            &(nonce, body.len()),
        );
        return Err(StatusCode::UNPROCESSABLE_ENTITY);
    }
    let acts_first = nonce.bits() & 1 == 0;
    if !acts_first {
        work(nonce, &state.counters).await;
    }
    let effects = match state.ledger.act(nonce) {
        Ok(1) => 1,
        Ok(effects) => {
            state
                .counters
                .wrong("a key had more than one effect", &(nonce, effects));
            effects
        }
        Err(forgotten) => {
            state
                .counters
                .wrong("an effect was applied too late", &(nonce, forgotten));
            return Err(StatusCode::GONE);
        }
    };
    if acts_first {
        work(nonce, &state.counters).await;
    }
    let head = head(nonce, [("x-effects", effects.to_string())]);
    Ok((StatusCode::CREATED, head, nonce.bytes(ADD_MAX)))
}
