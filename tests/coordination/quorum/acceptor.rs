//! An acceptor responds only after its store has the record, and never again after the store
//! failed.

use std::assert_matches;
use std::task::Poll;
use std::time::Duration;

use futures::executor;
use mainstay::coordination::protocol::Reply;
use mainstay::coordination::{
    AcceptorError, AcceptorId, AcceptorService, LeaseResponse, TokenStore, TokioClock,
};
use mainstay::test_util::Stepper;
use tower::ServiceExt;

use super::fixtures::*;
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn request_for_other_resource_is_rejected() {
    let acceptor = acceptor(1);
    let mut request = accept(ballot(1, 7), 1);
    for other in ["", "ledge", "ledger2", "Ledger"] {
        request.resource = other.into();
        let error = acceptor.clone().oneshot(request.clone()).await.unwrap_err();
        assert_matches!(&error, AcceptorError::Resource { serves } if &**serves == RESOURCE, "{error}");
    }
    let mut other = wait(TTL);
    other.resource = "other".into();
    assert!(acceptor.clone().oneshot(other).await.is_err());
    granted(&acceptor, 8, 1).await;
}

#[tokio::test(start_paused = true)]
async fn new_acceptor_is_silent_during_quarantine() {
    let start = TokioClock::new();
    let acceptor = AcceptorService::new(RESOURCE, AcceptorId(1), timing(), store(), start);
    let ask = || acceptor.clone().oneshot(prepare(ballot(1, 7)));
    assert_eq!(ask().await.unwrap(), LeaseResponse::Silence);
    let waited = acceptor.clone().oneshot(wait(TTL)).await.unwrap();
    assert_eq!(
        waited,
        LeaseResponse::Silence,
        "an acceptor in quarantine does not know the leases"
    );
    let nanosecond = Duration::from_nanos(1);
    tokio::time::advance(timing().quarantine().saturating_sub(nanosecond)).await;
    assert_eq!(ask().await.unwrap(), LeaseResponse::Silence);
    tokio::time::advance(nanosecond).await;
    let response = ask().await.unwrap();
    assert_matches!(response, LeaseResponse::Reply(Reply::Promise(_)));
}

#[tokio::test(start_paused = true)]
async fn stored_token_is_not_granted_again_after_restart() {
    let disk = FaultyStore::new(Disk::Keeps);
    granted(&acceptor_with(1, disk.clone()), 7, 5).await;
    let next = acceptor_with(1, disk);
    let response = next.oneshot(accept(ballot(9, 8), 5)).await.unwrap();
    let LeaseResponse::Reply(Reply::Nack(nack)) = response else {
        panic!("the token was granted again: {response:?}");
    };
    assert_eq!(nack.high, Some(token(5)));
}

#[tokio::test(start_paused = true)]
async fn response_without_write_is_ready_at_first_poll() {
    let acceptor = acceptor(1);
    let held = granted(&acceptor, 7, 1).await;
    let again = accept(held, 1);
    for request in [prepare(held), again, accept(ballot(9, 8), 9), release(held)] {
        let response = Stepper::new(acceptor.clone().oneshot(request)).step();
        assert!(response.is_ready());
    }
}

#[tokio::test(start_paused = true)]
async fn grant_and_later_requests_wait_for_the_write() {
    let disk = FaultyStore::new(Disk::Blocks);
    let acceptor = acceptor_with(1, disk.clone());
    let mut granting = Stepper::new(acceptor.clone().oneshot(accept(ballot(1, 7), 1)));
    assert!(granting.step().is_pending());
    disk.wait_for_write();
    let mut asking = Stepper::new(acceptor.clone().oneshot(prepare(ballot(2, 8))));
    assert!(asking.step().is_pending() && granting.step().is_pending());
    assert_eq!(disk.load(), None);
    disk.set(Disk::Keeps);
    assert!(is_accepted(granting.finish().await.unwrap()));
    let LeaseResponse::Reply(Reply::Promise(promise)) = asking.finish().await.unwrap() else {
        panic!("no promise");
    };
    assert_eq!(promise.high, Some(token(1)));
    assert_eq!(promise.live.unwrap().ballot, ballot(1, 7));
}

#[tokio::test(start_paused = true)]
async fn started_write_completes_after_its_caller_has_gone() {
    let disk = FaultyStore::new(Disk::Blocks);
    let acceptor = acceptor_with(1, disk.clone());
    drop(acceptor.clone().oneshot(accept(ballot(1, 7), 1)));
    let mut granting = Stepper::new(acceptor.clone().oneshot(accept(ballot(2, 7), 2)));
    assert!(granting.step().is_pending());
    disk.wait_for_write();
    drop(granting);
    let mut queued = Stepper::new(acceptor.clone().oneshot(accept(ballot(3, 7), 3)));
    assert!(queued.step().is_pending());
    drop(queued);
    disk.set(Disk::Keeps);
    let response = acceptor.oneshot(prepare(ballot(4, 8))).await.unwrap();
    let LeaseResponse::Reply(Reply::Promise(promise)) = response else {
        panic!("{response:?}");
    };
    assert_eq!(
        promise.live.unwrap().ballot,
        ballot(2, 7),
        "a started write completes"
    );
    assert_eq!(disk.load().unwrap().token, token(2));
}

#[tokio::test(start_paused = true)]
async fn acceptor_stays_failed_after_store_failure_or_panic() {
    for (disk, has_cause) in [(Disk::Fails, true), (Disk::Panics, false)] {
        let disk = FaultyStore::new(disk);
        let acceptor = acceptor_with(1, disk.clone());
        let failed = |error: AcceptorError| {
            assert_matches!(&error, AcceptorError::Failed { source } if source.is_some() == has_cause);
            assert_eq!(std::error::Error::source(&error).is_some(), has_cause);
        };
        failed(
            acceptor
                .clone()
                .oneshot(accept(ballot(1, 7), 1))
                .await
                .unwrap_err(),
        );
        disk.set(Disk::Keeps);
        for request in [
            prepare(ballot(2, 8)),
            accept(ballot(1, 7), 1),
            release(ballot(1, 7)),
            wait(TTL),
        ] {
            failed(acceptor.clone().oneshot(request).await.unwrap_err());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn store_failure_ends_waiting_requests() {
    let disk = FaultyStore::new(Disk::Keeps);
    let acceptor = acceptor_with(1, disk.clone());
    let held = granted(&acceptor, 7, 1).await;
    let mut waiting = Stepper::new(acceptor.clone().oneshot(wait(TTL)));
    assert!(waiting.step().is_pending());
    disk.set(Disk::Fails);
    // The owner's next term.
    let next = accept(ballot(held.counter + 1, 7), 2);
    assert!(acceptor.clone().oneshot(next).await.is_err());
    assert_matches!(waiting.step(), Poll::Ready(Err(_)));
}

#[test]
fn write_that_the_runtime_never_ran_changes_nothing() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let handle = runtime.handle().clone();
    runtime.shutdown_background();
    let disk = FaultyStore::new(Disk::Keeps);
    let acceptor = acceptor_with(1, disk.clone());
    let entered = handle.enter();
    let response = executor::block_on(acceptor.clone().oneshot(accept(ballot(1, 7), 1)));
    assert_matches!(response, Err(AcceptorError::Stopped));
    drop(entered);
    assert_eq!(disk.load(), None);
    let response = executor::block_on(acceptor.oneshot(accept(ballot(2, 8), 1)));
    assert!(is_accepted(response.unwrap()));
}

#[test]
fn acceptor_writes_on_current_thread_without_runtime() {
    let acceptor = acceptor(1);
    let response = executor::block_on(acceptor.oneshot(accept(ballot(1, 7), 1)));
    assert!(is_accepted(response.unwrap()));
}
