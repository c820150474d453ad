//! For each subset of layers, the built stack behaves as the documented one that is written by
//! hand.

use std::cell::RefCell;
use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::retry::{Jitter, RetryConfig, RetryLayer};
use mainstay::stack::{HttpClient, Stack, StackBuilder};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Error, Kind, Ratio, Rejection, StackError, error};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{Layer, Service, ServiceExt, service_fn};

type Client = BoxCloneSyncService<Request<String>, Response<()>, Error<Infallible>>;

const LIMIT: Duration = Duration::from_millis(300);

fn retry() -> RetryConfig {
    RetryConfig::default().jitter(Jitter::None).attempts(4)
}

fn breaker() -> BreakerConfig {
    let ratio = Ratio::percent(50).unwrap();
    BreakerConfig::default()
        .jitter(Ratio::ZERO)
        .min_calls(4)
        .failure_ratio(ratio)
}

fn bulkhead() -> BulkheadConfig {
    BulkheadConfig::default()
        .concurrency(2)
        .queue(1)
        .max_wait(LIMIT / 3)
}

fn bodies() -> BodyTimeoutConfig {
    BodyTimeoutConfig::default().idle(LIMIT)
}

/// The layers that a stack has, outermost first.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "any subset is possible")]
struct Parts {
    retry: bool,
    bulkhead: bool,
    breaker: bool,
    bodies: bool,
    timeout: bool,
}

/// Writes the stack by hand, in the order of `docs/clients.md`.
fn by_hand(parts: Parts, server: Server) -> Client {
    let mut client = Client::new(
        error::layer()
            .layer(server.service())
            .map_response(|r| r.map(drop)),
    );
    if parts.timeout {
        client = Client::new(TimeoutLayer::http("peer", LIMIT).unwrap().layer(client));
    }
    if parts.bodies {
        let layer = BodyTimeoutLayer::new("peer", bodies()).unwrap();
        let with_body = client.map_response(|response| response.map(|()| String::new()));
        client = Client::new(layer.layer(with_body).map_response(|r| r.map(drop)));
    }
    if parts.breaker {
        client = Client::new(BreakerLayer::http("peer", breaker()).unwrap().layer(client));
    }
    if parts.bulkhead {
        client = Client::new(
            BulkheadLayer::http("peer", bulkhead())
                .unwrap()
                .layer(client),
        );
    }
    if parts.retry {
        client = Client::new(RetryLayer::http("peer", retry()).unwrap().layer(client));
    }
    client
}

/// Returns a builder that got its settings in random order.
fn configured(rng: &mut StdRng) -> StackBuilder<HttpClient> {
    type Set = fn(StackBuilder<HttpClient>) -> StackBuilder<HttpClient>;
    let mut settings: [Set; 5] = [
        |stack| stack.retry(retry()),
        |stack| stack.bulkhead(bulkhead()),
        |stack| stack.breaker(breaker()),
        |stack| stack.body_timeout(bodies()),
        |stack| stack.timeout(LIMIT),
    ];
    settings.shuffle(rng);
    settings
        .iter()
        .fold(Stack::client("peer"), |stack, set| set(stack))
}

/// A server with a script of its own, and the times at which calls arrived.
#[derive(Clone)]
struct Server {
    start: Instant,
    script: Arc<Mutex<StdRng>>,
    arrivals: Arc<Mutex<Vec<Duration>>>,
}

impl Server {
    fn new(seed: u64) -> Self {
        Self {
            start: Instant::now(),
            script: Arc::new(Mutex::new(StdRng::seed_from_u64(seed))),
            arrivals: Arc::default(),
        }
    }

    fn service(
        self,
    ) -> impl Service<
        Request<String>,
        Response = Response<String>,
        Error = Infallible,
        Future: Send + 'static,
    > + Clone
    + Send
    + Sync
    + 'static {
        service_fn(move |_: Request<String>| {
            self.arrivals.lock().unwrap().push(self.start.elapsed());
            let (millis, status) = {
                let mut script = self.script.lock().unwrap();
                let status = [200, 200, 503, 500, 429][script.random_range(0..5)];
                (
                    script.random_range(0..400),
                    StatusCode::from_u16(status).unwrap(),
                )
            };
            async move {
                sleep(Duration::from_millis(millis)).await;
                let mut response = Response::new("done".to_owned());
                *response.status_mut() = status;
                Ok(response)
            }
        })
    }
}

type Outcome = (Duration, Result<StatusCode, Option<Kind>>);

/// Sends bursts of calls, and returns their outcomes and when they arrived at the server.
async fn run(client: Client, server: Server) -> (Vec<Outcome>, Vec<Duration>) {
    let mut calls = Vec::new();
    for number in 0..60_u64 {
        let client = client.clone();
        calls.push(tokio::spawn(async move {
            sleep(Duration::from_millis(number / 4 * 150)).await;
            let start = Instant::now();
            let result = client.oneshot(Request::new(String::new())).await;
            let result = result.map(|response| response.status());
            (
                start.elapsed(),
                result.map_err(|error| error.rejection().map(Rejection::kind)),
            )
        }));
    }
    let mut outcomes = Vec::new();
    for call in calls {
        outcomes.push(call.await.unwrap());
    }
    let arrivals = server.arrivals.lock().unwrap().clone();
    (outcomes, arrivals)
}

/// Calls `$check` with the builder and the layers of each subset.
macro_rules! each_subset {
    ($check:expr, $stack:expr, [$($part:expr),*];) => {
        let [retry, bulkhead, breaker, bodies, timeout] = [$($part),*];
        let parts = Parts { retry, bulkhead, breaker, bodies, timeout };
        $check(parts, |server: Server| {
            let stack = $stack.build().unwrap().service(server.service());
            Client::new(stack.map_response(|response| response.map(drop)))
        })
        .await;
    };
    ($check:expr, $stack:expr, [$($part:expr),*]; $without:ident $($rest:ident)*) => {
        {
            each_subset!($check, $stack, [$($part,)* true]; $($rest)*);
        }
        {
            each_subset!($check, $stack.$without(), [$($part,)* false]; $($rest)*);
        }
    };
}

#[tokio::test(start_paused = true)]
async fn each_subset_behaves_as_the_stack_written_by_hand() {
    let mut subsets = 0_u64;
    let mut kinds = HashSet::new();
    let mut check = async |parts: Parts, build: &dyn Fn(Server) -> Client| {
        subsets += 1;
        let server = Server::new(subsets);
        let expected = run(by_hand(parts, server.clone()), server).await;
        let server = Server::new(subsets);
        let built = run(build(server.clone()), server).await;
        assert_eq!(built, expected, "{parts:?}");
        let rejected = built.0.iter().filter_map(|(_, result)| result.err()?);
        kinds.extend(rejected.map(Kind::label));
    };
    let rng = RefCell::new(StdRng::seed_from_u64(7));
    let stack = || configured(&mut rng.borrow_mut());
    each_subset!(
        async |parts, build| check(parts, &build).await,
        stack(),
        [];
        without_retry without_bulkhead without_breaker without_body_timeout without_timeout
    );
    assert_eq!(subsets, 32);
    for kind in [
        Kind::CircuitOpen,
        Kind::BulkheadFull,
        Kind::QueueTimeout,
        Kind::Timeout,
    ] {
        assert!(kinds.contains(kind.label()), "no {kind:?} in {kinds:?}");
    }
}
