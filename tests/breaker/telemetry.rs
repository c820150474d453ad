//! Metrics, and events: one for each transition and each rejection.

use std::num::NonZeroU32;
use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use mainstay::breaker::{BreakerLayer, State};
use mainstay::{Failure, Name, Outcome};
use test_support::{Events, Metrics, SECOND};

use super::*;

/// The metrics of the breaker `upstream`.
struct Recorded(Metrics);

impl Recorded {
    fn new() -> Self {
        Self(Metrics::of("breaker", "upstream"))
    }

    #[expect(clippy::cast_possible_truncation, reason = "small whole numbers")]
    fn value(&self, metric: &'static str, label: Option<(&'static str, &'static str)>) -> i64 {
        self.0.value(metric, label) as i64
    }

    fn states(&self) -> [i64; 5] {
        ["closed", "open", "half_open", "forced_open", "disabled"]
            .map(|state| self.value("mainstay_breaker_state", Some(("state", state))))
    }

    fn transitions(&self, to: &'static str) -> i64 {
        self.value("mainstay_breaker_transitions_total", Some(("to", to)))
    }

    fn calls(&self, outcome: &'static str) -> i64 {
        self.value("mainstay_calls_total", Some(("outcome", outcome)))
    }
}

fn recorded(config: BreakerConfig) -> (Guarded, BreakerHandle, Recorded) {
    let recorded = Recorded::new();
    let layer = recorded.0.record(|| BreakerLayer::new("upstream", config));
    let layer = layer.unwrap();
    (layer.layer(Upstream), layer.handle(), recorded)
}

#[tokio::test(start_paused = true)]
async fn panicking_call_is_counted_once() {
    let (service, _handle, recorded) = recorded(config());
    for (panics, act) in [(1, Act::panic()), (2, Act::panic_in_call())] {
        let call = AssertUnwindSafe(call(&service, act));
        assert!(call.catch_unwind().await.is_err());
        assert_eq!(recorded.calls("cancelled"), panics, "{act:?}");
    }
    let of_others = ["ok", "error", "rejected"].map(|outcome| recorded.calls(outcome));
    assert_eq!(of_others, [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn one_state_gauge_is_set_and_transitions_count_once() {
    let (service, handle, recorded) = recorded(config());
    assert_eq!(recorded.states(), [1, 0, 0, 0, 0]);
    calls(&service, 20, Act::fail()).await;
    assert_eq!(recorded.states(), [0, 1, 0, 0, 0]);
    advance(5 * SECOND).await;
    calls(&service, 1, Act::answer()).await;
    assert_eq!(recorded.states(), [0, 0, 1, 0, 0]);
    calls(&service, 2, Act::answer()).await;
    handle.force_open();
    assert_eq!(recorded.states(), [0, 0, 0, 1, 0]);
    handle.disable();
    assert_eq!(recorded.states(), [0, 0, 0, 0, 1]);
    handle.reset();
    handle.reset();
    assert_eq!(recorded.states(), [1, 0, 0, 0, 0]);
    for (to, times) in [
        ("open", 1),
        ("half_open", 1),
        ("closed", 2),
        ("forced_open", 1),
        ("disabled", 1),
    ] {
        assert_eq!(recorded.transitions(to), times, "{to}");
    }
    drop((service, handle));
    assert_eq!(recorded.states(), [0; 5]);
}

#[tokio::test(start_paused = true)]
async fn each_call_is_counted_once_by_outcome() {
    let (service, handle, recorded) = recorded(config());
    calls(&service, 3, Act::answer()).await;
    calls(&service, 2, Act::fail()).await;
    drop(service.clone().ready().await.unwrap().call(Act::answer()));
    let hung = begin(&service, Act::hang()).await;
    hung.abort();
    assert!(hung.await.unwrap_err().is_cancelled());
    handle.force_open();
    calls(&service, 4, Act::answer()).await;
    let ends = ["ok", "error", "rejected", "cancelled"].map(|end| recorded.calls(end));
    assert_eq!(ends, [3, 2, 4, 2]);
    let open = Some(("kind", "circuit_open"));
    assert_eq!(recorded.value("mainstay_rejections_total", open), 4);
}

#[tokio::test(start_paused = true)]
async fn probe_gauge_returns_to_zero_and_stale_is_counted() {
    let (service, handle, recorded) = recorded(config());
    handle.open_for(SECOND);
    advance(SECOND).await;
    let probes = || recorded.value("mainstay_breaker_probes_in_flight", None);
    let late = begin(&service, Act::answer().after(40 * SECOND)).await;
    let dropped = begin(&service, Act::hang()).await;
    assert_eq!(probes(), 2);
    dropped.abort();
    assert!(dropped.await.unwrap_err().is_cancelled());
    assert_eq!(probes(), 1);
    assert!(late.await.unwrap().is_ok());
    assert_eq!(probes(), 0);
    assert_eq!(recorded.value("mainstay_breaker_stale_total", None), 1);
}

#[test]
fn metrics_are_consistent_after_concurrent_calls() {
    let quick = config()
        .min_calls(1)
        .open_base(Duration::from_nanos(1))
        .open_max(Duration::from_micros(1));
    let (service, handle, recorded) = recorded(quick.clone());
    std::thread::scope(|scope| {
        for thread in 0..4_u64 {
            let (service, handle, quick) = (service.clone(), handle.clone(), quick.clone());
            scope.spawn(move || {
                for nth in 0..2_000_u64 {
                    match nth.wrapping_mul(7).wrapping_add(thread) % 97 {
                        0 => handle.force_open(),
                        1 => handle.disable(),
                        2 => handle.open_for(Duration::ZERO),
                        3 => handle.reconfigure(quick.clone()).unwrap(),
                        4..8 => handle.reset(),
                        8..30 => drop(
                            service
                                .clone()
                                .ready()
                                .now_or_never()
                                .map(|ready| ready.map(|service| service.call(Act::hang()))),
                        ),
                        end if end % 3 == 0 => {
                            let _ = call(&service, Act::fail())
                                .now_or_never()
                                .expect("an immediate result");
                        }
                        _ => {
                            let _ = call(&service, Act::answer())
                                .now_or_never()
                                .expect("an immediate result");
                        }
                    }
                }
            });
        }
    });
    let states = recorded.states();
    assert_eq!(states.iter().sum::<i64>(), 1, "{states:?}");
    assert!(
        states.iter().all(|state| (0..=1).contains(state)),
        "{states:?}"
    );
    assert_eq!(recorded.value("mainstay_breaker_probes_in_flight", None), 0);
    let stale = recorded.value("mainstay_breaker_stale_total", None);
    assert_eq!(u64::try_from(stale), Ok(handle.snapshot().stale()));
    assert_eq!(handle.snapshot().probes_in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn family_shares_series_but_keeps_circuit_names() {
    let family = Recorded::new();
    let config = config().consecutive_failures(NonZeroU32::MIN);
    let make = |host: u32| {
        let name = Name::from(format!("host-{host}")).in_family("upstream");
        let layer = family.0.record(|| BreakerLayer::new(name, config.clone()));
        layer.unwrap()
    };
    let one = make(0);
    let series = family.0.series();
    let many: Vec<_> = (1..100).map(make).collect();
    let service = many[6].layer(Upstream);
    calls(&service, 1, Act::fail()).await;
    let rejection = call(&service, Act::answer()).await.unwrap_err();
    assert_eq!(rejection.rejection().unwrap().layer(), "host-7");
    assert_eq!(one.handle().state(), State::Closed);

    assert_eq!(family.transitions("open"), 1);
    assert_eq!(family.0.series(), series);
}

#[tokio::test(start_paused = true)]
async fn response_classified_as_failure_counts_as_error() {
    let recorded = Recorded::new();
    for (outcome, counted) in [
        (Outcome::Success, [1, 0]),
        (Outcome::Ignored, [2, 0]),
        (Outcome::Failure(Failure::transient()), [2, 1]),
        (
            Outcome::Failure(Failure::overload().with_counted(false)),
            [2, 2],
        ),
    ] {
        let classify = move |_: Result<&(), &BoxError>| outcome;
        let layer = recorded
            .0
            .record(|| BreakerLayer::new("upstream", config()));
        let service = layer.unwrap().classify(classify).layer(Upstream);
        service.oneshot(Act::answer()).await.unwrap();
        assert_eq!(["ok", "error"].map(|end| recorded.calls(end)), counted);
    }
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_duration_of_completed_calls() {
    let recorded = Recorded::new();
    let layer = recorded
        .0
        .record(|| BreakerLayer::new(Name::from("upstream").timed(), config()));
    let layer = layer.unwrap();
    let service = layer.layer(Upstream);
    call(&service, Act::answer().after(2 * SECOND))
        .await
        .unwrap();
    call(&service, Act::fail().after(SECOND)).await.unwrap_err();
    let cancelled = begin(&service, Act::hang()).await;
    advance(SECOND).await;
    cancelled.abort();
    assert!(cancelled.await.unwrap_err().is_cancelled());
    let seconds = recorded.value("mainstay_call_duration_seconds", None);
    assert_eq!(seconds, 3);
}

#[tokio::test(start_paused = true)]
async fn each_transition_logs_one_event_with_cause_and_duration() {
    let events = Events::capture();
    let (service, handle) = breaker(config());
    calls(&service, 40, Act::fail()).await;
    advance(5 * SECOND).await;
    calls(&service, 10, Act::answer()).await;
    handle.force_open();
    calls(&service, 10, Act::answer()).await;
    let lines = events.fields();
    let expected = [
        (
            "circuit opened",
            "epoch 1: failure_ratio, for 5s; 20 of 20 calls failed; last failure: failed; \
             the counts include retries; probes then test the service until it recovers",
        ),
        ("circuit half open", "epoch 2"),
        (
            "circuit closed",
            "epoch 3: after 5.0s, 20 rejected and 20 failed calls",
        ),
        (
            "circuit forced open",
            "epoch 4: handle, until reset; all calls are rejected",
        ),
    ];
    let expected = expected.map(|(what, detail)| {
        format!("message={what} layer=breaker name=upstream detail={detail}")
    });
    let is_rejection = |line: &String| line.starts_with("message=rejected a call");
    let (rejections, transitions): (Vec<_>, Vec<_>) = lines.into_iter().partition(is_rejection);
    assert_eq!(transitions, expected);
    assert_eq!(rejections.len(), 30);
}

#[tokio::test(start_paused = true)]
async fn breaker_that_is_built_off_reports_disabled() {
    let (_service, handle, recorded) = recorded(config().enabled(false));
    assert_eq!(handle.watch().state(), State::Disabled);
    assert_eq!(recorded.states(), [0, 0, 0, 0, 1]);
    handle.reconfigure(config()).unwrap();
    assert_eq!(handle.watch().state(), State::Closed);
    assert_eq!(recorded.states(), [1, 0, 0, 0, 0]);
}
