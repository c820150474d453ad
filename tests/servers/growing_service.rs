//! The guide's short advice for a service that grows.

use std::assert_matches;
use std::future::{Ready, pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::routing::{any, get, post};
use futures::future::join_all;
use http::{Request, StatusCode};
use mainstay::breaker::{self, BreakerConfig, BreakerLayer, Window};
use mainstay::bulkhead::{self, BulkheadLayer};
use mainstay::coordination::{LeaderElection, Leadership, LocalNode, NodeId};
use mainstay::http::{RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    By, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, SingleTenant,
};
use mainstay::rate::{Rate, RateLayer};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{self, ClientStack, FunctionStack, PerKeyLayer, SendWith as _, Stack};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Kind, Rejection};
use test_support::{SECOND, refusing_address, stop_listening};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};
use tower::{Layer as _, ServiceExt as _};

use crate::{request, status};

#[derive(Clone, Default)]
pub(crate) struct Runs(Arc<AtomicU32>);

impl Runs {
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    pub(crate) fn take(&self) -> u32 {
        self.0.swap(0, Relaxed)
    }

    async fn endless_job(self) {
        self.add();
        pending::<()>().await;
    }

    /// Returns a server that counts its requests, and responds with 502.
    pub(crate) fn failing_server(&self) -> Router {
        Router::new().route("/", any(self.failing_handler()))
    }

    fn failing_handler(&self) -> impl Fn() -> Ready<StatusCode> + Clone + use<> {
        let runs = self.clone();
        move || {
            runs.add();
            ready(StatusCode::BAD_GATEWAY)
        }
    }
}

pub(crate) fn get_request(url: &str) -> Request<String> {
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

fn rejection_of<T, E>(result: Result<T, stack::CallError<E>>) -> Option<Kind> {
    result.err()?.rejection().map(Rejection::kind)
}

/// Returns how many of these concurrent requests succeed.
async fn successes(app: &Router, requests: usize) -> usize {
    let statuses = join_all((0..requests).map(|_| status(app, request("/", &[])))).await;
    statuses.into_iter().filter(|code| *code == 200).count()
}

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

#[tokio::test(start_paused = true)]
async fn keyed_post_runs_once_only_on_protected_routes() {
    let runs = Runs::default();
    let once = keys();
    let charge = runs.failing_handler();
    let refund = runs.failing_handler();
    let app = Router::new()
        .route("/charges", post(charge).route_layer(route(once.clone())))
        .route("/refunds", post(refund).route_layer(route(once.clone())))
        .nest("/unprotected", runs.failing_server());
    let stack = Stack::client("shop").idempotency_keys().build().unwrap();

    for (path, expected) in [("/charges", 1), ("/refunds", 1), ("/unprotected", 3)] {
        let request = Request::post(path).body(String::new()).unwrap();
        stack.layer(app.clone()).oneshot(request).await.unwrap();
        assert_eq!(runs.take(), expected, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn follower_knows_the_leader_of_its_last_campaign() {
    let [first, second, third] = LocalNode::quorum("report").unwrap();
    let election = third.election();
    let leader = || -> Option<NodeId> {
        match election.leadership() {
            Leadership::Follower { leader } => leader,
            other => panic!("{other:?}"),
        }
    };
    let guard = first.election().campaign().await.unwrap();
    assert_eq!(leader(), None);
    assert!(election.try_campaign().await.unwrap().is_none());
    assert_eq!(leader(), Some(first.id()));
    assert!(first.election().is_leader() && !election.is_leader());

    guard.resign(SECOND).await;
    let _guard = second.election().campaign().await.unwrap();
    assert_eq!(leader(), Some(first.id()), "it is out of date");
}

#[tokio::test(start_paused = true)]
async fn window_of_ten_opens_at_a_failure_with_half_failed() -> Result<(), mainstay::ConfigError> {
    let with_window: fn() -> _ = || {
        Stack::plain_client("stock").breaker(
            BreakerConfig::textbook(Duration::from_secs(5))
                .failure_ratio(0.5)
                .window(Window::Count { calls: 10 }),
        )
    };
    let without_window: fn() -> _ = || {
        let config = BreakerConfig::textbook(5 * SECOND).min_calls(10);
        Stack::plain_client("stock").breaker(config)
    };
    // `x` is a failure.
    for (builder, attempts, pause, is_open) in [
        (with_window, ".x.x.x.x.x", 60, true),
        (with_window, "...x.x.x.x", 60, false),
        (with_window, "xxxxxxxxx", 60, false),
        (with_window, "x.x.x.x.x.", 60, false),
        (without_window, ".x.x.x.x.x", 0, true),
        (without_window, ".x.x.x.x.x", 2, false),
    ] {
        let stack: FunctionStack = builder().without_retry().build()?.into();
        for attempt in attempts.chars() {
            sleep(pause * SECOND).await;
            let result = (attempt == '.').then_some(()).ok_or("down");
            assert_eq!(stack.run(|| ready(result)).await.is_ok(), result.is_ok());
        }
        let state = stack.handle().breaker().unwrap().state();
        assert_eq!(
            state == breaker::State::Open,
            is_open,
            "{attempts}, every {pause} s"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn handles_show_the_circuit_and_the_calls_in_flight() {
    let layer = BreakerLayer::http("stock", BreakerConfig::default()).unwrap();
    let breaker = layer.handle();
    assert_eq!(breaker.state(), breaker::State::Closed);
    let mut watch = breaker.watch();
    breaker.force_open();
    assert_eq!(watch.changed().await, Some(breaker::State::ForcedOpen));

    let stack = Stack::client("stock").build().unwrap();
    let handle: Option<_> = stack.handle().breaker();
    handle.as_ref().unwrap().open_for(SECOND);
    assert_matches!(handle.unwrap().state(), breaker::State::Open);

    let handle = stack.handle().clone();
    let stack: ClientStack = stack.into();
    stack.handle().breaker().unwrap().reset();
    assert_eq!(handle.breaker().unwrap().state(), breaker::State::Closed);

    let layer = BulkheadLayer::http("stock", 8).unwrap();
    let bulkhead = layer.handle();
    let app: Router = Router::new().route("/", get(pending::<()>).layer(route(layer)));
    tokio::spawn(app.oneshot(get_request("/")));
    sleep(SECOND).await;
    assert_eq!(bulkhead.in_flight(), 1);
}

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

#[tokio::test(start_paused = true)]
async fn open_circuit_of_one_host_does_not_affect_another() -> Result<(), mainstay::ConfigError> {
    let partners: ClientStack =
        PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?.into();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let call = |address| {
        let request = client.get(format!("http://{address}/"));
        request.send_with(&partners)
    };
    let first = refusing_address();
    let second = stop_listening(std::net::TcpListener::bind("127.0.0.1:0").unwrap());

    let mut rejection = None;
    for _ in 0..100 {
        rejection = rejection_of(call(first).await);
        if rejection == Some(Kind::CircuitOpen) {
            break;
        }
    }
    assert_eq!(rejection, Some(Kind::CircuitOpen));
    assert_ne!(rejection_of(call(second).await), Some(Kind::CircuitOpen));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn queued_calls_wait_for_a_permit() {
    let time = 10 * SECOND;
    let config = bulkhead::BulkheadConfig::from(64).queue(100).max_wait(time);
    let app = Router::new()
        .route("/", get(|| sleep(2 * SECOND)))
        .layer(Stack::server("api").bulkhead(config).build().unwrap());
    assert_eq!(successes(&app, 200).await, 164);

    let stack = Stack::plain_client("db").bulkhead(bulkhead::BulkheadConfig::from(1).queue(1));
    let stack: FunctionStack = stack.without_retry().build().unwrap().into();
    let call = || stack.run(pending::<Result<(), &str>>);
    let start = Instant::now();
    tokio::select! {
        biased;
        _ = call() => panic!("the first call has ended"),
        waited = call() => assert_eq!(rejection_of(waited), Some(Kind::QueueTimeout)),
    }
    assert_eq!(start.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn rate_limit_rejects_excess_calls() {
    let limit = RateLayer::http("api", Rate::per_second(10)).unwrap();
    let app = Router::new().route("/", get(async || ()).layer(route(limit)));
    assert_eq!(successes(&app, 20).await, 10);
}
