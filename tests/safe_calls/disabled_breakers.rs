//! The handle of a breaker does not turn on a breaker whose settings turn it off.

use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, State};
use test_support::SECOND;
use tokio::time::sleep;
use tower::Layer as _;

use crate::backend::Step::Responds;
use crate::backend::{Backend, READ};
use crate::clients::{Client, bare, boxed, status_of};

/// Returns a breaker around a service that is down.
fn breaker(is_enabled: bool) -> (BreakerHandle, Client) {
    let config = BreakerConfig::default().enabled(is_enabled);
    let layer = BreakerLayer::http("till", config).unwrap();
    let inner = bare(&Backend::new(&[Responds(500)]));
    (layer.handle(), boxed(layer.layer(inner)))
}

async fn admits_all_calls(client: &Client) -> bool {
    for _ in 0..100 {
        if status_of(client, READ.http()).await.is_none() {
            return false;
        }
    }
    true
}

#[tokio::test(start_paused = true)]
async fn reset_returns_a_breaker_to_its_settings() {
    for (is_enabled, state) in [(false, State::Disabled), (true, State::Closed)] {
        for change in [BreakerHandle::force_open, BreakerHandle::disable] {
            let (handle, client) = breaker(is_enabled);
            change(&handle);
            handle.reset();
            assert_eq!(handle.state(), state);
            assert_eq!(admits_all_calls(&client).await, !is_enabled);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn end_of_open_for_returns_a_breaker_to_its_settings() {
    for is_enabled in [false, true] {
        let (handle, client) = breaker(is_enabled);
        handle.open_for(SECOND);
        assert_eq!(status_of(&client, READ.http()).await, None);
        sleep(SECOND).await;
        assert_eq!(admits_all_calls(&client).await, !is_enabled);
        assert_eq!(handle.state() == State::Disabled, !is_enabled);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_turn_on_a_breaker_that_reset_has_left_off() {
    let (handle, client) = breaker(false);
    handle.reset();
    handle.reconfigure(BreakerConfig::default()).unwrap();
    assert!(!admits_all_calls(&client).await);
}
