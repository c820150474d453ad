//! Tests that a client which retries gets the actual result, however slow the handler is.

use std::sync::Arc;
use std::time::Duration;

use mainstay::idempotency::{Duplicates, IdempotencyConfig, MemoryStore, MemoryStoreConfig};
use test_support::MS;
use tokio::time::sleep;
use tower::ServiceExt;

use crate::caller::{client, kind, request};
use crate::handler::{ChargeLog, Handlers, Step};
use crate::network::Network;
use crate::server::{Server, ServerConfig};

fn network(config: IdempotencyConfig, steps: &[Step]) -> (Network, ChargeLog) {
    let handlers = Handlers {
        charge_log: ChargeLog::default(),
        steps: Arc::new(steps.to_vec()),
    };
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let server = Server::start(ServerConfig::new(config), &handlers, &store);
    (Network::to(server, None), handlers.charge_log)
}

/// Each attempt times out while the handler is running. The next attempts find the request in
/// flight.
#[tokio::test(start_paused = true)]
async fn client_gets_the_result_of_a_slow_handler() {
    let waits = Duplicates::Wait { max: 200 * MS };
    for duplicates in [Duplicates::Refuse, waits] {
        for slow in [350, 700, 2500, 6000] {
            let steps = [Step::Charge, Step::Wait(slow * MS), Step::Respond(201)];
            let config = IdempotencyConfig::at_most_once().duplicates(duplicates);
            let (network, charge_log) = network(config, &steps);
            let paid = client(&network, 10, 300 * MS).oneshot(request(7)).await;
            let paid = paid.unwrap();
            assert_eq!(
                (paid.status().as_u16(), &**paid.body()),
                (201, &b"payment 7"[..])
            );
            assert_eq!(paid.headers()["idempotency-replayed"], "true");
            assert_eq!(charge_log.charges(7), 1, "{slow} ms, {duplicates:?}");
        }
    }
}

/// With the default settings of both stacks.
#[tokio::test(start_paused = true)]
async fn second_attempt_waits_one_second_instead_of_the_lease() {
    let steps = [Step::Charge, Step::Wait(700 * MS), Step::Respond(201)];
    let (network, charge_log) = network(IdempotencyConfig::at_most_once(), &steps);
    let started = tokio::time::Instant::now();
    let paid = client(&network, 3, 300 * MS).oneshot(request(7)).await;
    assert_eq!(paid.unwrap().status(), 201);
    assert!(started.elapsed() < 3000 * MS, "{:?}", started.elapsed());
    assert_eq!(charge_log.charges(7), 1);
}

/// A timeout returns 408 after the handler has charged, like tower-http's timeout.
#[tokio::test(start_paused = true)]
async fn retryable_status_does_not_charge_again() {
    for status in [408, 425, 429, 503] {
        let steps = [Step::Charge, Step::Respond(status)];
        let (network, charge_log) = network(IdempotencyConfig::at_most_once(), &steps);
        let client = client(&network, 3, 5000 * MS);
        let with_key = || {
            let mut request = request(7);
            let key = "order-7".parse().unwrap();
            request.headers_mut().insert("idempotency-key", key);
            request
        };
        client.clone().oneshot(with_key()).await.unwrap();
        sleep(Duration::from_secs(60)).await;
        let response = client.oneshot(with_key()).await.unwrap();
        let kind = kind(&response);
        assert_eq!(kind.as_deref(), Some("outcome_unknown"), "{status}");
        assert_eq!(charge_log.charges(7), 1, "{status}");
    }
}
