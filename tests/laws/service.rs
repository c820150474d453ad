//! The service behind the layer under test, and the layer's neighbours.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Request;
use mainstay::retry::{ByClone, Jitter, RetryConfig, RetryLayer};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Attempt, Deadline, Priority};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::limit::ConcurrencyLimit;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, service_fn};

use crate::rng::SplitMix;
use crate::streams::Stream;

/// A request has the number of its call. Only the balancer needs it to be an HTTP request.
pub(crate) type Call = Request<u64>;

/// Every service is boxed, so that each layer is compiled once.
pub(crate) type Client = BoxCloneSyncService<Call, u64, BoxError>;

/// The hosts of a balancer. The last one fails every call.
pub(crate) const ENDPOINTS: [&str; 3] = ["first", "second", "broken"];

/// The attempts that the service gets, and the results that the callers get.
#[derive(Clone)]
pub(crate) struct Log {
    start: Instant,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Log {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            lines: Arc::default(),
        }
    }

    pub(crate) fn add(&self, number: u64, event: &str) {
        let at = self.start.elapsed().as_millis();
        let line = format!("at {at:8} ms, call {number:3} {event}");
        self.lines.lock().unwrap().push(line);
    }

    /// Returns the lines by time and call. The order within one millisecond is no promise.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = self.lines.lock().unwrap().clone();
        lines.sort();
        lines
    }
}

/// The behaviour of the service for one second.
#[derive(Clone, Copy)]
struct Period {
    failing_share: f64,
    slowest_millis: u64,
}

impl Period {
    fn random(rng: &mut SplitMix) -> Self {
        let period = |failing_share, slowest_millis| Self {
            failing_share,
            slowest_millis,
        };
        rng.pick([
            period(0.0, 20),
            period(0.0, 300),
            period(0.3, 50),
            period(1.0, 5),
            period(1.0, 200),
            period(0.1, 12_000),
        ])
    }
}

/// Creates a service with healthy, flaky, failing and slow periods.
///
/// A result depends only on the seed, the call and the time. So two runs stay equal until a layer
/// acts differently.
pub(crate) fn service(seed: u64, log: Log) -> Client {
    Client::new(service_fn(move |call: Call| {
        let number = *call.body();
        log.add(number, &format!("is sent with {}", context()));
        let now = log.start.elapsed();
        let period = Period::random(&mut Stream::Periods.at(seed, now.as_secs()));
        let mut rng = Stream::Results.at(seed, number * 1000 + u64::from(now.subsec_millis()));
        let fails = rng.chance(period.failing_share) || call.uri().host() == Some("broken");
        let latency = u32::try_from(rng.bits() % period.slowest_millis).unwrap() * MS;
        async move {
            // Some calls end at their first poll, which is the fast path of most layers.
            if !latency.is_zero() {
                sleep(latency).await;
            }
            if fails {
                Err("down".into())
            } else {
                Ok(number)
            }
        }
    }))
}

/// Returns the context that the layers have given to the current attempt.
fn context() -> String {
    let deadline = Deadline::current().filter(|deadline| *deadline != Deadline::NEVER);
    let time_left = deadline.map(Deadline::time_left);
    let attempt = Attempt::current().map(Attempt::number);
    let priority = Priority::current();
    format!("time {time_left:?}, attempt {attempt:?}, priority {priority:?}")
}

/// A layer directly inside or outside of the layer under test.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Neighbour {
    None,
    Timeout,
    Retry,
    /// Makes the inner service wait in `poll_ready`.
    Backpressure,
}

/// The layers on both sides of the layer under test.
pub(crate) struct Neighbours {
    inner: Neighbour,
    outer: Neighbour,
}

impl Neighbours {
    /// Returns the neighbours of this seed. Four consecutive seeds have all inner neighbours.
    pub(crate) fn of(seed: u64) -> Self {
        use Neighbour::{Backpressure, None, Retry, Timeout};

        let inner = match seed % 4 {
            0 => None,
            1 => Timeout,
            2 => Retry,
            _ => Backpressure,
        };
        let outer = Stream::Neighbours.of(seed).pick([None, Timeout, Retry]);
        Self { inner, outer }
    }

    pub(crate) fn has_backpressure(&self) -> bool {
        self.inner == Neighbour::Backpressure
    }

    /// Returns true if an outer layer could see where a call waits for the inner service.
    pub(crate) fn has_layer_around_backpressure(&self) -> bool {
        self.has_backpressure() && self.outer != Neighbour::None
    }

    /// Puts `layer` between the neighbours, around `service`.
    pub(crate) fn around(&self, layer: &dyn Fn(Client) -> Client, service: Client) -> Client {
        let inner = self.inner.wrap("inner", SECOND / 2, service);
        self.outer.wrap("outer", 2 * SECOND, layer(inner))
    }
}

impl Neighbour {
    fn wrap(self, name: &'static str, timeout: Duration, service: Client) -> Client {
        match self {
            Self::None => service,
            Self::Timeout => Client::new(TimeoutLayer::new(name, timeout).unwrap().layer(service)),
            Self::Retry => {
                let config = RetryConfig::from(3).jitter(Jitter::None);
                let retry = RetryLayer::new(name, config).unwrap().replay(ByClone);
                Client::new(retry.layer(service))
            }
            Self::Backpressure => Client::new(ConcurrencyLimit::new(service, 6)),
        }
    }
}
