//! An error that a predicate excludes is a success for the breaker, as the guide,
//! `docs/breaker.md` and `docs/migrating.md` state.

use std::future::ready;
use std::io::{self, ErrorKind};
use std::num::NonZeroU32;

use mainstay::breaker::{BreakerConfig, BreakerLayer, State, Window};
use mainstay::stack::{FunctionStack, Stack};
use mainstay::{Error, Outcome, Ratio, classify};
use test_support::SECOND;
use tower::{Service, ServiceBuilder, ServiceExt as _};

fn is_busy(error: &io::Error) -> bool {
    error.kind() == ErrorKind::ResourceBusy
}

fn fetch(attempt: u32) -> io::Result<()> {
    match attempt % 5 {
        0 => Err(ErrorKind::NotFound.into()),
        _ => Err(ErrorKind::ResourceBusy.into()),
    }
}

/// Each opens only if the error of every fifth attempt is not a success.
fn configs() -> [BreakerConfig; 2] {
    let textbook = || BreakerConfig::textbook(30 * SECOND);
    let by_ratio = textbook()
        .window(Window::Count { calls: 20 })
        .failure_ratio(Ratio::percent(90).unwrap());
    [
        textbook().consecutive_failures(NonZeroU32::new(5)),
        by_ratio,
    ]
}

async fn send_50_attempts(service: impl Service<u32> + Clone) {
    for attempt in 1..=50 {
        assert!(service.clone().oneshot(attempt).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn error_that_run_if_excludes_keeps_the_circuit_closed() {
    for config in configs() {
        let stack = Stack::plain_client("stock").breaker(config).without_retry();
        let stack: FunctionStack = stack.build().unwrap().into();
        for attempt in 1..=50 {
            let call = stack.run_if(is_busy, || ready(fetch(attempt)));
            call.await.unwrap_err();
        }
        assert_eq!(stack.handle().breaker().unwrap().state(), State::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn error_that_failure_if_excludes_keeps_the_circuit_closed() {
    for config in configs() {
        let layer = BreakerLayer::new("stock", config).unwrap();
        let circuit = layer.handle();
        let service = ServiceBuilder::new()
            .layer(layer.failure_if(is_busy))
            .layer(mainstay::error::layer())
            .service_fn(|attempt| ready(fetch(attempt)));
        send_50_attempts(service).await;
        assert_eq!(circuit.state(), State::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn error_that_a_classifier_ignores_lets_the_circuit_open() {
    let ignore_missing = |result: Result<&(), &Error<io::Error>>| match result {
        Ok(()) => Outcome::Success,
        Err(Error::Inner(error)) if !is_busy(error) => Outcome::Ignored,
        Err(error) => classify::of_error(error),
    };
    for config in configs() {
        let layer = BreakerLayer::new("stock", config).unwrap();
        let circuit = layer.handle();
        let service = ServiceBuilder::new()
            .layer(layer.classify(ignore_missing))
            .layer(mainstay::error::layer())
            .service_fn(|attempt| ready(fetch(attempt)));
        send_50_attempts(service).await;
        assert_eq!(circuit.state(), State::Open);
    }
}
