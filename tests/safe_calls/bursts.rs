//! The circuit waits 250 ms for the retries of a burst that fails together, and for nothing else.

use std::time::Duration;

use futures::future::join_all;
use mainstay::breaker::{BreakerHandle, State};
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{HttpClient, Stack, StackBuilder};
use test_support::{Events, MS, SECOND};
use tokio::time::sleep;
use tower::ServiceExt as _;

use crate::backend::Step::{Hangs, Refuses, Resets, Responds, Succeeds};
use crate::backend::{Backend, Call, Step};
use crate::clients::{Client, boxed, client, status_of, transport};

const BURST: u32 = 25;

/// A new client of a service that ends each attempt with the same step.
struct Outage {
    client: Client,
    breaker: BreakerHandle,
}

impl Outage {
    fn new(stack: StackBuilder<HttpClient>, step: Step) -> Self {
        let stack = stack.build().unwrap();
        Self {
            client: boxed(stack.service(transport(&Backend::new(&[step])))),
            breaker: stack.handle().breaker().unwrap().clone(),
        }
    }

    fn start(&self, call: Call) {
        tokio::spawn(self.client.clone().oneshot(call.http()));
    }

    fn start_burst(&self, call: fn(u32) -> Call) {
        (0..BURST).for_each(|id| self.start(call(id)));
    }

    async fn state_after(&self, time: Duration) -> State {
        sleep(time).await;
        self.breaker.state()
    }
}

/// Returns a stack that waits for exactly `wait` before its first retry.
fn stack(attempts: u32, wait: Duration) -> StackBuilder<HttpClient> {
    let retry = RetryConfig::from(attempts).base_delay(wait);
    Stack::client("till").retry(retry.jitter(Jitter::None))
}

#[tokio::test(start_paused = true)]
async fn burst_whose_calls_each_fail_once_loses_no_call() {
    for step in [Responds(502), Resets, Refuses] {
        let backend = Backend::new(&[step, Succeeds]);
        let client = client(Stack::client("till"), transport(&backend));
        let calls = (0..BURST).map(|id| status_of(&client, Call::read(id).http()));
        assert_eq!(join_all(calls).await, [Some(200); BURST as usize]);
    }
}

#[tokio::test(start_paused = true)]
async fn retried_failures_open_the_circuit_at_250_ms() {
    for (span, state) in [(249 * MS, State::Closed), (250 * MS, State::Open)] {
        let outage = Outage::new(stack(3, 10 * SECOND), Responds(502));
        outage.start_burst(Call::read);
        assert_eq!(outage.state_after(span).await, State::Closed);
        outage.start(Call::read(BURST));
        assert_eq!(outage.state_after(5 * MS).await, state, "{span:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn burst_of_writes_opens_the_circuit_at_once() {
    let outage = Outage::new(stack(3, 10 * SECOND), Responds(502));
    outage.start_burst(Call::write);
    assert_eq!(outage.state_after(5 * MS).await, State::Open);
}

#[tokio::test(start_paused = true)]
async fn burst_without_retries_opens_the_circuit_at_once() {
    let off = RetryConfig::default().enabled(false);
    for retry in [RetryConfig::from(1), off] {
        let outage = Outage::new(Stack::client("till").retry(retry), Responds(502));
        outage.start_burst(Call::read);
        assert_eq!(outage.state_after(5 * MS).await, State::Open);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_last_attempts_do_not_end_the_wait() {
    for (span, state) in [(249 * MS, State::Closed), (250 * MS, State::Open)] {
        let outage = Outage::new(stack(2, 20 * MS), Responds(502));
        outage.start_burst(Call::read);
        assert_eq!(outage.state_after(span).await, State::Closed);
        outage.start(Call::read(BURST));
        assert_eq!(outage.state_after(5 * MS).await, state, "{span:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn burst_that_is_lost_before_the_circuit_opens_logs_a_warning() {
    let events = Events::capture();
    let outage = Outage::new(stack(2, 20 * MS), Responds(502));
    outage.start_burst(Call::read);
    let warnings = || events.warnings_with("calls fail, but the circuit stays closed");
    assert_eq!(outage.state_after(10 * MS).await, State::Closed);
    assert_eq!(warnings().len(), 0, "the retries may still succeed");
    assert_eq!(outage.state_after(SECOND).await, State::Closed);
    assert_eq!(warnings().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn burst_of_timeouts_opens_the_circuit_at_once() {
    let outage = Outage::new(stack(3, 10 * SECOND).timeout(10 * MS), Hangs);
    outage.start_burst(Call::read);
    assert_eq!(outage.state_after(15 * MS).await, State::Open);
}

#[tokio::test(start_paused = true)]
async fn failures_that_do_not_overlap_open_the_circuit_early() {
    let outage = Outage::new(stack(3, 10 * SECOND), Responds(502));
    for id in 0..BURST {
        outage.start(Call::read(id));
        sleep(3 * MS).await;
    }
    assert_eq!(outage.breaker.state(), State::Open);
}
