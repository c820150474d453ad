//! The start of a new term.

use std::assert_matches;
use std::error::Error as _;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use http::Request;
use mainstay::context::{Ambient, CallContext};
use mainstay::coordination::{
    EphemeralTokenStore, FencingGate, FencingLayer, Permit, StoreError, TokenRecord,
};
use mainstay::test_util::{Act, Readiness, Stepper};
use mainstay::{Deadline, Executed, Kind};
use test_support::rejection;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt};

use super::fixtures::{Ordered, call, kind, ledger, request_of_term, resource};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn first_request_of_term_waits_for_older_requests() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    watch.play([Act::hang(), Act::answer()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    let mut new = Stepper::new(call(&service, request_of_term(2)));
    assert!(new.step().is_pending());
    assert_eq!(watch.calls(), 1, "the new request must wait");
    assert_eq!(gate.snapshot().waiting(), 1);
    assert_eq!(
        kind(call(&service, request_of_term(1)).await),
        Kind::StaleToken
    );
    watch.release();
    assert!(old.step().is_ready());
    assert!(new.was_woken());
    assert!(new.step().is_ready());
    assert_eq!((watch.calls(), watch.running_max()), (2, 1));
    assert_eq!(gate.snapshot().in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn unpolled_request_does_not_raise_floor() {
    let gate = FencingGate::in_memory(None);
    let (mut service, watch) = resource(ledger(&gate));
    watch.play([Act::hang()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    let unpolled = service.ready().await.unwrap().call(request_of_term(2));
    assert_eq!(gate.snapshot().high(), Some(token(1)));
    drop(unpolled);
    assert!(call(&service, request_of_term(1)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn beside_older_admits_new_term_at_once_and_rejects_old_one() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate).beside_older());
    watch.play([Act::hang(), Act::answer()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    let mut new = Stepper::new(call(&service, request_of_term(2)));
    assert!(new.step().is_ready());
    assert_eq!(
        kind(call(&service, request_of_term(1)).await),
        Kind::StaleToken
    );
    watch.release();
    assert!(old.step().is_ready(), "an admitted request continues");
}

#[tokio::test(start_paused = true)]
async fn waiting_request_becomes_stale_when_later_term_begins() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    watch.play([Act::hang()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    let mut second = Stepper::new(call(&service, request_of_term(2)));
    assert!(second.step().is_pending());
    let mut third = Stepper::new(call(&service, request_of_term(3)));
    assert!(third.step().is_pending());
    assert!(second.was_woken());
    let Poll::Ready(response) = second.step() else {
        panic!("the waiting request must be rejected");
    };
    let rejected = rejection(response);
    assert_eq!(
        (rejected.kind(), rejected.executed()),
        (Kind::StaleToken, Executed::No)
    );
    assert_eq!(watch.calls(), 1);
    watch.release();
    assert!(old.step().is_ready());
    assert!(third.step().is_ready());
}

#[tokio::test]
async fn requests_wait_until_their_term_is_recorded() {
    let (gate, orders) = Ordered::gate();
    let (service, watch) = resource(ledger(&gate));
    let calls: Vec<_> = (0..10)
        .map(|_| tokio::spawn(call(&service, request_of_term(4))))
        .collect();
    while gate.snapshot().waiting() < 10 {
        tokio::task::yield_now().await;
    }
    assert_eq!(watch.calls(), 0);
    orders.send(true).unwrap();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(watch.calls(), 10);
    let at_once = futures::FutureExt::now_or_never(call(&service, request_of_term(4)));
    assert!(at_once.unwrap().is_ok(), "the term is recorded");
}

#[tokio::test]
async fn failed_store_rejects_with_its_error_and_next_call_retries() {
    let (gate, orders) = Ordered::gate();
    let (service, watch) = resource(ledger(&gate));
    orders.send(false).unwrap();
    let rejected = rejection(call(&service, request_of_term(4)).await);
    assert_eq!(
        (rejected.kind(), rejected.executed(), rejected.layer()),
        (Kind::TermUnrecorded, Executed::No, "ledger")
    );
    let source = rejected.source().unwrap().downcast_ref::<StoreError>();
    assert_matches!(source, Some(StoreError::Failed));
    assert_eq!(watch.calls(), 0);
    orders.send(true).unwrap();
    assert!(call(&service, request_of_term(4)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn waiting_call_uses_instance_that_was_ready() {
    let gate = FencingGate::in_memory(None);
    let (mut service, watch) = resource(ledger(&gate));
    watch.play([Act::hang()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    let mut waiting = Stepper::new(service.ready().await.unwrap().call(request_of_term(2)));
    assert!(waiting.step().is_pending());
    // The clone that replaces the waiting instance has to be made ready again.
    watch.readiness(Readiness::Pending);
    let mut again = Stepper::new(service.ready());
    assert!(again.step().is_pending());
    drop(again);
    drop(old);
    assert!(
        waiting.step().is_ready(),
        "the waiting instance was made ready before"
    );
    assert_eq!(watch.violations(), [""; 0]);
}

/// A waiting call reaches the inner service later, possibly outside of the caller's context.
#[tokio::test(start_paused = true)]
async fn waiting_call_keeps_deadline_of_its_caller() {
    let gate = FencingGate::in_memory(None);
    let old = gate.try_enter(token(1)).unwrap();
    let seen = Arc::new(Mutex::new(None));
    let mut service = ServiceBuilder::new().layer(ledger(&gate)).service_fn({
        let seen = Arc::clone(&seen);
        move |request: Request<()>| {
            *seen.lock().unwrap() = Ambient.deadline(&request);
            let term = request.extensions().get::<Permit>().map(Permit::token);
            std::future::ready(Ok::<_, BoxError>(term))
        }
    });
    let deadline = Deadline::within(Duration::from_secs(1));
    let call = deadline.scope(async { Stepper::new(service.call(request_of_term(2))) });
    let mut call = call.await;
    assert!(call.step().is_pending());
    drop(old);
    assert_matches!(call.step(), Poll::Ready(Ok(Some(term))) if term == token(2));
    assert_eq!(*seen.lock().unwrap(), Some(deadline));
    assert_eq!(Deadline::current(), None);
}

#[tokio::test]
async fn durable_gate_rejects_same_tokens_after_restart() {
    let record = TokenRecord {
        token: token(6),
        owner: None,
    };
    let gate = FencingGate::durable(EphemeralTokenStore::seeded("ledger", record));
    let (service, _) = resource(FencingLayer::new("ledger", gate));
    assert_eq!(
        kind(call(&service, request_of_term(5)).await),
        Kind::StaleToken
    );
    assert!(call(&service, request_of_term(6)).await.is_ok());
}
