//! The line of a circuit that opens.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::retry::RetryLayer;
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::{BoxError, Layer as _, service_fn};

use crate::fixtures::{assert_logged, lines, name, send};

const COUNTS_ATTEMPTS: &str = "the counts include retries";
const STAYS_OPEN: &str = "probes then test the service until it recovers";

async fn respond(works: bool) -> Result<(), BoxError> {
    if works { Ok(()) } else { Err("down".into()) }
}

fn breaker(open_base: Duration) -> BreakerLayer {
    let config = BreakerConfig::default().min_calls(6).open_base(open_base);
    BreakerLayer::new(name(), config).unwrap()
}

#[tokio::test(start_paused = true)]
async fn two_calls_with_three_attempts_count_as_six() {
    let events = Events::capture();
    let layers = (RetryLayer::new(name(), 3).unwrap(), breaker(SECOND));
    let service = layers.layer(service_fn(respond));
    for _ in 0..2 {
        send(service.clone(), [false]).await;
    }
    assert_logged(&events, "6 of 6 calls failed");
    assert_logged(&events, COUNTS_ATTEMPTS);
}

#[tokio::test(start_paused = true)]
async fn circuit_outlasts_its_open_duration_until_a_success() {
    let events = Events::capture();
    let layer = breaker(SECOND);
    let service = layer.layer(service_fn(respond));
    send(service.clone(), [false; 6]).await;
    assert_logged(&events, STAYS_OPEN);
    for (works, state) in [(false, State::Open), (true, State::Closed)] {
        sleep(5 * SECOND).await;
        send(service.clone(), [works]).await;
        assert_eq!(layer.handle().state(), state);
    }
}

#[tokio::test(start_paused = true)]
async fn circuit_that_only_a_reset_closes_promises_no_probe() {
    let events = Events::capture();
    let service = breaker(Duration::MAX).layer(service_fn(respond));
    send(service, [false; 6]).await;
    assert_logged(&events, "until reset");
    assert!(!lines(&events).concat().contains(STAYS_OPEN));
}

#[tokio::test(start_paused = true)]
async fn circuit_that_a_handle_opens_mentions_no_attempts() {
    let events = Events::capture();
    breaker(SECOND).handle().open_for(SECOND);
    assert_logged(&events, STAYS_OPEN);
    assert!(!lines(&events).concat().contains(COUNTS_ATTEMPTS));
}
