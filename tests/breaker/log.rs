//! An outage is a few lines in the log.

use std::num::NonZeroU32;

use test_support::{Events, MS};
use tokio::time::sleep;
use tracing::Level;

use super::*;

/// Returns the events above level debug, as `message: detail`.
fn shown(events: &Events) -> Vec<String> {
    let lines = events.lines().into_iter();
    let lines = lines.filter(|line| line.level <= Level::INFO);
    let short = |fields: String| {
        let fields = fields.replace(" layer=breaker name=upstream detail=", ": ");
        fields.replace("message=", "")
    };
    lines.map(|line| short(line.fields)).collect()
}

/// Returns the messages of the warnings.
fn warnings(events: &Events) -> Vec<String> {
    let message = |fields: &String| {
        fields
            .split(" layer=")
            .next()
            .unwrap()
            .replace("message=", "")
    };
    events.warnings_with("").iter().map(message).collect()
}

/// Makes 50 calls a second.
async fn steady(service: &Guarded, seconds: u32, act: impl Fn(u32) -> Act) {
    for nth in 0..50 * seconds {
        calls(service, 1, act(nth)).await;
        sleep(20 * MS).await;
    }
}

fn exact() -> BreakerConfig {
    BreakerConfig::default().jitter(Ratio::ZERO)
}

#[tokio::test(start_paused = true)]
async fn outage_logs_its_cause_and_its_cost() {
    let events = Events::capture();
    let (service, _) = breaker(exact().open_base(200 * MS));
    steady(&service, 60, |_| Act::fail()).await;
    steady(&service, 1, |_| Act::answer()).await;
    let expected = [
        "circuit opened: epoch 1: failure_ratio, for 200ms; 20 of 20 calls failed; \
         last failure: failed; the counts include retries; \
         probes then test the service until it recovers",
        "circuit closed: epoch 599: after 59.8s, 2691 rejected and 318 failed calls",
    ];
    assert_eq!(shown(&events), expected);
    assert_eq!(warnings(&events), ["circuit opened"]);
    let is_probe = |line: &String| line.starts_with("message=probe failed");
    assert_eq!(events.fields().into_iter().filter(is_probe).count(), 298);
}

#[tokio::test(start_paused = true)]
async fn circuit_that_flaps_is_one_outage() {
    let events = Events::capture();
    let config = exact().consecutive_failures(NonZeroU32::new(3));
    let (service, handle) = breaker(config);
    for round in 1..=2 {
        let mostly_fails = |nth| [Act::answer(), Act::fail()][usize::from(nth % 5 > 0)];
        steady(&service, 60, mostly_fails).await;
        steady(&service, 30, |_| Act::answer()).await;
        assert!(handle.snapshot().epoch() > 100 * round);
    }
    let lines = shown(&events);
    let messages: Vec<_> = lines.iter().filter_map(|it| it.split(':').next()).collect();
    let (opened, closed) = ("circuit opened", "circuit closed");
    let round = [
        opened,
        closed,
        opened,
        closed,
        "circuit keeps opening",
        closed,
    ];
    assert_eq!(messages, [round, round].concat());
    let warned = [opened, opened, "circuit keeps opening"];
    assert_eq!(warnings(&events), [warned, warned].concat());
    assert!(lines[5].contains("after 5"), "{}", lines[5]);
}

#[tokio::test(start_paused = true)]
async fn idle_hour_is_not_logged_as_a_part_of_the_outage() {
    let events = Events::capture();
    let (service, _) = breaker(exact());
    calls(&service, 30, Act::fail()).await;
    sleep(3600 * SECOND).await;
    calls(&service, 1, Act::answer()).await;
    let expected = "circuit closed untested: epoch 2: after 250.0ms, \
        10 rejected and 20 failed calls; that was 3600s ago";
    assert_eq!(shown(&events)[1..], [expected]);
}

#[tokio::test(start_paused = true)]
async fn circuit_that_the_handle_opens_logs_no_warning() {
    let events = Events::capture();
    breaker(exact()).1.open_for(SECOND);
    breaker(exact()).1.force_open();
    assert_eq!(shown(&events).len(), 2);
    assert_eq!(warnings(&events), [""; 0]);
}
