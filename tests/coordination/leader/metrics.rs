//! Each call is counted once, by its result.

use std::assert_matches;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use mainstay::Name;
use mainstay::coordination::{LeaderConfig, LeaderLayer, ManualSeat, TokioClock};
use mainstay::test_util::{Act, Readiness};
use test_support::{MS, Metrics};

use super::fixtures::{fixture, over, timing};
use crate::fixtures::token;

/// Returns the changes since the last call, with the full names of the metrics.
fn changes(metrics: &Metrics) -> Vec<String> {
    let changes = metrics.changes().into_iter();
    changes.map(|change| format!("mainstay_{change}")).collect()
}

fn rejected(kind: &str) -> [String; 2] {
    [
        "mainstay_calls_total{rejected} 1".to_owned(),
        format!("mainstay_rejections_total{{{kind}}} 1"),
    ]
}

#[tokio::test(start_paused = true)]
async fn each_result_is_counted_once() {
    let metrics = Metrics::of("leader", "orders");
    let fixture = metrics.record(fixture);
    assert_eq!(changes(&metrics), [""; 0]);

    drop(fixture.call().await);
    assert_eq!(changes(&metrics), rejected("not_leader"));

    for (act, counted) in [
        (Act::answer(), "ok"),
        (Act::answer().after(899 * MS), "ok"),
        (Act::fail(), "error"),
        (Act::panic(), "cancelled"),
        (Act::panic_in_call(), "cancelled"),
    ] {
        fixture.seat.lead(token(1));
        fixture.watch.otherwise(act);
        drop(AssertUnwindSafe(fixture.call()).catch_unwind().await);
        let expected = format!("mainstay_calls_total{{{counted}}} 1");
        assert_eq!(changes(&metrics), [expected], "{act:?}");
    }

    fixture.watch.otherwise(Act::hang());
    drop(fixture.begin());
    assert_eq!(changes(&metrics), ["mainstay_calls_total{cancelled} 1"]);

    fixture.seat.lead(token(2));
    drop(fixture.call().await);
    assert_eq!(changes(&metrics), rejected("leadership_lost"));

    fixture.seat.lead(token(3));
    fixture.watch.readiness(Readiness::Pending);
    drop(fixture.call().await);
    assert_eq!(changes(&metrics), rejected("not_leader"));

    fixture.seat.lead(token(4));
    fixture.watch.readiness(Readiness::Fail);
    drop(fixture.call().await);
    assert_eq!(changes(&metrics), ["mainstay_calls_total{error} 1"]);
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_duration_of_completed_calls() {
    let metrics = Metrics::of("leader", "orders");
    let fixture = metrics.record(|| {
        let seat = ManualSeat::new(timing(), TokioClock::new());
        let name = Name::from("orders").timed();
        let layer = LeaderLayer::new(name, seat.clone(), LeaderConfig::default()).unwrap();
        over(seat, layer)
    });
    fixture.seat.lead(token(1));
    fixture.watch.otherwise(Act::answer().after(50 * MS));
    fixture.call().await.unwrap();
    drop(fixture.begin());
    let durations = metrics.durations();
    assert_matches!(
        durations[..],
        [0.05..0.06],
        "the cancelled call is not recorded: {durations:?}"
    );
}
