//! In batch mode, calls wait instead of failing.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use http::{Request, Response};
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer};
use mainstay::quota::{QuotaLayer, Rate};
use mainstay::retry::{RetryConfig, RetryLayer, Stop, TokenBudget, TokenConfig};
use mainstay::stack::{HttpClient, Part, Preset, Registry, Stack, StackBuilder, StackHandle};
use mainstay::{Error, Executed, Kind, Rejection, Rng, StackError};
use test_support::{MS, NS, few_of, rejection, short_or};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt as _, service_fn};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

type Client<B = String, E = Infallible> = BoxCloneSyncService<Request<usize>, Response<B>, E>;

/// The time and the item of each request that a service got.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<(Duration, usize)>>>);

impl Log {
    fn count(&self, picks: impl Fn(Duration, usize) -> bool) -> usize {
        let all = self.0.lock().unwrap();
        all.iter().filter(|(at, item)| picks(*at, *item)).count()
    }
}

/// A service that takes 200 ms. `status` gets the time and the item. A 429 asks for five minutes.
fn service(
    status: impl Fn(Duration, usize) -> u16 + Copy + Send + Sync + 'static,
) -> (Client, Log) {
    let (start, log) = (Instant::now(), Log::default());
    let requests = log.clone();
    let service = service_fn(move |request: Request<usize>| {
        let (at, item) = (start.elapsed(), *request.body());
        requests.0.lock().unwrap().push((at, item));
        let mut head = Response::builder().status(status(at, item));
        if status(at, item) == 429 {
            head = head.header("retry-after", "300");
        }
        async move {
            sleep(SECOND / 5).await;
            Ok(head.body(String::new()).unwrap())
        }
    });
    (Client::new(service), log)
}

fn batch() -> StackBuilder<HttpClient> {
    Stack::preset(Preset::Batch, "catalog")
        .map_retry(|retry| retry.rng(Rng::seeded(1)))
        .map_breaker(|breaker| breaker.rng(Rng::seeded(2)))
}

/// Runs a batch, and returns the number of items that failed.
async fn failed<B, E>(client: &Client<B, E>, items: usize, workers: usize) -> usize {
    let calls =
        futures::stream::iter(0..items).map(|item| client.clone().oneshot(Request::new(item)));
    let has_succeeded =
        |result: Result<Response<B>, E>| result.is_ok_and(|each| each.status() == 200);
    let results: Vec<_> = calls
        .buffer_unordered(workers)
        .map(has_succeeded)
        .collect()
        .await;
    results
        .iter()
        .filter(|has_succeeded| !**has_succeeded)
        .count()
}

fn breaker(stack: &StackHandle) -> BreakerHandle {
    let breaker = stack.parts().iter().find_map(|part| match part {
        Part::Breaker(breaker) => Some(breaker.clone()),
        _ => None,
    });
    breaker.unwrap()
}

fn kind<B>(result: &Result<B, Error<Infallible>>) -> Option<Kind> {
    result.as_ref().err()?.rejection().map(Rejection::kind)
}

#[tokio::test(start_paused = true)]
async fn restart_loses_no_item() {
    for (workers, status) in few_of([(1, 502), (4, 503), (16, 502), (50, 503), (2000, 502)]) {
        let is_down = |at: Duration| (300..25_300).contains(&at.as_millis());
        let (service, _) = service(move |at, _| if is_down(at) { status } else { 200 });
        let client = batch().build().unwrap().boxed(service);
        let items = workers * 3;
        assert_eq!(failed(&client, items, workers).await, 0, "{workers}");
    }
}

#[tokio::test(start_paused = true)]
async fn long_outage_loses_no_item_and_gets_little_load() {
    for has_breaker in [true, false] {
        let (start, end) = (Instant::now(), 10 * MINUTE);
        let (service, log) = service(move |at, _| if at > SECOND && at < end { 502 } else { 200 });
        let breaker = BreakerConfig::default().enabled(has_breaker);
        let client = batch().breaker(breaker).build().unwrap().boxed(service);
        assert_eq!(failed(&client, 1000, 100).await, 0);
        let load = log.count(|at, _| at > MINUTE && at < end);
        assert!((50..=220).contains(&load), "about one in 5 s: {load}");
        assert!(start.elapsed() < end + MINUTE, "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn few_workers_lose_an_item_in_40_s_of_an_outage() {
    for workers in [1, 10] {
        let (service, _) = service(|at, _| if at < 10 * MINUTE { 502 } else { 200 });
        let client = batch().build().unwrap().boxed(service);
        let failed = failed(&client, 1000, workers).await;
        assert!(
            (10..=20).contains(&failed),
            "{failed} with {workers} workers"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn single_call_ends_by_its_own_backoff() {
    for (status, attempts, seconds) in [(404, 1, 0..=0), (500, 8, 32..=65), (503, 8, 64..=129)] {
        let start = Instant::now();
        let (service, log) = service(move |_, _| status);
        let client = batch().build().unwrap().boxed(service);
        assert_eq!(failed(&client, 1, 1).await, 1);
        assert_eq!(log.count(|_, _| true), attempts);
        let took = start.elapsed().as_secs();
        assert!(seconds.contains(&took), "{status}: {took} s");
    }
}

#[tokio::test(start_paused = true)]
async fn adjacent_failing_items_slow_the_batch_but_cost_no_others() {
    let start = Instant::now();
    let (service, _) = service(|_, item| if item < 10 { 500 } else { 200 });
    let client = batch().build().unwrap().boxed(service);
    assert_eq!(failed(&client, 100, 10).await, 10);
    // Without the delay of an outage, each of them would end within 65 s.
    let took = start.elapsed();
    assert!((2 * MINUTE..10 * MINUTE).contains(&took), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn batch_ends_if_the_service_never_returns() {
    let start = Instant::now();
    let (service, log) = service(|_, _| 502);
    let client = batch().build().unwrap().boxed(service);
    let items = short_or(50, 400);
    assert_eq!(failed(&client, items, 50).await, items);
    assert_eq!(log.count(|_, _| true), items * 8);
    assert!(start.elapsed() < 90 * MINUTE, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn items_that_always_fail_cost_only_their_attempts() {
    let start = Instant::now();
    let (service, log) = service(|_, item| if item % 2 == 0 { 500 } else { 200 });
    let client = batch().build().unwrap().boxed(service);
    assert_eq!(failed(&client, 400, 40).await, 200);
    assert_eq!(log.count(|_, item| item % 2 == 0), 200 * 8);
    // Five items for each worker, and about a minute for each item.
    assert!(start.elapsed() < 10 * MINUTE, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn budget_limits_a_batch_only_if_it_was_set() {
    let fails_first = |at: Duration, _| if at.is_zero() { 500 } else { 200 };
    let client = batch().build().unwrap().boxed(service(fails_first).0);
    assert_eq!(failed(&client, 500, 500).await, 0);

    let budget = TokenBudget::new(TokenConfig::default().capacity(100).cost(1)).unwrap();
    let stack = batch().map_retry(|retry| retry.budget(budget));
    let client = stack.build().unwrap().boxed(service(fails_first).0);
    assert_eq!(failed(&client, 500, 500).await, 400);
}

#[tokio::test(start_paused = true)]
async fn calls_wait_for_a_circuit_and_return_spread_out() {
    // A rejection uses no attempt, not even the only one.
    let stack = batch().retry(1).build().unwrap();
    let (service, log) = service(|_, _| 200);
    let (client, breaker) = (stack.boxed(service), breaker(stack.handle()));
    breaker.force_open();
    let close = async {
        sleep(10 * MINUTE).await;
        breaker.reset();
    };
    let (failed, ()) = tokio::join!(failed(&client, 300, 300), close);
    assert_eq!(failed, 0);
    let first_second = log.count(|at, _| at < 10 * MINUTE + SECOND);
    assert!((1..=75).contains(&first_second), "{first_second}");
    assert_eq!(log.count(|at, _| at < 10 * MINUTE + 21 * SECOND), 300);
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_the_wait() {
    let (start, stack) = (
        Instant::now(),
        batch().deadline(5 * SECOND).build().unwrap(),
    );
    breaker(stack.handle()).force_open();
    let client = stack.boxed(service(|_, _| 200).0);
    let error = client.oneshot(Request::new(0)).await.err().unwrap();
    let rejection = error.rejection().unwrap();
    assert_eq!(rejection.kind(), Kind::CircuitOpen);
    assert_eq!(rejection.executed(), Executed::No);
    assert!((4 * SECOND..=5 * SECOND).contains(&start.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn short_deadlines_do_not_end_the_batch_in_an_outage() {
    let stack = batch().deadline(SECOND / 4).build().unwrap();
    let status = |at, _| if at < 10 * SECOND { 500 } else { 200 };
    let client = stack.boxed(service(status).0);
    // Without layers, each of the 10 workers loses an item in 200 ms.
    let failed = failed(&client, 2000, 10).await;
    assert!(failed <= 520, "{failed}");
}

/// Runs a batch of 3,000 POSTs, and returns the numbers of failed items and of requests.
async fn posts(
    status: impl Fn(Duration, usize) -> u16 + Copy + Send + Sync + 'static,
    workers: usize,
) -> (usize, usize) {
    let (service, log) = service(status);
    let post = |request: Request<usize>| Request::post("/").body(*request.body()).unwrap();
    let client = Client::new(batch().build().unwrap().boxed(service).map_request(post));
    (failed(&client, 3000, workers).await, log.count(|_, _| true))
}

#[tokio::test(start_paused = true)]
async fn batch_of_posts_pauses_in_an_outage() {
    for workers in [1, 50] {
        let (failed, requests) = posts(|at, _| if at < MINUTE { 502 } else { 200 }, workers).await;
        assert!(failed <= workers + 30, "{failed} with {workers} workers");
        assert_eq!(requests, 3000);
    }
}

#[tokio::test(start_paused = true)]
async fn batch_of_posts_pauses_for_a_retry_after() {
    let limited = |at, _| if at < 5 * MINUTE { 429 } else { 200 };
    assert_eq!(posts(limited, 5).await, (5, 3000));
}

#[tokio::test(start_paused = true)]
async fn single_failed_post_of_a_batch_ends_at_once() {
    let client = batch().build().unwrap().boxed(service(|_, _| 500).0);
    let (start, post) = (Instant::now(), Request::post("/").body(0).unwrap());
    let response = client.oneshot(post).await.unwrap();
    assert_eq!(response.extensions().get(), Some(&Stop::NotSafe));
    assert_eq!(start.elapsed(), SECOND / 5);
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_are_bounded_and_dropped_ones_leave() {
    let stack = batch().retry(RetryConfig::default().max_waiting(2));
    let stack = stack.build().unwrap();
    breaker(stack.handle()).force_open();
    let client = stack.boxed(service(|_, _| 200).0);
    let call = || Box::pin(client.clone().oneshot(Request::new(0)));
    for _ in 0..3 {
        let (mut first, mut second) = (call(), call());
        assert!(futures::poll!(&mut first).is_pending());
        assert!(futures::poll!(&mut second).is_pending());
        assert_eq!(kind(&call().await), Some(Kind::CircuitOpen));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_wait_for_a_permit_in_their_order() {
    let (start, (service, log)) = (Instant::now(), service(|_, _| 200));
    let client = batch().bulkhead(2).build().unwrap().boxed(service);
    assert_eq!(failed(&client, 1000, 1000).await, 0);
    assert_eq!(start.elapsed(), 100 * SECOND);
    assert!(
        log.0
            .lock()
            .unwrap()
            .is_sorted_by_key(|(at, item)| (*at, item / 2))
    );
}

#[tokio::test(start_paused = true)]
async fn calls_wait_for_a_quota() {
    let start = Instant::now();
    let quota = QuotaLayer::http("catalog", Rate::per_minute(10)).unwrap();
    let client = batch().quota(quota).build().unwrap();
    assert_eq!(
        failed(&client.boxed(service(|_, _| 200).0), 200, 200).await,
        0
    );
    let took = start.elapsed();
    assert!((18 * MINUTE..25 * MINUTE).contains(&took), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_after_of_minutes_is_obeyed() {
    let (service, log) = service(|at, _| if at < 5 * MINUTE { 429 } else { 200 });
    let client = batch().build().unwrap().boxed(service);
    assert_eq!(failed(&client, 100, 50).await, 0);
    assert_eq!(log.count(|at, _| at < 5 * MINUTE), 50);
    assert_eq!(log.count(|at, _| at > 5 * MINUTE + 10 * SECOND), 0);
}

#[tokio::test(start_paused = true)]
async fn only_batch_calls_wait_and_a_file_can_enable_batch_mode() {
    let registry = Registry::new();
    let stack = Stack::client("catalog").bulkhead(1).registry(&registry);
    let client = stack.build().unwrap().boxed(service(|_, _| 200).0);
    assert_eq!(failed(&client, 10, 10).await, 9);
    let file = serde_json::json!({ "catalog": { "preset": "batch" } });
    registry.apply(file).unwrap();
    assert_eq!(failed(&client, 10, 10).await, 0);
    registry.apply(serde_json::json!({})).unwrap();
    assert_eq!(failed(&client, 10, 10).await, 9);
}

/// A spinning call would stop the paused clock, so the test limits the number of attempts.
#[tokio::test(start_paused = true)]
async fn call_with_a_nanosecond_left_does_not_spin() {
    for (seed, millis) in (0..20).zip([1, 100, 1000].into_iter().cycle()) {
        let limit = Duration::from_millis(millis) + NS;
        let config = RetryConfig::default().max_waiting(10).max_elapsed(limit);
        let retry = RetryLayer::new("catalog", config).unwrap();
        let breaker = BreakerLayer::new("catalog", BreakerConfig::default()).unwrap();
        breaker.handle().force_open();
        let attempts = Arc::new(AtomicU32::new(0));
        let client = ServiceBuilder::new()
            .layer(retry.rng(Rng::seeded(seed)))
            .map_request(move |()| assert!(attempts.fetch_add(1, Relaxed) < 1000, "seed {seed}"))
            .layer(breaker)
            .service_fn(async |()| Ok::<_, BoxError>(()));
        let began = Instant::now();
        assert_eq!(
            rejection(client.oneshot(()).await).kind(),
            Kind::CircuitOpen
        );
        assert!(began.elapsed() <= limit + MS, "seed {seed}");
    }
}
