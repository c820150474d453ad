//! Breakers of other crates, with settings as similar as possible:
//!
//! - they open if half of the calls of 10 s fail, and at least 20,
//! - they stay open for 5 s each time,
//! - then a few probes decide.

use std::time::Duration;

use failsafe::failure_policy::success_rate_over_time_window;
use failsafe::futures::CircuitBreaker as _;
use recloser::{AsyncRecloser, Recloser};
use seatbelt::breaker::{Breaker, HalfOpenMode};
use seatbelt::{RecoveryInfo, ResilienceContext};
use tick::Clock;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};
use tower_resilience::circuitbreaker::{
    CircuitBreakerError, CircuitBreakerLayer, SlidingWindowType,
};

use crate::outage::{Calls, Rejected};

const WINDOW: Duration = Duration::from_secs(10);
const OPEN: Duration = Duration::from_secs(5);
const RATIO: f64 = 0.5;
const LEAST: u32 = 20;

/// Its window is the mean lifetime of a moving average. While half-open, it forwards all calls
/// until the first result, which decides.
pub fn failsafe(inner: Calls) -> Calls {
    let open = failsafe::backoff::constant(OPEN);
    let policy = success_rate_over_time_window(1.0 - RATIO, LEAST, WINDOW, open);
    let breaker = failsafe::Config::new().failure_policy(policy).build();
    Calls::new(service_fn(move |()| {
        let call = breaker.call(inner.clone().oneshot(()));
        async move {
            call.await.map_err(|error| match error {
                failsafe::Error::Inner(error) => error,
                failsafe::Error::Rejected => Rejected.into(),
            })
        }
    }))
}

/// It counts calls instead of time, so it gets as many as arrive in 10 s. While half-open, it
/// forwards all calls until it has five results.
pub fn recloser(inner: Calls) -> Calls {
    let breaker = Recloser::custom()
        .error_rate(RATIO as f32)
        .closed_len(2000)
        .half_open_len(5)
        .open_wait(OPEN);
    let breaker = AsyncRecloser::from(breaker.build());
    Calls::new(service_fn(move |()| {
        let call = breaker.call(inner.clone().oneshot(()));
        async move {
            call.await.map_err(|error| match error {
                recloser::Error::Inner(error) => error,
                recloser::Error::Rejected => Rejected.into(),
            })
        }
    }))
}

/// The circuit closes only if all three probes succeed.
pub fn tower_resilience(inner: Calls) -> Calls {
    let layer = CircuitBreakerLayer::builder()
        .failure_rate_threshold(RATIO)
        .sliding_window_type(SlidingWindowType::TimeBased)
        .sliding_window_duration(WINDOW)
        .minimum_number_of_calls(LEAST as usize)
        .wait_duration_in_open(OPEN)
        .permitted_calls_in_half_open(3)
        .build()
        .expect("the settings are in range");
    let service = layer.layer(inner);
    Calls::new(service.map_err(|error| match error {
        CircuitBreakerError::Inner(error) => error,
        CircuitBreakerError::OpenCircuit => Rejected.into(),
    }))
}

/// A single probe decides whether the circuit closes.
pub fn seatbelt_quick(inner: Calls) -> Calls {
    seatbelt(inner, HalfOpenMode::quick())
}

/// The default. After one probe, it admits a growing share of the calls in six stages. Each stage
/// takes as long as the open duration.
pub fn seatbelt_progressive(inner: Calls) -> Calls {
    seatbelt(inner, HalfOpenMode::default())
}

fn seatbelt(inner: Calls, half_open: HalfOpenMode) -> Calls {
    let context = ResilienceContext::<(), Result<(), BoxError>>::new(Clock::new_tokio());
    let layer = Breaker::layer("dependency", &context)
        .recovery_with(|result, _| match result {
            Ok(()) => RecoveryInfo::never(),
            Err(_) => RecoveryInfo::retry(),
        })
        .rejected_input_error(|_, _| BoxError::from(Rejected))
        .failure_threshold(RATIO as f32)
        .min_throughput(LEAST)
        .sampling_duration(WINDOW)
        .break_duration(OPEN)
        .half_open_mode(half_open);
    Calls::new(layer.layer(inner))
}
