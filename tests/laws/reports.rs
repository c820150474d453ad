//! Reads a layer through its handle, and compares that with its gauges.

use mainstay::breaker::BreakerHandle;
use mainstay::stack::Part;

use crate::recorder::Recorder;

/// Returns the layer's settings, its snapshot and its metrics.
pub(crate) fn report(handle: &Part, recorder: &Recorder) -> Vec<String> {
    let mut lines = vec![format!("{:?}", handle.config()), snapshot(handle)];
    lines.extend(recorder.lines());
    lines
}

/// Panics unless the gauges have the values of the snapshot.
pub(crate) fn assert_reports_agree(handle: &Part, recorder: &Recorder) {
    let assert_gauge = |series: &str, expected: u32| {
        let gauge = recorder.gauge(series);
        let agrees = (gauge - f64::from(expected)).abs() < f64::EPSILON;
        assert!(agrees, "{series} is {gauge}, but the handle has {expected}");
    };
    match handle {
        Part::Breaker(breaker) => {
            let snapshot = breaker.snapshot();
            assert_eq!(breaker.watch().state(), snapshot.state(), "the watch");
            let state = snapshot.state().label();
            assert_gauge(&format!("mainstay_breaker_state state={state}"), 1);
            assert_gauge("mainstay_breaker_state", 1);
        }
        Part::Bulkhead(bulkhead) => {
            assert_gauge("mainstay_bulkhead_permits", bulkhead.limit());
            // The gauges count a call as waiting until it is polled with its permit.
            let gauges = recorder.gauge("mainstay_bulkhead_in_flight")
                + recorder.gauge("mainstay_bulkhead_waiting");
            let calls = bulkhead.in_flight() + bulkhead.waiting();
            let agrees = (gauges - f64::from(calls)).abs() < f64::EPSILON;
            assert!(agrees, "the gauges have {gauges} calls, the handle {calls}");
        }
        Part::Quota(quota) => assert_gauge("mainstay_quota_waiting", quota.snapshot().waiting()),
        Part::Balance(balance) => {
            for endpoint in balance.snapshot() {
                let series = format!("mainstay_endpoint_ejected endpoint={}", endpoint.name());
                assert_gauge(&series, endpoint.is_ejected().into());
            }
        }
        Part::Idempotency(once) => {
            let snapshot = once.snapshot();
            assert_gauge("mainstay_idempotency_executing", snapshot.executing());
            assert_gauge("mainstay_idempotency_waiting", snapshot.waiting());
        }
        // The handles of the other layers show no value that a gauge has too.
        _ => {}
    }
}

/// Returns true if the handle shows a call that runs or waits.
pub(crate) fn has_calls(handle: &Part) -> bool {
    match handle {
        Part::Breaker(breaker) => breaker.snapshot().probes_in_flight() > 0,
        Part::Bulkhead(bulkhead) => bulkhead.in_flight() + bulkhead.waiting() > 0,
        Part::Quota(quota) => quota.snapshot().waiting() > 0,
        Part::Balance(balance) => balance.snapshot().iter().any(|it| it.in_flight() > 0),
        Part::Idempotency(once) => once.snapshot().executing() + once.snapshot().waiting() > 0,
        _ => false,
    }
}

fn snapshot(handle: &Part) -> String {
    match handle {
        Part::Timeout(timeout) => format!("{:?}", timeout.limit()),
        Part::Retry(retry) => format!("{:?}", retry.snapshot()),
        Part::Breaker(breaker) => breaker_snapshot(breaker),
        Part::Bulkhead(bulkhead) => format!("{:?}", bulkhead.snapshot()),
        Part::Rate(rate) => format!("{:?}", rate.remaining(None)),
        Part::Quota(quota) => format!("{:?}", quota.snapshot()),
        Part::Throttle(throttle) => format!("{:?}", throttle.snapshot()),
        Part::Hedge(hedge) => format!("{:?}", hedge.snapshot()),
        Part::Balance(balance) => format!("{:?}", balance.snapshot()),
        Part::Idempotency(once) => format!("{:?}", once.snapshot()),
        // The handles of the other layers show only settings.
        _ => String::new(),
    }
}

/// Leaves the epoch out, which counts the transitions. Turning a breaker on or off is one.
fn breaker_snapshot(breaker: &BreakerHandle) -> String {
    let snapshot = breaker.snapshot();
    let fields = [
        format!("state {:?}", snapshot.state()),
        format!("watched state {:?}", breaker.watch().state()),
        format!("trial state {:?}", snapshot.trial_state()),
        format!("calls {}", snapshot.calls()),
        format!("failures {}", snapshot.failures()),
        format!("slow {}", snapshot.slow()),
        format!("consecutive failures {}", snapshot.consecutive_failures()),
        format!("time left {:?}", snapshot.time_left()),
        format!("probes {}", snapshot.probes_in_flight()),
        format!("last cause {:?}", snapshot.last_cause()),
        format!("stale {}", snapshot.stale()),
    ];
    fields.join(", ")
}
