//! The calls of a scenario: single ones, bursts, and watches (idle streams). All times are in
//! seconds.

use std::sync::{Arc, Mutex};

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::Client;
use crate::rng::SplitMix;
use crate::service::{Request, WATCH_PATH};
use crate::{seconds, wait};

/// The time between two chances to open a watch again.
const REOPEN: f64 = 15.0;

/// The calls that one caller starts together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Burst {
    pub(crate) calls: u32,
    /// The time between the starts of two calls.
    pub(crate) gap: f64,
    /// The time after which the caller drops all calls.
    pub(crate) leaves_after: Option<f64>,
}

/// The usual calls of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallPattern {
    /// The mean time between two single calls.
    pub(crate) gap: f64,
    /// A burst, and the time between two of them.
    pub(crate) bursts: Option<(Burst, f64)>,
}

/// Makes the calls of one client. Dropping it drops the calls that still run.
pub(crate) struct Callers {
    client: Client,
    /// The share of the calls that are not safe to send twice.
    posts: f64,
    rng: SplitMix,
    /// The chances to open a watch again are counted from here.
    origin: Arc<Mutex<Instant>>,
    running: JoinSet<()>,
}

impl Callers {
    pub(crate) fn new(client: Client, posts: f64, run_seed: u64) -> Self {
        Self {
            client,
            posts,
            rng: SplitMix::of([run_seed, 1, 1]),
            origin: Arc::new(Mutex::new(Instant::now())),
            running: JoinSet::new(),
        }
    }

    /// Restarts the random sequence and the schedule of watches, so that two clients get the same
    /// calls.
    pub(crate) fn reseed(&mut self, run_seed: u64) {
        self.rng = SplitMix::of([run_seed, 1, 2]);
        *self.origin.lock().unwrap() = Instant::now();
    }

    /// Keeps this many watches open.
    pub(crate) fn watch(&mut self, watches: u32) {
        for _ in 0..watches {
            let (client, origin) = (Arc::clone(&self.client), Arc::clone(&self.origin));
            self.running.spawn(async move {
                loop {
                    let request = http::Request::post(WATCH_PATH).body(String::new());
                    client(request.unwrap()).await;
                    let elapsed = origin.lock().unwrap().elapsed().as_secs_f64();
                    wait(REOPEN - elapsed % REOPEN).await;
                }
            });
        }
    }

    /// Returns the calls of a burst as one future. Its result is the success rate in percent.
    pub(crate) fn burst(&mut self, burst: Burst) -> impl Future<Output = f64> + use<> {
        let calls: Vec<_> = (0..burst.calls)
            .map(|number| {
                let (client, request) = (Arc::clone(&self.client), self.request());
                async move {
                    wait(burst.gap * f64::from(number)).await;
                    u32::from(client(request).await)
                }
            })
            .collect();
        async move {
            let patience = seconds(burst.leaves_after.unwrap_or(1e6));
            let successes = timeout(patience, join_all(calls)).await.unwrap_or_default();
            100.0 * f64::from(successes.iter().sum::<u32>()) / f64::from(burst.calls)
        }
    }

    /// Starts a burst, and does not wait for it.
    pub(crate) fn start(&mut self, burst: Burst) {
        let burst = self.burst(burst);
        self.running.spawn(async move {
            burst.await;
        });
    }

    /// Makes the usual calls for this time. Some may still run afterwards.
    pub(crate) async fn make_usual_calls(&mut self, pattern: CallPattern, time: f64) {
        let began = Instant::now();
        let mut next_call = self.rng.exponential(pattern.gap);
        let mut next_page = match pattern.bursts {
            Some((_, every)) => self.rng.uniform(0.0, every),
            None => f64::MAX,
        };
        while next_call.min(next_page) < time {
            sleep_until(began + seconds(next_call.min(next_page))).await;
            if let Some((burst, every)) = pattern.bursts.filter(|_| next_page < next_call) {
                self.start(burst);
                next_page += every;
            } else {
                let request = self.request();
                let call = (self.client)(request);
                self.running.spawn(async move {
                    call.await;
                });
                next_call += self.rng.exponential(pattern.gap);
            }
        }
        sleep_until(began + seconds(time)).await;
        while let Some(ended) = self.running.try_join_next() {
            ended.expect("no call panics");
        }
    }

    fn request(&mut self) -> Request {
        let method = if self.rng.chance(self.posts) {
            "POST"
        } else {
            "GET"
        };
        let url = format!("http://peer/{}", self.rng.bits() % 200);
        let request = http::Request::builder().method(method).uri(url);
        request.body(String::new()).unwrap()
    }
}
