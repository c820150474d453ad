//! An acceptor notifies waiting requests of the release of a lease. Their number and duration are
//! limited.

use std::assert_matches;
use std::future::{Ready, ready};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::executor::block_on;
use mainstay::coordination::{
    AcceptorId, Clock, LeaseRequest, LeaseResponse, LeaseStore, NodeId, QuorumLease, TokioClock,
};
use mainstay::test_util::{Stepper, drop_at_every_poll};
use test_support::MS;
use tower::{Service, ServiceExt};

use super::fixtures::*;

/// The maximum number of waiting requests at one acceptor.
const MAX_WAITING: usize = 256;

#[tokio::test(start_paused = true)]
async fn wait_without_a_lease_ends_at_once() {
    let acceptor = acceptor(1);
    for within in [Duration::ZERO, TTL, Duration::MAX] {
        let mut waiting = Stepper::new(acceptor.clone().oneshot(wait(within)));
        assert_matches!(waiting.step(), Poll::Ready(Ok(LeaseResponse::Free { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn release_ends_a_wait_but_renewal_does_not() {
    let acceptor = acceptor(1);
    let held = granted(&acceptor, 7, 1).await;
    let mut waiting = Stepper::new(acceptor.clone().oneshot(wait(TTL)));
    assert!(waiting.step().is_pending());
    let renewed = ballot(held.counter + 1, 7);
    for request in [
        prepare(renewed),
        accept(renewed, 1),
        release(held),
        release(ballot(99, 8)),
    ] {
        let _ = acceptor.clone().oneshot(request).await.unwrap();
        assert!(!waiting.was_woken(), "nothing was released");
        assert!(waiting.step().is_pending(), "the lease is still held");
    }
    let _ = acceptor.clone().oneshot(release(renewed)).await.unwrap();
    assert_matches!(waiting.step(), Poll::Ready(Ok(LeaseResponse::Free { .. })));
}

#[tokio::test(start_paused = true)]
async fn wait_ends_after_its_time_or_with_the_lease() {
    let clock = TokioClock::new();
    let acceptor = acceptor(1);
    granted(&acceptor, 7, 1).await;
    for (within, lasts) in [
        (Duration::ZERO, Duration::ZERO),
        (10 * MS, 10 * MS),
        // The remaining time of the lease, rounded up to tokio's next millisecond.
        (Duration::MAX, timing().held().saturating_sub(10 * MS)),
    ] {
        let start = clock.now();
        let response = acceptor.clone().oneshot(wait(within)).await.unwrap();
        assert_eq!(response, LeaseResponse::Silence);
        let lasted = clock.now().since(start);
        assert!(
            lasted >= lasts && lasted <= lasts + 2 * MS,
            "{within:?}: {lasted:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn wait_beyond_the_limit_ends_at_once() {
    // Polling 257 futures in one task exceeds tokio's cooperative budget.
    tokio::task::unconstrained(wait_with_full_queue()).await;
}

async fn wait_with_full_queue() {
    let acceptor = acceptor(1);
    let held = granted(&acceptor, 7, 1).await;
    let waiting = || Stepper::new(acceptor.clone().oneshot(wait(TTL)));
    let mut all: Vec<_> = (0..MAX_WAITING).map(|_| waiting()).collect();
    assert!(all.iter_mut().all(|one| one.step().is_pending()));
    let refused = |poll| matches!(poll, Poll::Ready(Ok(LeaseResponse::Silence)));
    assert!(refused(waiting().step()));
    all.pop();
    let mut last = waiting();
    assert!(last.step().is_pending());
    assert!(refused(waiting().step()));
    let _ = acceptor.clone().oneshot(release(held)).await.unwrap();
    for mut one in all.into_iter().chain([last]) {
        assert_matches!(one.step(), Poll::Ready(Ok(LeaseResponse::Free { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_wait_frees_its_slot() {
    let acceptor = acceptor(1);
    granted(&acceptor, 7, 1).await;
    let mut others = Vec::new();
    for _ in 1..MAX_WAITING {
        others.push(Stepper::new(acceptor.clone().oneshot(wait(TTL))));
        assert!(others.last_mut().unwrap().step().is_pending());
    }
    // One slot is left, so a dropped wait that kept its slot would fail the next one.
    drop_at_every_poll(
        || acceptor.clone().oneshot(wait(5 * MS)),
        |cut| {
            let mut next = Stepper::new(acceptor.clone().oneshot(wait(TTL)));
            assert!(next.step().is_pending(), "{cut:?}");
        },
    )
    .await;
}

#[test]
fn wait_without_runtime_ends_at_once() {
    let acceptor = acceptor(1);
    let held = block_on(granted(&acceptor, 7, 1));
    let response = block_on(acceptor.clone().oneshot(wait(TTL)));
    assert_eq!(response.unwrap(), LeaseResponse::Silence);
    let _ = block_on(acceptor.clone().oneshot(release(held))).unwrap();
    let response = block_on(acceptor.oneshot(wait(TTL))).unwrap();
    assert_eq!(response, LeaseResponse::Silence);
}

/// Responds with silence at once, as an acceptor in quarantine does.
#[derive(Clone, Default)]
struct SilentAcceptor(Arc<Mutex<usize>>);

impl Service<LeaseRequest> for SilentAcceptor {
    type Response = LeaseResponse;
    type Error = TransportError;
    type Future = Ready<Result<LeaseResponse, TransportError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), TransportError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: LeaseRequest) -> Self::Future {
        let mut asked = self.0.lock().unwrap();
        *asked += 1;
        assert!(*asked < 100_000, "too many requests");
        ready(Ok(LeaseResponse::Silence))
    }
}

#[tokio::test(start_paused = true)]
async fn silent_acceptor_is_not_flooded_by_short_waits() {
    for within in [Duration::from_nanos(1), MS, TTL, Duration::MAX] {
        let silent = SilentAcceptor::default();
        let config = config().wait(within);
        let acceptors = [(AcceptorId(1), silent.clone())];
        let mut lease = QuorumLease::new(RESOURCE, NodeId(1), acceptors, config).unwrap();
        let waited = tokio::time::timeout(TTL, lease.freed()).await;
        assert!(waited.is_err(), "nothing is free");
        let asked = *silent.0.lock().unwrap();
        assert!((1..=101).contains(&asked), "{within:?}: {asked}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_request_does_not_block_other_requests() {
    let acceptor = acceptor(1);
    let held = granted(&acceptor, 7, 1).await;
    let mut waiting = Stepper::new(acceptor.clone().oneshot(wait(TTL)));
    assert!(waiting.step().is_pending());
    let mut renewal = Stepper::new(acceptor.clone().oneshot(accept(held, 1)));
    assert!(renewal.step().is_ready());
}
