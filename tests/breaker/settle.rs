//! Calls whose result is recorded after their response, through `Settle`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use mainstay::breaker::{
    BreakerConfig, BreakerHandle, BreakerLayer, Cancelled, Settle, State, Unsettled,
};
use mainstay::{Failure, Outcome, Pushback};
use test_support::SECOND;
use tower::{BoxError, Layer, Service, ServiceExt};

use super::{Act, Upstream, advance, config};

/// Does not record a success, and returns its `Unsettled` with the response.
#[derive(Clone, Copy)]
struct Later;

impl Settle<()> for Later {
    type Response = Option<Unsettled>;

    fn is_settled(&self, (): &(), outcome: Outcome) -> bool {
        outcome != Outcome::Success
    }

    fn respond(&self, (): (), call: Option<Unsettled>) -> Option<Unsettled> {
        call
    }
}

/// One millisecond less than a second.
const ALMOST: Duration = Duration::from_millis(999);
const FAILED: Outcome = Outcome::Failure(Failure::transient());

/// A circuit whose results the test records.
struct Bench<S> {
    service: S,
    circuit: BreakerHandle,
}

fn bench(
    config: BreakerConfig,
) -> Bench<impl Service<Act, Response = Option<Unsettled>, Error = BoxError> + Clone> {
    let layer = BreakerLayer::new("upstream", config).unwrap().settle(Later);
    Bench {
        circuit: layer.handle(),
        service: layer.layer(Upstream),
    }
}

impl<S: Service<Act, Response = Option<Unsettled>, Error = BoxError> + Clone> Bench<S> {
    /// Returns a call that has its response, but whose result is not recorded yet.
    async fn responded(&self) -> Unsettled {
        self.response_after(Act::answer()).await
    }

    async fn response_after(&self, act: Act) -> Unsettled {
        let response = self.service.clone().oneshot(act).await.unwrap();
        response.expect("it is not settled")
    }

    fn counts(&self) -> (u64, u64, u64) {
        let snapshot = self.circuit.snapshot();
        (snapshot.calls(), snapshot.failures(), snapshot.stale())
    }

    async fn half_open(&self) {
        self.circuit.reset();
        for _ in 0..VOLUME {
            self.responded().await.settle(FAILED);
        }
        assert_eq!(self.circuit.state(), State::Open);
        advance(6 * SECOND).await;
    }
}

const VOLUME: u32 = 4;

fn small() -> BreakerConfig {
    config().min_calls(VOLUME)
}

#[tokio::test(start_paused = true)]
async fn call_is_counted_only_when_settled() {
    let bench = bench(small());
    let calls = [bench.responded().await, bench.responded().await];
    assert_eq!(bench.counts(), (0, 0, 0));
    let [first, second] = calls;
    first.settle(FAILED);
    assert_eq!(bench.counts(), (1, 1, 0));
    second.settle(Outcome::Success);
    assert_eq!(bench.counts(), (2, 1, 0));
    bench.responded().await.settle(Outcome::Ignored);
    assert_eq!(bench.counts(), (2, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn failures_after_the_response_open_the_circuit() {
    let bench = bench(small());
    for _ in 0..4 {
        assert_eq!(bench.circuit.state(), State::Closed);
        bench.responded().await.settle(FAILED);
    }
    assert_eq!(bench.circuit.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn pushback_after_response_opens_for_requested_duration() {
    let bench = bench(small());
    let retry_after = Failure::overload().with_pushback(Pushback::After(7 * SECOND));
    bench
        .responded()
        .await
        .settle(Outcome::Failure(retry_after));
    assert_eq!(bench.circuit.state(), State::Open);
    assert_eq!(bench.circuit.snapshot().time_left(), Some(7 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn error_is_settled_immediately() {
    let bench = bench(small());
    for _ in 0..4 {
        assert!(bench.service.clone().oneshot(Act::fail()).await.is_err());
    }
    assert_eq!(bench.circuit.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn settled_response_uses_classifier_outcome() {
    let failed = |_: Result<&(), &BoxError>| FAILED;
    let layer = BreakerLayer::new("upstream", small()).unwrap();
    let layer = layer.classify(failed).settle(Later);
    let response = layer.layer(Upstream).oneshot(Act::answer()).await.unwrap();
    assert!(response.is_none());
    assert_eq!(layer.handle().snapshot().failures(), 1);
}

#[tokio::test(start_paused = true)]
async fn dropped_unsettled_call_is_cancelled_at_response_age() {
    let ignoring = bench(small());
    drop(ignoring.responded().await);
    assert_eq!(ignoring.counts(), (0, 0, 0));

    let counting = bench(small().cancelled(Cancelled::FailureAfter(SECOND)));
    let quick = counting.response_after(Act::answer().after(ALMOST)).await;
    let slow = counting.response_after(Act::answer().after(SECOND)).await;
    advance(Duration::from_hours(1)).await;
    drop(quick);
    assert_eq!(counting.counts(), (0, 0, 0));
    drop(slow);
    assert_eq!(counting.counts(), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn late_response_is_slow_but_long_stream_is_not() {
    let config = small().slow_ratio(mainstay::Ratio::percent(50).unwrap());
    let bench = bench(config.slow_duration(SECOND));
    let quick = bench.response_after(Act::answer().after(ALMOST)).await;
    advance(Duration::from_hours(1)).await;
    quick.settle(Outcome::Success);
    assert_eq!(bench.circuit.snapshot().slow(), 0);
    bench
        .response_after(Act::answer().after(SECOND))
        .await
        .settle(Outcome::Success);
    assert_eq!(bench.circuit.snapshot().slow(), 1);
}

#[tokio::test(start_paused = true)]
async fn panic_while_reading_body_is_a_failure() {
    let bench = bench(small());
    let mut call = bench.responded().await;
    assert_eq!(call.run(|| 7), 7);
    let unwound = catch_unwind(AssertUnwindSafe(|| call.run(|| panic!("in the body"))));
    assert!(unwound.is_err());
    drop(call);
    assert_eq!(bench.counts(), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn call_settled_in_later_epoch_is_stale() {
    let bench = bench(small());
    let (ended, dropped) = (bench.responded().await, bench.responded().await);
    bench.circuit.reset();
    ended.settle(FAILED);
    drop(dropped);
    assert_eq!(bench.counts(), (0, 0, 1));
}

#[tokio::test(start_paused = true)]
async fn unsettled_probe_holds_slot_until_lease_ends() {
    let bench = bench(small().probes(1).probe_successes(1));
    bench.half_open().await;
    let probe = bench.responded().await;
    let rejected = bench.service.clone().oneshot(Act::answer()).await;
    assert!(rejected.is_err(), "the probe holds the only slot");
    probe.settle(Outcome::Success);
    assert_eq!(bench.circuit.state(), State::Closed);

    bench.half_open().await;
    drop(bench.responded().await);
    assert_eq!(bench.circuit.state(), State::HalfOpen);
    let probe = bench.responded().await;
    advance(30 * SECOND).await;
    assert_eq!(bench.circuit.snapshot().state(), State::Open);
    probe.settle(Outcome::Success);
    assert_eq!(
        bench.circuit.state(),
        State::Open,
        "the result came too late"
    );
}

/// A call keeps the circuit and the metrics alive after the layer was dropped.
#[tokio::test(start_paused = true)]
async fn call_can_be_settled_after_layer_is_dropped() {
    let bench = bench(small());
    let call = bench.responded().await;
    drop(bench);
    call.settle(FAILED);
}

#[tokio::test(start_paused = true)]
async fn uncounted_failure_with_response_is_a_success() {
    let quota = Outcome::Failure(Failure::overload().with_counted(false));
    let by = move |_: Result<&(), &BoxError>| quota;
    let layer = BreakerLayer::new("upstream", small()).unwrap().classify(by);
    let (service, circuit) = (layer.layer(Upstream), layer.handle());
    for _ in 0..VOLUME {
        service.clone().oneshot(Act::answer()).await.unwrap();
    }
    let snapshot = circuit.snapshot();
    assert_eq!((snapshot.calls(), snapshot.failures()), (4, 0));
    for _ in 0..VOLUME {
        service.clone().oneshot(Act::fail()).await.unwrap_err();
    }
    let snapshot = circuit.snapshot();
    assert_eq!(snapshot.calls(), 4, "an uncounted error is ignored");

    let bench = bench(small());
    bench.responded().await.settle(quota);
    assert_eq!(bench.counts(), (1, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn long_stream_of_a_probe_is_not_the_usual_duration() {
    let bench = bench(small().probes(1).probe_successes(1).overdue_factor(5));
    bench.half_open().await;
    let probe = bench.responded().await;
    advance(25 * SECOND).await;
    probe.settle(Outcome::Success);
    let hung = bench.service.clone().oneshot(Act::hang());
    assert!(tokio::time::timeout(SECOND, hung).await.is_err());
    assert_eq!(bench.counts(), (1, 1, 0));
}
