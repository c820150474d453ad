//! A service that fails again during the ramp, behind a breaker with a slow ratio.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::{Ratio, Rng};
use test_support::{MS, Manner, SECOND};
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

const SLOW: Duration = Duration::from_secs(1);
const RAMP: Duration = Duration::from_secs(120);

/// The times between two calls in busy and in quiet traffic.
const GAPS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(500)];

/// Closes the circuit with one probe, and then starts a call every `gap`. Returns the time until
/// the circuit opens, or `None` if it stays closed until the end of the ramp.
async fn time_to_open<F>(gap: Duration, call: impl Fn(u32) -> F) -> Option<Duration>
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let config = BreakerConfig::default()
        .slow_ratio(Ratio::percent(50).unwrap())
        .slow_duration(SLOW)
        .min_calls(5)
        .ramp(RAMP)
        .ramp_floor(Ratio::percent(50).unwrap());
    let layer = BreakerLayer::new("search", config).unwrap();
    let layer = layer.rng(Rng::seeded(1));
    let circuit = layer.handle();
    circuit.open_for(SECOND);
    sleep(SECOND).await;
    let probe = layer.layer(service_fn(async |()| Ok::<_, BoxError>(())));
    probe.oneshot(()).await.unwrap();
    assert_eq!(circuit.state(), State::Closed);

    let began = Instant::now();
    let mut number = 0;
    while began.elapsed() < RAMP {
        let service = layer.layer(service_fn(|call: F| call));
        tokio::spawn(service.oneshot(call(number)));
        number += 1;
        sleep(gap).await;
        if circuit.state() != State::Closed {
            return Some(began.elapsed());
        }
    }
    None
}

#[tokio::test(start_paused = true)]
async fn each_manner_of_outage_opens_the_circuit_in_a_ramp() {
    for manner in Manner::ALL {
        for gap in GAPS {
            let fails = async move |_| Err(manner.fail(30 * SECOND).await.into());
            let time = time_to_open(gap, move |number| async move { fails(number).await }).await;
            // The ramp admits five of ten calls, and each is slow at the second check.
            let limit = 10 * gap + 3 * SLOW;
            assert!(
                time.is_some_and(|time| time <= limit),
                "{manner:?}, a call every {gap:?}: {time:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn few_long_calls_leave_the_circuit_closed_in_a_ramp() {
    for gap in GAPS {
        let works = |number: u32| async move {
            let is_long = number % 21 == 20;
            sleep(if is_long { 5 * SECOND } else { 20 * MS }).await;
            Ok(())
        };
        assert_eq!(time_to_open(gap, works).await, None, "{gap:?}");
    }
}
