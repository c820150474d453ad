//! The table "When the service grows" of `docs/first-steps.md`, with one test for each row.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::Router;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use futures::future::join_all;
use http::{Request, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::coordination::LeaderElection;
use mainstay::http::{RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    By, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, SingleTenant,
};
use mainstay::rate::{Rate, RateLayer};
use mainstay::retry::{Nested, RetryConfig, RetryLayer};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{CallError, FunctionStack, Stack};
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceContext;
use mainstay::{Error, Kind, Rejection, Rng, StackError as _};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};
use tower::{Layer as _, ServiceBuilder, ServiceExt as _};

use crate::support::{MS, SECOND};
use crate::{request, status};

#[derive(Clone, Default)]
struct Runs(Arc<AtomicU32>);

impl Runs {
    fn add(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    fn take(&self) -> u32 {
        self.0.swap(0, Relaxed)
    }

    async fn endless_job(self) {
        self.add();
        pending::<()>().await;
    }

    /// Returns a server that counts its requests, and responds with 502.
    fn failing_server(&self) -> Router {
        let runs = self.clone();
        let fail = async move || {
            runs.add();
            StatusCode::BAD_GATEWAY
        };
        Router::new().route("/", any(fail))
    }
}

fn get_request(url: &str) -> Request<String> {
    Request::get(url).body(String::new()).unwrap()
}

type Keys = IdempotencyLayer<
    mainstay::http::KeyHeader,
    RecordResponse,
    MemoryStore,
    By<SingleTenant>,
    RequestContext,
>;

fn keys() -> Keys {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let layer = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store);
    layer.unwrap().single_tenant()
}

fn shutdown_in_a_minute() -> Shutdown {
    Shutdown::on(sleep(60 * SECOND), ShutdownConfig::default()).unwrap()
}

/// Returns how many of these concurrent requests succeed.
async fn successes(app: &Router, requests: usize) -> usize {
    let statuses = join_all((0..requests).map(|_| status(app, request("/", &[])))).await;
    statuses.into_iter().filter(|code| *code == 200).count()
}

#[test]
fn each_row_has_a_test_that_contains_its_code() {
    let page = include_str!("../../docs/first-steps.md");
    let (_, section) = page.split_once("## When the service grows").unwrap();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| "));
    let rows: Vec<_> = rows.skip(1).collect();
    let source = include_str!("growing_service.rs");
    let tests: Vec<_> = source.split("\n// Row: ").skip(1).collect();
    assert_eq!(rows.len(), tests.len());

    let compact = |code: &str| code.replace([' ', '\r', '\n', '\\'], "");
    for (row, test) in rows.into_iter().zip(tests) {
        let (need, advice) = row.split_once(" | ").unwrap();
        let without_link = need.split(']').next().unwrap().replace('[', "");
        assert_eq!(without_link, test.lines().next().unwrap());
        for code in advice.split('`').skip(1).step_by(2) {
            let code = compact(code.trim_end_matches("..)"));
            assert!(compact(test).contains(&code), "{need}: {code} is untested");
        }
    }
}

// Row: two jobs on the leader
#[tokio::test(start_paused = true)]
async fn two_jobs_run_if_joined_or_on_separate_elections() {
    let runs = Runs::default();
    let job = || {
        let runs = runs.clone();
        move |_| runs.clone().endless_job()
    };
    let election = |name| LeaderElection::in_process(name).unwrap();

    let joined = runs.clone();
    let shutdown = shutdown_in_a_minute().leader(&election("billing"), move |_| {
        let runs = joined.clone();
        async move {
            tokio::join!(runs.clone().endless_job(), runs.endless_job());
        }
    });
    shutdown.run().await.unwrap();
    assert_eq!(runs.take(), 2);

    let shutdown = shutdown_in_a_minute()
        .leader(&election("invoices"), job())
        .leader(&election("reports"), job());
    shutdown.run().await.unwrap();
    assert_eq!(runs.take(), 2);
}

// Row: try the lock, release it, or ask whether this node leads
#[tokio::test(start_paused = true)]
async fn lock_is_held_from_try_campaign_until_resign() {
    let election = LeaderElection::in_process("lock").unwrap();
    assert!(!election.is_leader());
    let guard = election.try_campaign().await.unwrap().unwrap();
    assert!(election.is_leader());
    assert!(election.clone().try_campaign().await.unwrap().is_none());

    let grace = SECOND;
    let _ = guard.resign(grace).await;
    assert!(!election.is_leader());
    assert!(election.try_campaign().await.unwrap().is_some());
}

// Row: a server beside the leader
#[tokio::test(start_paused = true)]
async fn one_shutdown_ends_the_server_and_the_leader() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let election = LeaderElection::in_process("beside").unwrap();
    let (ended, mut has_ended) = tokio::sync::oneshot::channel();
    let shutdown = shutdown_in_a_minute()
        .leader(&election, |_| pending::<()>())
        .server("http", |stop| async move {
            let server = axum::serve(listener, Router::new());
            server.with_graceful_shutdown(stop).await.unwrap();
            ended.send(()).unwrap();
        });
    sleep(SECOND).await;
    assert!(election.is_leader());
    assert!(has_ended.try_recv().is_err());

    shutdown.run().await.unwrap();
    assert!(!election.is_leader());
    assert!(has_ended.try_recv().is_ok());
}

// Row: a longer timeout for one route
#[tokio::test(start_paused = true)]
async fn longer_timeout_works_only_outside_the_stack() {
    let timeout = TimeoutLayer::http("export", 120 * SECOND).unwrap();
    let export = get(|| sleep(45 * SECOND)).layer(route(timeout));
    let stack = Stack::server("api").build().unwrap();
    let app = Router::new()
        .route("/before", export.clone())
        .layer(stack)
        .route("/after", export);

    let start = Instant::now();
    assert_eq!(status(&app, request("/before", &[])).await, 504);
    assert_eq!(start.elapsed().as_secs(), 30);
    assert_eq!(status(&app, request("/after", &[])).await, 200);
}

// Row: a second route for a client that sends idempotency keys
#[tokio::test(start_paused = true)]
async fn keyed_post_runs_once_only_on_protected_routes() {
    let runs = Runs::default();
    let keys = keys();
    let protected = || runs.failing_server().route_layer(route(keys.clone()));
    let app = Router::new()
        .nest("/charges", protected())
        .nest("/refunds", protected())
        .nest("/unprotected", runs.failing_server());
    let stack = Stack::client("shop").idempotency_keys().build().unwrap();

    for (path, expected) in [("/charges", 1), ("/refunds", 1), ("/unprotected", 3)] {
        let request = Request::post(path).body(String::new()).unwrap();
        stack.layer(app.clone()).oneshot(request).await.unwrap();
        assert_eq!(runs.take(), expected, "{path}");
    }
}

// Row: reject a request that has no idempotency key
#[tokio::test(start_paused = true)]
async fn post_without_a_required_key_does_not_run() {
    use mainstay::http::KeyHeader;

    let runs = Runs::default();
    let keys = keys();
    let keys = keys.prepare(KeyHeader::new().required());
    let app = runs.failing_server().route_layer(route(keys));
    let request = Request::post("/").body(String::new()).unwrap();
    assert_eq!(app.oneshot(request).await.unwrap().status(), 400);
    assert_eq!(runs.take(), 0);
}

// Row: read the state of a layer
#[tokio::test(start_paused = true)]
async fn handles_show_the_circuit_and_the_calls_in_flight() {
    let layer = BreakerLayer::http("stock", BreakerConfig::default()).unwrap();
    let breaker = layer.handle();
    assert_eq!(breaker.state(), State::Closed);
    let mut watch = breaker.watch();
    breaker.force_open();
    assert_eq!(watch.changed().await, Some(State::ForcedOpen));

    let layer = BulkheadLayer::http("stock", 8).unwrap();
    let bulkhead = layer.handle();
    let app: Router = Router::new().route("/", get(pending::<()>).layer(route(layer)));
    tokio::spawn(app.oneshot(get_request("/")));
    sleep(SECOND).await;
    assert_eq!(bulkhead.in_flight(), 1);
}

// Row: keep the trace in a spawned task
#[tokio::test(start_paused = true)]
async fn spawned_task_has_the_trace_only_in_its_scope() {
    let trace_id = async || TraceContext::current().map(|it| it.trace_id());
    let handler = async {
        assert_eq!(tokio::spawn(trace_id()).await.unwrap(), None);
        let context = TraceContext::current().unwrap();
        let task = trace_id();
        tokio::spawn(context.in_scope(task)).await.unwrap()
    };
    let root = TraceContext::root(&Rng::thread());
    let expected = root.trace_id();
    assert_eq!(root.in_scope(handler).await, Some(expected));
}

// Row: two stacks with the same settings
#[tokio::test(start_paused = true)]
async fn builders_from_a_closure_do_not_share_their_layers() {
    let runs = Runs::default();
    let builder = |name| Stack::client(name).retry(2);
    let writes = builder("writes").build().unwrap();
    let reads = builder("reads").retry(4).build().unwrap();

    for (stack, attempts) in [(writes, 2), (reads, 4)] {
        let client = stack.layer(runs.failing_server());
        client.oneshot(get_request("/")).await.unwrap();
        assert_eq!(runs.take(), attempts);
    }
}

// Row: a circuit for each host
#[tokio::test(start_paused = true)]
async fn open_circuit_of_one_host_does_not_affect_another() {
    let layer =
        mainstay::stack::PerKeyLayer::per_host("partners", |host| Stack::client(host).build());
    let client = layer.unwrap().layer(Runs::default().failing_server());
    let call = |url| client.clone().oneshot(get_request(url));

    let mut rejection = None;
    for _ in 0..100 {
        if let Err(error) = call("http://a.test/").await {
            rejection = error.rejection().map(Rejection::kind);
            break;
        }
    }
    assert_eq!(rejection, Some(Kind::CircuitOpen));
    assert!(call("http://b.test/").await.is_ok());
}

// Row: retry an async function
#[tokio::test(start_paused = true)]
async fn run_if_retries_only_the_chosen_errors() {
    let runs = Runs::default();
    let stack: FunctionStack = Stack::plain_client("sdk").build().unwrap().into();
    let is_busy = |error: &io::Error| error.to_string() == "busy";
    let fetch = |key: &str| {
        runs.add();
        ready(Err::<(), _>(io::Error::other(key)))
    };
    for (key, attempts) in [("busy", 3), ("missing", 1)] {
        stack.run_if(is_busy, || fetch(key)).await.unwrap_err();
        assert_eq!(runs.take(), attempts, "{key}");
    }
}

// Row: my own error from `run_if`
#[tokio::test(start_paused = true)]
async fn own_error_keeps_its_status_only_if_unwrapped() {
    #[derive(Debug, PartialEq)]
    struct NotFound;

    impl std::fmt::Display for NotFound {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("not found")
        }
    }

    impl std::error::Error for NotFound {}

    impl IntoResponse for NotFound {
        fn into_response(self) -> Response {
            StatusCode::NOT_FOUND.into_response()
        }
    }

    let stack: FunctionStack = Stack::plain_client("db").build().unwrap().into();
    let call = || stack.run_if(|_| false, || ready(Err::<(), _>(NotFound)));
    let error: CallError<NotFound> = call().await.unwrap_err();
    assert_eq!(error.inner(), Some(&NotFound));
    assert_eq!(error.into_response().status(), 500);

    let response = match call().await.unwrap_err().into_error() {
        Error::Inner(own) => own.into_response(),
        other => other.into_response(),
    };
    assert_eq!(response.status(), 404);
}

// Row: wait for a database at start-up
#[tokio::test(start_paused = true)]
async fn start_up_wait_needs_more_than_many_attempts() {
    let connects = async |stack: FunctionStack| {
        let up_at = Instant::now() + 8 * SECOND;
        let connect = || ready((Instant::now() >= up_at).then_some(()).ok_or("refused"));
        stack.run(connect).await.is_ok()
    };
    let delay = 250 * MS;
    let waiting = Stack::plain_client("db")
        .retry(RetryConfig::from(100).max_delay(delay).max_waiting(1))
        .without_breaker();
    assert!(connects(waiting.build().unwrap().into()).await);

    let attempts_only = Stack::plain_client("db").retry(RetryConfig::from(100).max_delay(delay));
    assert!(!connects(attempts_only.build().unwrap().into()).await);
}

// Row: a client stack inside a retry layer
#[tokio::test(start_paused = true)]
async fn inner_stack_retries_only_with_nested_retry() {
    let runs = Runs::default();
    let nested = Stack::client("prices").retry(RetryConfig::default().nested(Nested::Retry));
    for (builder, attempts) in [(Stack::client("prices"), 2), (nested, 6)] {
        let client = ServiceBuilder::new()
            .layer(RetryLayer::http("job", 2).unwrap())
            .layer(builder.build().unwrap())
            .service(runs.failing_server());
        client.oneshot(get_request("/")).await.unwrap();
        assert_eq!(runs.take(), attempts);
    }
}

// Row: let calls wait for the bulkhead
#[tokio::test(start_paused = true)]
async fn queued_calls_wait_for_a_permit() {
    let time = 10 * SECOND;
    let config = BulkheadConfig::from(64).queue(100).max_wait(time);
    let app = Router::new()
        .route("/", get(|| sleep(2 * SECOND)))
        .layer(Stack::server("api").bulkhead(config).build().unwrap());
    assert_eq!(successes(&app, 200).await, 164);
}

// Row: a rate limit
#[tokio::test(start_paused = true)]
async fn rate_limit_rejects_excess_calls() {
    let limit = RateLayer::http("api", Rate::per_second(10)).unwrap();
    let app = Router::new().route("/", get(async || ()).layer(route(limit)));
    assert_eq!(successes(&app, 20).await, 10);
}
