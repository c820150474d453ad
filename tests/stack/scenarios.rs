//! The scenarios in the docs of `BreakerLayer` and `BulkheadLayer`, with a whole default client.

use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use http::{Request, Response};
use mainstay::breaker::BreakerConfig;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::stack::Stack;
use mainstay::{Error, Kind, Ratio, Rng, StackError as _};
use test_support::{MS, SECOND, short_or};
use tokio::time::{Instant, sleep, timeout};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};

/// Longer than every timeout of these tests.
const HANG: Duration = Duration::from_hours(1);

type Client = BoxCloneSyncService<Request<()>, Response<()>, Error<Infallible>>;

#[derive(Clone, Copy)]
struct Reply {
    status: u16,
    takes: Duration,
}

/// A reply after 10 ms.
fn quick(status: u16) -> Reply {
    Reply {
        status,
        takes: Duration::from_millis(10),
    }
}

fn slow(takes: Duration) -> Reply {
    Reply { status: 200, takes }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Seen {
    Status(u16),
    Rejected(Kind),
    GaveUp,
}

const OK: Seen = Seen::Status(200);
const OPEN: Seen = Seen::Rejected(Kind::CircuitOpen);
const FULL: Seen = Seen::Rejected(Kind::BulkheadFull);

#[derive(Debug)]
struct Call {
    began: Duration,
    took: Duration,
    seen: Seen,
}

/// A client and its callers. The defaults are a busy client: 25 GETs a second, for a minute.
struct Scenario {
    breaker: BreakerConfig,
    bulkhead: BulkheadConfig,
    method: &'static str,
    /// The calls that begin together.
    burst: u32,
    gap: Duration,
    lasts: Duration,
    /// The time after which a caller drops its call.
    patience: Duration,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            breaker: BreakerConfig::default(),
            bulkhead: BulkheadConfig::default(),
            method: "GET",
            burst: 1,
            gap: 40 * MS,
            lasts: 60 * SECOND,
            patience: HANG,
        }
    }
}

impl Scenario {
    fn one_burst(burst: u32, bulkhead: BulkheadConfig) -> Self {
        Self {
            bulkhead,
            burst,
            lasts: MS,
            ..Self::default()
        }
    }

    /// Runs the calls. `service` gets the time at which an attempt arrives.
    async fn run(
        &self,
        service: impl Fn(Duration) -> Reply + Clone + Send + Sync + 'static,
    ) -> Vec<Call> {
        let start = Instant::now();
        let client = self.client(move || service(start.elapsed()));
        let mut calls = Vec::new();
        while start.elapsed() < self.lasts {
            for _ in 0..self.burst {
                let request = Request::builder().method(self.method).body(()).unwrap();
                calls.push(tokio::spawn(call(
                    client.clone(),
                    request,
                    start,
                    self.patience,
                )));
            }
            sleep(self.gap).await;
        }
        join_all(calls)
            .await
            .into_iter()
            .map(Result::unwrap)
            .collect()
    }

    fn client(&self, reply: impl Fn() -> Reply + Clone + Send + Sync + 'static) -> Client {
        let transport = service_fn(move |_: Request<()>| {
            let reply = reply();
            async move {
                sleep(reply.takes).await;
                let head = Response::builder().status(reply.status);
                Ok::<_, Infallible>(head.body(String::new()).unwrap())
            }
        });
        let stack = Stack::client("stock")
            .breaker(self.breaker.clone())
            .bulkhead(self.bulkhead.clone())
            .map_retry(|retry| retry.rng(Rng::seeded(1)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(2)))
            .build()
            .unwrap();
        Client::new(
            stack
                .service(transport)
                .map_response(|response| response.map(drop)),
        )
    }
}

async fn call(client: Client, request: Request<()>, start: Instant, patience: Duration) -> Call {
    let began = Instant::now();
    let seen = match timeout(patience, client.oneshot(request)).await {
        Ok(Ok(response)) => Seen::Status(response.status().as_u16()),
        Ok(Err(error)) => Seen::Rejected(error.rejection().unwrap().kind()),
        Err(_) => Seen::GaveUp,
    };
    Call {
        began: began - start,
        took: began.elapsed(),
        seen,
    }
}

/// Returns a service that is healthy, except during these seconds.
fn fault(seconds: Range<u64>, reply: Reply) -> impl Fn(Duration) -> Reply + Clone {
    move |at| {
        if seconds.contains(&at.as_secs()) {
            reply
        } else {
            quick(200)
        }
    }
}

/// Returns a service that fails this share of its attempts, by chance.
fn failing(percent: u32) -> impl Fn(Duration) -> Reply + Clone {
    failing_with(3, percent)
}

fn failing_with(seed: u64, percent: u32) -> impl Fn(Duration) -> Reply + Clone {
    let rng = Rng::seeded(seed);
    move |_| {
        let fails = rng.duration(Duration::ZERO..=100 * MS) < percent * MS;
        quick(if fails { 500 } else { 200 })
    }
}

fn count(calls: &[Call], seen: Seen) -> usize {
    calls.iter().filter(|call| call.seen == seen).count()
}

/// Returns the starts of the first and the last call that the circuit rejected at once, in seconds.
#[track_caller]
fn open_time(calls: &[Call]) -> Range<f64> {
    let starts: Vec<_> = calls
        .iter()
        .filter(|call| call.seen == OPEN && call.took.is_zero())
        .map(|call| call.began.as_secs_f64())
        .collect();
    assert!(!starts.is_empty(), "the circuit rejected no call at once");
    starts[0]..starts[starts.len() - 1]
}

#[tokio::test(start_paused = true)]
async fn outage_opens_in_10_s_and_recovery_closes_at_once() {
    let calls = Scenario::default().run(fault(20..50, quick(500))).await;
    let open = open_time(&calls);
    assert!((27.0..30.0).contains(&open.start), "{open:?}");
    assert!((49.9..50.3).contains(&open.end), "{open:?}");
}

#[tokio::test(start_paused = true)]
async fn circuit_opens_again_after_a_short_recovery() {
    let posts = Scenario {
        method: "POST",
        gap: 200 * MS,
        ..Scenario::default()
    };
    let service = |at: Duration| quick(if at.as_secs() == 30 { 200 } else { 500 });
    let calls = posts.run(service).await;
    let (first, second) = calls.split_at(155);
    assert!(open_time(first).start < 5.0);
    assert_eq!(first[154].seen, OK, "the circuit has closed");
    let open = open_time(second);
    assert!((43.0..47.0).contains(&open.start), "{open:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_of_the_first_call_does_not_delay_the_opening() {
    let calls = Scenario {
        gap: 200 * MS,
        ..Scenario::default()
    };
    let attempts = Arc::new(AtomicU32::new(0));
    let service = move |_| match attempts.fetch_add(1, Ordering::Relaxed) {
        1 => quick(200),
        _ => quick(500),
    };
    let open = open_time(&calls.run(service).await);
    assert!(open.start < 4.0, "{open:?}");
}

#[tokio::test(start_paused = true)]
async fn outage_of_5_s_opens_no_circuit() {
    let calls = Scenario::default().run(fault(20..25, quick(500))).await;
    assert_eq!(count(&calls, OPEN), 0);
}

#[tokio::test(start_paused = true)]
async fn service_that_is_down_at_the_start_needs_20_failures() {
    let posts = Scenario {
        method: "POST",
        gap: 20 * MS,
        lasts: 500 * MS,
        ..Scenario::default()
    };
    let calls = posts.run(|_| quick(500)).await;
    assert_eq!(count(&calls[..20], Seen::Status(500)), 20);
    assert_eq!(count(&calls[20..], OPEN), 5);
}

#[tokio::test(start_paused = true)]
async fn partial_failure_opens_only_with_a_lower_ratio() {
    let calls = Scenario::default().run(failing(50)).await;
    assert_eq!(count(&calls, OPEN), 0);

    // A rejection is most likely at the start, while the breaker has seen few successes.
    let start = Scenario {
        lasts: 10 * SECOND,
        ..Scenario::default()
    };
    let mut rejected = Vec::new();
    for seed in 0..short_or(4, 1000) {
        let calls = start.run(failing_with(seed, 80)).await;
        rejected.push(count(&calls, OPEN));
    }
    let runs = rejected.len();
    rejected.retain(|calls| *calls > 0);
    let total: usize = rejected.iter().sum();
    println!("{} of {runs} runs rejected {total} calls", rejected.len());
    assert!(total <= runs.max(100) * 250 / 100, "over 1 %: {rejected:?}");

    let strict = Scenario {
        breaker: BreakerConfig::default().failure_ratio(Ratio::percent(50).unwrap()),
        ..Scenario::default()
    };
    let calls = strict.run(failing(80)).await;
    assert!(count(&calls, OPEN) > calls.len() / 2);
}

#[tokio::test(start_paused = true)]
async fn service_that_serves_one_call_in_20_keeps_its_calls() {
    let scenario = Scenario {
        gap: 10 * MS,
        lasts: 30 * SECOND,
        ..Scenario::default()
    };
    let calls = scenario.run(failing(95)).await;
    let after_learning = &calls[2000..];
    assert_eq!(count(after_learning, OPEN), 0);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_rate_limits_and_slowness_open_nothing() {
    for reply in [quick(404), quick(429), slow(20 * SECOND)] {
        let calls = Scenario::default().run(fault(10..60, reply)).await;
        assert_eq!(count(&calls, OPEN), 0, "{}", reply.status);
    }
}

#[tokio::test(start_paused = true)]
async fn hang_opens_at_the_timeout_or_when_callers_give_up() {
    for (patience, opens) in [(HANG, 50.0..51.0), (SECOND, 28.0..31.0)] {
        let scenario = Scenario {
            patience,
            ..Scenario::default()
        };
        let open = open_time(&scenario.run(fault(20..200, slow(HANG))).await);
        assert!(opens.contains(&open.start), "{patience:?}: {open:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_leave_after_8_s_open_nothing() {
    let scenario = Scenario {
        patience: 8 * SECOND,
        ..Scenario::default()
    };
    let calls = scenario.run(fault(20..200, slow(HANG))).await;
    assert_eq!(count(&calls, OPEN), 0);
}

#[tokio::test(start_paused = true)]
async fn quiet_client_gets_every_failure_itself() {
    for (method, gap) in [("GET", 2 * SECOND), ("POST", SECOND)] {
        let scenario = Scenario {
            method,
            gap,
            lasts: 600 * SECOND,
            ..Scenario::default()
        };
        let calls = scenario.run(|_| quick(500)).await;
        assert_eq!(count(&calls, Seen::Status(500)), calls.len(), "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_get_a_second_is_a_probe_whose_retry_is_rejected() {
    let scenario = Scenario {
        gap: SECOND,
        ..Scenario::default()
    };
    let calls = scenario.run(fault(0..40, quick(500))).await;
    for call in &calls[10..40] {
        assert_eq!(call.seen, OPEN, "{call:?}");
        assert!(call.took >= 10 * MS, "it reached the service: {call:?}");
    }
    assert_eq!(count(&calls[40..], OK), 20);
}

#[tokio::test(start_paused = true)]
async fn whole_burst_reaches_a_service_that_is_down() {
    let posts = Scenario {
        method: "POST",
        ..Scenario::one_burst(100, BulkheadConfig::default())
    };
    let calls = posts.run(|_| quick(500)).await;
    assert_eq!(count(&calls, Seen::Status(500)), 100);
}

#[tokio::test(start_paused = true)]
async fn client_without_a_set_limit_admits_10_000_calls() {
    let scenario = Scenario::one_burst(10_001, BulkheadConfig::default());
    let calls = scenario.run(|_| slow(SECOND)).await;
    assert_eq!(count(&calls, OK), 10_000);
    assert_eq!(count(&calls, FULL), 1);
}

#[tokio::test(start_paused = true)]
async fn excess_of_a_burst_fails_at_once_and_is_not_retried() {
    let calls = Scenario::one_burst(100, 10.into())
        .run(|_| quick(200))
        .await;
    assert_eq!(count(&calls, OK), 10);
    assert_eq!(count(&calls, FULL), 90);
    assert!(
        calls
            .iter()
            .all(|call| call.seen == OK || call.took.is_zero())
    );
}

#[tokio::test(start_paused = true)]
async fn queued_calls_run_or_fail_within_a_second() {
    let scenario = Scenario::one_burst(100, BulkheadConfig::from(10).queue(50));
    let calls = scenario.run(|_| slow(300 * MS)).await;
    assert_eq!(count(&calls, OK), 40);
    assert_eq!(count(&calls, Seen::Rejected(Kind::QueueTimeout)), 20);
    assert_eq!(count(&calls, FULL), 40);
}

#[tokio::test(start_paused = true)]
async fn slow_service_gets_the_limit_divided_by_its_duration() {
    let scenario = Scenario {
        bulkhead: 20.into(),
        gap: 10 * MS,
        ..Scenario::default()
    };
    let calls = scenario.run(fault(20..40, slow(SECOND))).await;
    assert_eq!(count(&calls[..2000], OK), 2000);
    let during = count(&calls[2000..4000], OK);
    assert!((390..=410).contains(&during), "20 a second: {during}");
    assert_eq!(count(&calls[4100..], OK), 1900);
    assert_eq!(count(&calls, OPEN), 0);
}

#[tokio::test(start_paused = true)]
async fn hung_calls_keep_their_permits_until_the_timeout() {
    let scenario = Scenario {
        bulkhead: 10.into(),
        gap: 10 * MS,
        ..Scenario::default()
    };
    let calls = scenario.run(fault(10..15, slow(HANG))).await;
    assert_eq!(count(&calls[1010..4000], FULL), 2990);
    assert_eq!(count(&calls[4100..], OK), 1900);
}
