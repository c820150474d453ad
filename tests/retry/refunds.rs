//! The default budget refunds a retry that succeeds after a plain error.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response};
use mainstay::retry::{RetryConfig, RetryLayer, WindowedBudget};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Attempt, Rng};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, sleep_until};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

type Client = BoxCloneSyncService<Request<()>, Response<()>, BoxError>;

/// The end of an attempt.
#[derive(Clone, Copy, Debug)]
enum End {
    Status(u16),
    RetryAfter(u16),
    Reset,
    Hang,
}

impl End {
    async fn reach(self) -> Result<Response<()>, BoxError> {
        sleep(20 * MS).await;
        let response = match self {
            Self::Status(status) => Response::builder().status(status),
            Self::RetryAfter(status) => Response::builder().status(status).header("retry-after", 1),
            Self::Reset => return Err(io::Error::from(io::ErrorKind::ConnectionReset).into()),
            Self::Hang => std::future::pending().await,
        };
        Ok(response.body(())?)
    }
}

/// Returns a service that chooses the end of each attempt, and has a timeout.
fn upstream(end: impl Fn() -> End + Clone + Send + Sync + 'static) -> Client {
    let timeout = TimeoutLayer::new("test", SECOND).unwrap();
    Client::new(timeout.layer(service_fn(move |_| end().reach())))
}

async fn succeeds(client: &Client) -> bool {
    let result = client.clone().oneshot(Request::new(())).await;
    result.is_ok_and(|response| response.status() == 200)
}

/// Returns the retries that the budget has lost for one call whose attempts have these ends.
async fn cost(ends: [End; 3]) -> u64 {
    let budget = Arc::new(WindowedBudget::default());
    let before = budget.balance();
    let end = move || ends[Attempt::current().unwrap().number() as usize - 1];
    let retry = RetryLayer::http("test", 3).unwrap();
    let client = retry.budget(Arc::clone(&budget)).layer(upstream(end));
    succeeds(&Client::new(client)).await;
    before - budget.balance()
}

const OK: End = End::Status(200);

#[tokio::test(start_paused = true)]
async fn success_after_a_plain_error_is_refunded() {
    for first in [End::Status(500), End::Status(502), End::Reset] {
        assert_eq!(cost([first, OK, OK]).await, 0, "{first:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn success_after_a_sign_of_overload_is_not_refunded() {
    let statuses = [408, 429, 503, 504, 529].map(End::Status);
    for first in [End::Hang, End::RetryAfter(500)]
        .into_iter()
        .chain(statuses)
    {
        assert_eq!(cost([first, OK, OK]).await, 1, "{first:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_retry_that_succeeds_is_refunded() {
    assert_eq!(cost([End::Reset; 3]).await, 2);
    assert_eq!(cost([End::Reset, End::Reset, OK]).await, 1);
    assert_eq!(cost([End::Hang, End::Reset, OK]).await, 1);
    assert_eq!(cost([End::Reset, End::Hang, OK]).await, 2);
}

const CALLS: u32 = 3000;

/// Returns the successes and the requests, if one of `one_in` attempts fails at random.
async fn with_failures(config: RetryConfig, one_in: u64) -> (u32, u32) {
    let (rng, requests) = (Rng::seeded(1), Arc::new(AtomicU32::new(0)));
    let counter = Arc::clone(&requests);
    let service = upstream(move || {
        counter.fetch_add(1, Relaxed);
        if rng.bits() % one_in == 0 {
            End::Status(500)
        } else {
            OK
        }
    });
    let retry = RetryLayer::http("test", config).unwrap();
    let client = Client::new(retry.rng(Rng::seeded(2)).layer(service));
    let mut successes = 0;
    for _ in 0..CALLS {
        successes += u32::from(succeeds(&client).await);
    }
    (successes, requests.load(Relaxed))
}

/// Three attempts without any budget complete 96.3 % of the calls.
#[tokio::test(start_paused = true)]
async fn random_failures_get_all_their_retries() {
    let (successes, requests) = with_failures(RetryConfig::default(), 3).await;
    println!("{CALLS} calls, {successes} successes, {requests} requests");
    assert!(successes * 100 >= 95 * CALLS, "{successes}");
}

#[tokio::test(start_paused = true)]
async fn budget_without_a_reserve_limits_all_retries() {
    let default = RetryConfig::default;
    for config in [default().budget_reserve(0), default().budget_floor(0)] {
        let (_, requests) = with_failures(config, 3).await;
        assert!(requests * 100 <= 121 * CALLS, "{requests}");
    }
}

#[tokio::test(start_paused = true)]
async fn outage_gets_no_more_retries_than_the_ratio() {
    let (successes, requests) = with_failures(RetryConfig::default(), 1).await;
    assert_eq!(successes, 0);
    assert!(requests * 100 <= 121 * CALLS, "{requests}");
}

/// Returns a service with one worker that needs 10 ms for a request. A third of its responses are
/// errors. A request stays in the queue after its timeout.
fn flaky_queue(timeout: Duration) -> Client {
    let (rng, idle_at) = (Rng::seeded(1), Arc::new(Mutex::new(Instant::now())));
    let service = service_fn(move |_| {
        let mut idle_at = idle_at.lock().unwrap();
        *idle_at = Instant::now().max(*idle_at) + 10 * MS;
        let (end, status) = (*idle_at, if rng.bits() % 3 == 0 { 500 } else { 200 });
        async move {
            sleep_until(end).await;
            Ok::<_, BoxError>(Response::builder().status(status).body(())?)
        }
    });
    Client::new(TimeoutLayer::new("test", timeout).unwrap().layer(service))
}

/// Starts a call after each `gap` for the time `span`. Returns the percentage that succeeds.
async fn percent_of_successes(client: &Client, gap: Duration, span: Duration) -> usize {
    let (end, mut calls) = (Instant::now() + span, Vec::new());
    while Instant::now() < end {
        let client = client.clone();
        calls.push(tokio::spawn(async move { succeeds(&client).await }));
        sleep(gap).await;
    }
    let results = futures::future::try_join_all(calls).await.unwrap();
    100 * results.iter().filter(|is_success| **is_success).count() / results.len()
}

/// At 77 calls a second, all retries would exceed the capacity. Without refunds, 80 % succeed. A
/// long backoff hides the queue, so only the timeouts show it.
#[tokio::test(start_paused = true)]
async fn refunds_that_fill_a_queue_pause_for_ten_minutes() {
    let default = RetryConfig::default;
    // A retry counts against the budget during its backoff, so fewer calls succeed with a long one.
    for (config, least) in [(default(), 94), (default().base_delay(2 * SECOND), 90)] {
        let retry = RetryLayer::http("test", config)
            .unwrap()
            .rng(Rng::seeded(2));
        let client = Client::new(retry.layer(flaky_queue(500 * MS)));
        percent_of_successes(&client, 13 * MS, 30 * SECOND).await;
        let busy = percent_of_successes(&client, 13 * MS, 30 * SECOND).await;
        assert!(busy >= 78, "{busy}");

        sleep(490 * SECOND).await;
        let paused = percent_of_successes(&client, 20 * MS, 30 * SECOND).await;
        assert!(paused <= 85, "{paused}");
        sleep(50 * SECOND).await;
        let resumed = percent_of_successes(&client, 20 * MS, 30 * SECOND).await;
        assert!(resumed >= least, "{resumed}");
    }
}

/// No attempt times out, so only the durations of the retries show the queue.
#[tokio::test(start_paused = true)]
async fn refunds_leave_no_standing_queue_for_other_callers() {
    let service = flaky_queue(30 * SECOND);
    let retry = RetryLayer::http("test", 3).unwrap().rng(Rng::seeded(2));
    let client = Client::new(retry.layer(service.clone()));
    let other_caller = async {
        sleep(50 * SECOND).await;
        let start = Instant::now();
        succeeds(&service).await;
        start.elapsed()
    };
    let load = percent_of_successes(&client, 13 * MS, 60 * SECOND);
    let (_, waited) = tokio::join!(load, other_caller);
    assert!(waited < 500 * MS, "{waited:?}");
}

/// The queue fills once in ten minutes, because the refunds then pause.
#[tokio::test(start_paused = true)]
async fn refunds_cost_a_nearly_full_service_few_calls() {
    let percent = async |config: RetryConfig| {
        let retry = RetryLayer::http("test", config).unwrap();
        let client = Client::new(retry.rng(Rng::seeded(2)).layer(flaky_queue(500 * MS)));
        percent_of_successes(&client, 13 * MS, 600 * SECOND).await
    };
    let with_refunds = percent(RetryConfig::default()).await;
    let without = percent(RetryConfig::default().budget_reserve(0)).await;
    assert!(with_refunds + 2 >= without, "{with_refunds}, {without}");
}
