//! The warning about an outage whose calls are too rare or too slow to open the circuit.

use std::num::NonZeroU32;

use futures::future::join_all;
use mainstay::breaker::State;
use test_support::{Events, MS};
use tokio::time::sleep;

use super::*;

fn warnings(events: &Events) -> Vec<String> {
    events.warnings_with("calls fail, but the circuit stays closed")
}

async fn fail_every(gap: Duration, count: usize, service: &Guarded) {
    for _ in 0..count {
        calls(service, 1, Act::fail()).await;
        sleep(gap).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_streak_warns_once_at_its_twentieth_failure() {
    let events = Events::capture();
    let (service, handle) = breaker(BreakerConfig::default());
    for streaks in 0..2 {
        fail_every(SECOND, 19, &service).await;
        assert_eq!(warnings(&events).len(), streaks);
        fail_every(SECOND, 1, &service).await;
        assert_eq!(warnings(&events).len(), streaks + 1);
        fail_every(SECOND, 100, &service).await;
        assert_eq!(warnings(&events).len(), streaks + 1);
        calls(&service, 1, Act::answer()).await;
    }
    assert_eq!(handle.snapshot().epoch(), 0);
    let detail = "20 consecutive attempts failed; last failure: failed;";
    assert!(warnings(&events)[0].contains(detail));
}

#[tokio::test(start_paused = true)]
async fn few_workers_with_slow_failures_get_the_warning() {
    let events = Events::capture();
    let (service, handle) = breaker(BreakerConfig::default());
    join_all((0..3).map(|_| calls(&service, 10, Act::fail().after(2 * SECOND)))).await;
    assert_eq!(warnings(&events).len(), 1);
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn streak_that_begins_in_a_full_window_warns_later() {
    let events = Events::capture();
    let (service, _) = breaker(BreakerConfig::default());
    calls(&service, 500, Act::answer()).await;
    calls(&service, 25, Act::fail()).await;
    assert_eq!(warnings(&events).len(), 0);
    fail_every(3 * SECOND, 10, &service).await;
    assert_eq!(warnings(&events).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn failures_a_minute_apart_expire_without_a_warning() {
    for (gap, count) in [(54 * SECOND, 1), (60 * SECOND, 0)] {
        let events = Events::capture();
        fail_every(gap, 50, &breaker(BreakerConfig::default()).0).await;
        assert_eq!(warnings(&events).len(), count, "{gap:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn circuit_that_will_open_logs_no_such_warning() {
    let consecutive = BreakerConfig::default().consecutive_failures(NonZeroU32::new(40));
    for (config, gap) in [(BreakerConfig::default(), 100 * MS), (consecutive, SECOND)] {
        let events = Events::capture();
        fail_every(gap, 50, &breaker(config).0).await;
        assert_eq!(events.warnings_with("circuit opened").len(), 1);
        assert_eq!(warnings(&events).len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn advice_of_the_warning_makes_calls_fail_fast() {
    let events = Events::capture();
    fail_every(SECOND, 20, &breaker(BreakerConfig::default()).0).await;
    let advice = "use the textbook breaker with `consecutive_failures`";
    assert!(warnings(&events)[0].contains(advice));
    let config = BreakerConfig::textbook(30 * SECOND).consecutive_failures(5);
    let (service, _) = breaker(config);
    fail_every(SECOND, 5, &service).await;
    rejected(&service).await;
}
