//! The remedies and limits in the docs of the breaker, bulkhead, retry and idempotency layers.

use std::future::pending;
use std::io;
use std::num::NonZeroU32;
use std::time::Duration;

use axum::Router;
use axum::routing::{MethodRouter, post};
use futures::future::join_all;
use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, Cancelled};
use mainstay::bulkhead::BulkheadConfig;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::stack::{FunctionStack, Outage as _, Stack};
use mainstay::{Attempt, Executed};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tower::{ServiceExt as _, service_fn};

fn request() -> Request<String> {
    Request::post("/").body(String::new()).unwrap()
}

fn client(breaker: BreakerConfig, timeout: Duration) -> FunctionStack {
    let stack = Stack::plain_client("db").breaker(breaker).timeout(timeout);
    stack.retry(3).build().unwrap().into()
}

/// Sends 200 requests, `gap` apart, to a server whose handler calls a hung `db`.
/// Returns the number of requests that failed fast.
async fn fast_failures(
    db: FunctionStack,
    server: impl Fn(Router) -> Router,
    gap: Duration,
) -> usize {
    for _ in 0..20 {
        let query = async || {
            sleep(50 * MS).await;
            io::Result::Ok(())
        };
        db.run(query).await.unwrap();
    }
    let handler = move || async move { drop(db.run(pending::<io::Result<()>>).await) };
    let app = server(Router::new().route("/", post(handler)));
    let calls = (0..200).map(async |number| {
        sleep(number * gap).await;
        let call = tokio::spawn(app.clone().oneshot(request()));
        tokio::time::timeout(10 * MS, call).await
    });
    join_all(calls).await.iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn textbook_needs_a_remedy_for_hangs_under_deadlines() {
    let server =
        |app: Router| app.layer(Stack::server("shop").deadline(2 * SECOND).build().unwrap());
    let textbook = || BreakerConfig::textbook(30 * SECOND).consecutive_failures(NonZeroU32::new(5));
    let without_remedy = client(textbook(), 30 * SECOND);
    assert_eq!(fast_failures(without_remedy, server, 3 * SECOND).await, 0);

    let counts_cancelled = textbook().cancelled(Cancelled::FailureAfter(SECOND));
    for db in [
        client(textbook(), SECOND),
        client(counts_cancelled, 30 * SECOND),
    ] {
        let fast = fast_failures(db, server, 3 * SECOND).await;
        assert!(fast >= 170, "{fast}");
    }
}

#[tokio::test(start_paused = true)]
async fn overdue_factor_0_exempts_polls_that_a_server_cuts() {
    let server =
        |app: Router| app.layer(Stack::server("shop").timeout(10 * SECOND).build().unwrap());
    let default = client(BreakerConfig::default(), 30 * SECOND);
    assert!(fast_failures(default, server, 100 * MS).await > 0);
    let exempt = client(BreakerConfig::default().overdue_factor(0), 30 * SECOND);
    assert_eq!(fast_failures(exempt, server, 100 * MS).await, 0);
}

#[tokio::test(start_paused = true)]
async fn burst_of_100_gets_40_retries_unless_asked_to_wait() {
    for (asks_to_wait, retries) in [(false, 40), (true, 100)] {
        let fails_once = service_fn(move |_: Request<String>| async move {
            let is_first = Attempt::current().unwrap().number() == 1;
            sleep(10 * MS).await;
            let head = match (is_first, asks_to_wait) {
                (false, _) => Response::builder(),
                (true, false) => Response::builder().status(502),
                (true, true) => Response::builder().status(503).header("retry-after", 1),
            };
            head.body(String::new())
        });
        let stack = Stack::client("stock").without_breaker().build().unwrap();
        let client = stack.boxed(fails_once);
        let calls = (0..100).map(|_| client.clone().oneshot(Request::new(String::new())));
        let responses = join_all(calls).await.into_iter().map(Result::unwrap);
        let successes = responses.filter(|response| response.status() == 200);
        assert_eq!(successes.count(), retries);
    }
}

fn with_keys(handler: MethodRouter) -> Router {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::http("api", IdempotencyConfig::at_most_once(), store).unwrap();
    Router::new()
        .route("/", handler)
        .layer(mainstay::http::route(once.single_tenant()))
}

#[tokio::test(start_paused = true)]
async fn in_flight_forwarded_as_503_is_an_unknown_outcome() {
    let client = |timeout, server| {
        let stack = Stack::client("api").timeout(timeout).idempotency_keys();
        stack.build().unwrap().service(server)
    };
    let bank = client(2 * SECOND, with_keys(post(|| sleep(8 * SECOND))));
    let pay = async move || {
        // In its own task, the call is not nested in the retry layer of the shop's client.
        let result = tokio::spawn(bank.oneshot(request())).await.unwrap();
        assert_eq!(result.as_ref().unwrap().status(), 409);
        if result.outage().is_some() {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        result.unwrap().status()
    };
    let result = client(30 * SECOND, with_keys(post(pay)))
        .oneshot(request())
        .await;
    assert_eq!(result.outage(), Some(Executed::Unknown));
    assert_eq!(result.unwrap().status(), 503);
}

/// Returns the successes of 450 calls of 300 ms, with a deadline of 1 s. The bulkhead fits 300.
async fn successes_under_overload(bulkhead: BulkheadConfig) -> usize {
    let stack = Stack::plain_client("db").retry(3).deadline(SECOND);
    let stack: FunctionStack = stack.bulkhead(bulkhead).build().unwrap().into();
    let query = async || {
        sleep(300 * MS).await;
        io::Result::Ok(())
    };
    let calls = (0..450).map(async |number| {
        sleep(number * SECOND / 15).await;
        stack.run(query).await
    });
    join_all(calls).await.into_iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn max_wait_must_leave_time_for_the_call() {
    let queued = BulkheadConfig::from(3).queue(30);
    assert!(successes_under_overload(queued.clone()).await < 150);
    assert!(successes_under_overload(queued.max_wait(650 * MS)).await >= 290);
}
