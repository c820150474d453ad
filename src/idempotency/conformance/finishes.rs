//! Cases for finishes, releases and purges.

use crate::idempotency::{Claimed, Fenced, Store};

use super::report::cases;
use super::subject::{
    CaseResult, RETENTION, Subject, acquired, expect_eq, failed_step, other_owner, other_request,
    record, result, taking_over,
};

cases![
    finished_result_is_returned_to_every_claim,
    repeated_finish_keeps_the_first_result,
    finish_of_an_unknown_key_is_stored,
    other_owner_changes_nothing,
    operations_on_an_unknown_key_return_gone,
    release_frees_the_key_at_once,
    finished_key_cannot_be_released,
    purge_removes_a_key_in_any_state,
];

async fn finished_result_is_returned_to_every_claim<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.finished_claim().await?;
    for claim in [other_owner(&claim), taking_over(&claim), claim] {
        subject
            .expect_claim(&claim, Claimed::Done(result()))
            .await?;
    }
    Ok(())
}

/// The response to the finish was lost, so the owner finishes again.
async fn repeated_finish_keeps_the_first_result<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.finished_claim().await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    // The store keeps the first record only.
    subject
        .expect_finish(&claim, record("second"), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await
}

/// The store lost the key while the request ran.
async fn finish_of_an_unknown_key_is_stored<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.new_claim();
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;
    subject
        .expect_claim(&other_request(&claim), Claimed::Mismatch)
        .await?;
    subject
        .expect_finish(&claim, record("again"), Fenced::Applied)
        .await?;
    subject
        .expect_finish(&other_owner(&claim), record("other"), Fenced::Superseded)
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;

    let claim = subject.granted_claim().await?;
    subject.expect_purge(&claim, true).await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&taking_over(&claim), Claimed::Done(result()))
        .await?;

    let claim = subject.granted_claim().await?;
    subject.wait_units(RETENTION + 1).await;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await
}

async fn other_owner_changes_nothing<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.granted_claim().await?;
    for other in [other_owner(&claim), other_request(&claim)] {
        subject
            .expect_finish(&other, record("other"), Fenced::Superseded)
            .await?;
        subject.expect_release(&other, Fenced::Superseded).await?;
        subject.expect_renew(&other, Fenced::Superseded).await?;
    }
    subject.expect_in_flight(&other_owner(&claim)).await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    for other in [other_owner(&claim), other_request(&claim)] {
        subject
            .expect_finish(&other, record("other"), Fenced::Superseded)
            .await?;
        subject.expect_release(&other, Fenced::Superseded).await?;
        subject.expect_renew(&other, Fenced::Superseded).await?;
    }
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await
}

async fn operations_on_an_unknown_key_return_gone<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.new_claim();
    subject.expect_renew(&claim, Fenced::Gone).await?;
    subject.expect_release(&claim, Fenced::Gone).await?;
    subject.expect_purge(&claim, false).await?;
    // None of these operations creates the key.
    subject
        .expect_claim(&other_request(&claim), acquired(1))
        .await?;

    let claim = subject.granted_claim().await?;
    subject.wait_units(RETENTION + 1).await;
    subject.expect_renew(&claim, Fenced::Gone).await?;
    subject.expect_release(&claim, Fenced::Gone).await
}

async fn release_frees_the_key_at_once<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.expect_release(&claim, Fenced::Applied).await?;
    let again = subject.release(&claim).await?;
    if again == Fenced::Superseded {
        let expected = "Applied or Gone";
        return Err(failed_step("release again", expected, format!("{again:?}")));
    }
    // Another request may use the key too, because nothing ran.
    let next = other_request(&claim);
    subject.expect_claim(&next, acquired(1)).await?;
    subject.expect_release(&claim, Fenced::Superseded).await?;
    subject.expect_in_flight(&other_owner(&next)).await
}

async fn finished_key_cannot_be_released<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.finished_claim().await?;
    subject.expect_release(&claim, Fenced::Superseded).await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;
    // A renewal after the finish succeeds and changes nothing.
    subject.expect_renew(&claim, Fenced::Applied).await?;
    subject
        .expect_claim(&claim, Claimed::Done(result()))
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await
}

/// An operator has found out how an execution ended.
async fn purge_removes_a_key_in_any_state<S: Store>(subject: &Subject<S>) -> CaseResult {
    let expired = subject.lease_expired().await?;
    let unknown = subject.claim(&other_owner(&expired)).await?;
    expect_eq("claim", &Claimed::OutcomeUnknown { attempt: 1 }, &unknown)?;
    let pending = subject.granted_claim().await?;
    let done = subject.finished_claim().await?;
    for claim in [expired, pending, done] {
        subject.expect_purge(&claim, true).await?;
        subject.expect_purge(&claim, false).await?;
        subject
            .expect_claim(&other_request(&claim), acquired(1))
            .await?;
    }
    Ok(())
}
