//! Sends the calls of a scenario through a client.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::{Deadline, Rng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tower::ServiceExt;

use super::clients::Client;
use super::rng::SplitMix;
use super::server::{Item, Server};
use super::traffic::{Arrivals, Patience, Traffic};
use super::{Remote, Request, in_virtual_time};

/// The calls after the warm-up.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CallCounts {
    pub(crate) calls: u32,
    pub(crate) answered: u32,
    /// The requests that reached the service.
    pub(crate) received: u32,
    /// The requests that reached the service during an incident.
    pub(crate) requests_in_trouble: u32,
    /// A hash of all requests that reached the service, with their times.
    pub(crate) requests: u64,
    /// The GETs that ended without a success while their caller was still waiting.
    pub(crate) failed_gets: u32,
    /// The start of the last call that did not succeed.
    pub(crate) last_unanswered: f64,
}

impl CallCounts {
    /// Returns the percentage of calls that succeeded.
    pub(crate) fn answered(&self) -> f64 {
        100.0 * f64::from(self.answered) / f64::from(self.calls.max(1))
    }

    /// Returns the requests that the service received for each call.
    pub(crate) fn load(&self) -> f64 {
        f64::from(self.received) / f64::from(self.calls.max(1))
    }
}

/// Runs a scenario. The seed decides when calls arrive, how long they take and which fail.
pub(crate) fn run(traffic: &Traffic, seed: u64, client: Client) -> CallCounts {
    in_virtual_time(|| async {
        let run = Arc::new(Run {
            traffic: *traffic,
            seed,
            server: Server::new(traffic, seed),
            counts: Mutex::default(),
        });
        let mut clients = JoinSet::new();
        for number in 0..u64::from(traffic.clients) {
            let mut rng = SplitMix::of([seed, number, u64::MAX]);
            let client = client(run.server.remote(), traffic, Rng::seeded(rng.bits()));
            clients.spawn(Arc::clone(&run).drive(client, number << 32, rng));
        }
        clients.join_all().await;
        let counts = *run.counts.lock().expect("no call panicked");
        CallCounts {
            received: run.server.received(),
            requests_in_trouble: run.server.requests_in_trouble(),
            requests: run.server.requests(),
            ..counts
        }
    })
}

struct Run {
    traffic: Traffic,
    seed: u64,
    server: Arc<Server>,
    counts: Mutex<CallCounts>,
}

impl Run {
    /// Makes all calls of one client. Their ids count from `first`.
    async fn drive(self: Arc<Self>, client: Remote, first: u64, rng: SplitMix) {
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        if let Arrivals::Batch { workers, items } = self.traffic.arrivals {
            let next = Arc::new(AtomicU32::new(0));
            for _ in 0..workers {
                let (run, client, next) = (Arc::clone(&self), client.clone(), Arc::clone(&next));
                tasks.spawn(async move {
                    let take = || Some(next.fetch_add(1, Ordering::Relaxed));
                    while let Some(item) = take().filter(|item| *item < items) {
                        let id = first + u64::from(item);
                        Arc::clone(&run).call(client.clone(), id).await;
                    }
                });
            }
        }
        for (at, id) in self.arrivals(rng).into_iter().zip(first..) {
            sleep_until(began + Duration::from_secs_f64(at)).await;
            while let Some(ended) = tasks.try_join_next() {
                ended.expect("no call panics");
            }
            tasks.spawn(Arc::clone(&self).call(client.clone(), id));
        }
        tasks.join_all().await;
    }

    /// Returns the times of the calls that do not wait for each other.
    fn arrivals(&self, mut rng: SplitMix) -> Vec<f64> {
        let traffic = &self.traffic;
        let (mut at, mut times) = (0.0, Vec::new());
        while at < traffic.warm_up + traffic.seconds {
            match traffic.arrivals {
                Arrivals::Steady(rate) => {
                    times.extend((at > 0.0).then_some(at));
                    at += rng.exponential(f64::from(traffic.clients) / rate);
                }
                Arrivals::Bursts { calls, every } => {
                    times.extend((0..calls).map(|_| at));
                    at += every;
                }
                Arrivals::Batch { .. } => break,
            }
        }
        times
    }

    async fn call(self: Arc<Self>, client: Remote, id: u64) {
        let (traffic, at) = (&self.traffic, self.server.now());
        let mut rng = SplitMix::of([self.seed, id, 0]);
        let mut request = Request::new(());
        request.extensions_mut().insert(Item {
            id,
            is_long: rng.chance(traffic.long.0),
            is_bad: rng.chance(traffic.bad_items),
        });
        if rng.chance(traffic.posts) {
            *request.method_mut() = http::Method::POST;
        }
        let is_get = request.method() == http::Method::GET;
        let response = client.oneshot(request);
        let result = match traffic.patience {
            Patience::Deadline(seconds) => {
                let limit = Duration::from_secs_f64(seconds);
                Deadline::within(limit)
                    .scope(timeout(limit, response))
                    .await
            }
            Patience::Leave { share, after } if rng.chance(share) => {
                timeout(Duration::from_secs_f64(after), response).await
            }
            Patience::Leave { .. } | Patience::Unlimited => Ok(response.await),
        };
        if at < 0.0 {
            return;
        }
        let mut counts = self.counts.lock().expect("no call panics");
        counts.calls += 1;
        if matches!(&result, Ok(Ok(response)) if response.status().is_success()) {
            counts.answered += 1;
        } else {
            counts.failed_gets += u32::from(is_get && result.is_ok());
            counts.last_unanswered = counts.last_unanswered.max(at);
        }
    }
}
