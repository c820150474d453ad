//! Random histories: a server that restarts sometimes, and callers that retry.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use mainstay::Rng;
use mainstay::idempotency::{Duplicates, IdempotencyConfig, MemoryStore, MemoryStoreConfig};
use test_support::{runtime, seeds};
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, ServiceExt};

use crate::caller::{client, reports_nothing_happened, request};
use crate::handler::{ChargeLog, Handlers, Random};
use crate::network::Network;
use crate::server::{Server, ServerConfig};

const PAYMENTS: u64 = 6;

/// A response to a caller, with its time.
type TimedResponse = (Instant, Result<Response<Bytes>, BoxError>);

/// The random source of a task.
struct TaskRng(Rng);

impl TaskRng {
    fn seeded(seed: u64, task: u64) -> Self {
        Self(Rng::seeded(seed.wrapping_mul(1000).wrapping_add(task)))
    }

    fn draw(&self, below: u64) -> u64 {
        (self.0.bits() >> 16) % below
    }

    fn millis(&self, below: u64) -> Duration {
        Duration::from_millis(self.draw(below))
    }
}

fn server_config(rng: &TaskRng) -> ServerConfig {
    let duplicates = match rng.draw(2) {
        0 => Duplicates::Refuse,
        _ => Duplicates::Wait {
            max: Duration::from_secs(5),
        },
    };
    ServerConfig {
        has_error_layer: rng.draw(2) == 0,
        limit: rng.millis(3000) + Duration::from_millis(1),
        concurrency: u32::try_from(rng.draw(3) + 1).unwrap(),
        ..ServerConfig::new(IdempotencyConfig::at_most_once().duplicates(duplicates))
    }
}

/// Sends a payment several times with the same key, and sometimes gives up waiting.
async fn caller(network: Network, seed: u64, payment: u64) -> Vec<TimedResponse> {
    let rng = TaskRng::seeded(seed, payment);
    let attempts = u32::try_from(rng.draw(4) + 1).unwrap();
    let limit = rng.millis(2000) + Duration::from_millis(10);
    let client = client(&network, attempts, limit);
    let mut responses = Vec::new();
    sleep(rng.millis(3000)).await;
    for _ in 0..=rng.draw(3) {
        let mut request = request(payment);
        let key = format!("order-{payment}").parse().unwrap();
        request.headers_mut().insert("idempotency-key", key);
        let patience = if rng.draw(3) == 0 {
            rng.millis(1000)
        } else {
            Duration::from_secs(600)
        };
        if let Ok(answer) = timeout(patience, client.clone().oneshot(request)).await {
            responses.push((Instant::now(), answer));
        }
        sleep(rng.millis(40_000) + Duration::from_millis(1)).await;
    }
    responses
}

async fn history(seed: u64) {
    let rng = TaskRng::seeded(seed, 999);
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let handlers = Handlers {
        charge_log: ChargeLog::default(),
        steps: Arc::new(Random(Mutex::new(Rng::seeded(seed)))),
    };
    let server_config = server_config(&rng);
    let server = || Server::start(server_config, &handlers, &store);
    let network = Network::to(server(), Some(Rng::seeded(!seed)));
    let callers = (0..PAYMENTS).map(|payment| caller(network.clone(), seed, payment));
    let restarts = async {
        for _ in 0..rng.draw(3) {
            sleep(rng.millis(5000)).await;
            network.restart(server());
        }
    };
    let (responses, ()) = tokio::join!(futures::future::join_all(callers), restarts);
    // Waits until abandoned executions have ended.
    sleep(Duration::from_secs(600)).await;
    for (payment, responses) in (0..).zip(responses) {
        let charges = handlers.charge_log.charges(payment);
        assert!(
            charges <= 1,
            "seed {seed}: {payment} charged {charges} times: {responses:?}"
        );
        for (then, responses) in &responses {
            let is_denied = reports_nothing_happened(responses);
            assert!(
                !is_denied
                    || !handlers
                        .charge_log
                        .was_charged_by_run_started_before(payment, *then),
                "seed {seed}: {payment} was charged, but the response denies it: {responses:?}"
            );
        }
        // All successful responses to a payment are equal.
        let successes = responses.iter().flat_map(|(_, responses)| responses);
        let successes = successes.filter(|responses| responses.status().is_success());
        let mut successes = successes.map(|responses| (responses.status(), responses.body()));
        let first = successes.next();
        assert!(
            successes.all(|next| Some(next) == first),
            "seed {seed}: {responses:?}"
        );
    }
}

#[test]
fn payments_are_charged_once_and_reported_correctly() {
    for seed in seeds(0..300) {
        runtime().block_on(history(seed));
    }
}
