//! Random callers, with deadlines and priorities. Some of them cancel their call.

use std::time::Duration;

use futures::FutureExt;
use mainstay::{Deadline, Priority, StackError};
use test_support::{MS, SECOND, runtime};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tower::{BoxError, ServiceExt};

use crate::in_order::join_in_order;
use crate::recorder::Recorder;
use crate::rng::{self, SplitMix};
use crate::service::{Call, Client, Log, Neighbours, service};
use crate::settings::time;
use crate::streams::Stream;

const CALLS: u64 = 100;

/// Longer than the usual windows of the layers, so that their counts expire.
const LONG_PAUSE: Duration = Duration::from_secs(70);

/// Longer than all waits together. A call that takes this long hangs.
const HANG: Duration = Duration::from_hours(24);

/// Runs `test` on a paused clock, with a new recorder.
pub(crate) fn simulate<T>(test: impl AsyncFnOnce(&Recorder) -> T) -> T {
    let recorder = Recorder::default();
    metrics::with_local_recorder(&recorder, || runtime().block_on(test(&recorder)))
}

/// Returns the results of this seed's traffic without a layer under test.
pub(crate) fn results_without_layer(seed: u64) -> Vec<String> {
    simulate(async |_| send(seed, &|service| service, &mut || ()).await)
}

/// Sends this seed's traffic through `layer`, and returns all attempts and results with their
/// times. `interrupt` runs at random moments while calls are in flight.
///
/// Panics if a call hangs.
pub(crate) async fn send(
    seed: u64,
    layer: &dyn Fn(Client) -> Client,
    interrupt: &mut dyn FnMut(),
) -> Vec<String> {
    let mut rng = Stream::Callers.of(seed);
    let log = Log::new();
    let client = Neighbours::of(seed).around(layer, service(seed, log.clone()));
    let mean_gap_millis = rng.pick([20.0, 60.0, 200.0]);
    let mut arrival = Instant::now();
    let mut futures = Vec::new();
    let mut interruptions = Vec::new();
    for number in 0..CALLS {
        if rng.chance(0.015) {
            arrival += LONG_PAUSE;
        }
        // A gap can be 0, so that calls also arrive together.
        arrival += (rng::count(rng.exponential(mean_gap_millis)) - 1) * MS;
        let caller = Caller::random(number, arrival, &mut rng);
        futures.push(caller.call(client.clone(), &log).boxed_local());
        if rng.chance(0.1) {
            interruptions.push(arrival);
        }
    }
    futures.push(Box::pin(async {
        for at in interruptions {
            sleep_until(at).await;
            interrupt();
        }
    }));
    let ended = timeout(HANG, join_in_order(futures)).await;
    assert!(ended.is_ok(), "a call hangs");
    // Fetches and executions outlive their callers.
    sleep(120 * SECOND).await;
    log.lines()
}

struct Caller {
    number: u64,
    arrival: Instant,
    deadline: Deadline,
    priority: Priority,
    /// The time after which the caller drops its call.
    patience: Option<Duration>,
}

impl Caller {
    fn random(number: u64, arrival: Instant, rng: &mut SplitMix) -> Self {
        let deadline = if rng.chance(0.3) {
            Deadline::at(arrival + rng.pick([0, 10, 300, 5_000]) * MS)
        } else {
            Deadline::NEVER
        };
        Self {
            number,
            arrival,
            deadline,
            priority: rng.pick([Priority::Low, Priority::Normal, Priority::Critical]),
            patience: rng.chance(0.2).then(|| time(rng)),
        }
    }

    async fn call(self, client: Client, log: &Log) {
        sleep_until(self.arrival).await;
        let call = client.oneshot(Call::new(self.number));
        let call = self.deadline.scope(self.priority.scope(call));
        let result = match self.patience {
            Some(patience) => timeout(patience, call).await.ok(),
            None => Some(call.await),
        };
        log.add(self.number, &describe(result));
    }
}

fn describe(result: Option<Result<u64, BoxError>>) -> String {
    match result {
        None => "is cancelled".to_owned(),
        Some(Ok(response)) => format!("returns {response}"),
        Some(Err(error)) => match error.rejection() {
            None => format!("fails: {error}"),
            Some(rejection) => format!(
                "is rejected by {}: {:?}, executed {:?}, retry after {:?}",
                rejection.layer(),
                rejection.kind(),
                rejection.executed(),
                rejection.retry_after(),
            ),
        },
    }
}
