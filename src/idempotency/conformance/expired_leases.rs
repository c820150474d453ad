//! Cases for leases that expire before their executions end.

use crate::idempotency::{Claim, Claimed, Fenced, Store};

use super::report::cases;
use super::subject::{
    CaseResult, LEASE, Subject, acquired, failed_step, other_owner, other_request, record, result,
    taking_over,
};

cases![
    lapsed_claim_follows_on_lapse_of_the_new_claim,
    attempt_rises_with_each_takeover,
    superseded_owner_changes_nothing,
    late_finish_applies_without_a_takeover,
    late_release_applies_without_a_takeover,
    late_renewal_applies_without_a_takeover,
    release_after_a_takeover_leaves_the_outcome_unknown,
];

const UNKNOWN: Claimed = Claimed::OutcomeUnknown { attempt: 1 };

/// The process died after its claim.
async fn lapsed_claim_follows_on_lapse_of_the_new_claim<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.lease_expired().await?;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await?;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await?;
    let second = taking_over(&claim);
    subject.expect_claim(&second, acquired(2)).await?;
    subject.expect_in_flight(&other_owner(&claim)).await?;

    // The `OnLeaseExpired` of the earlier claim does not matter.
    let claim = taking_over(&subject.new_claim());
    subject.expect_claim(&claim, acquired(1)).await?;
    subject.wait_units(LEASE + 1).await;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await
}

async fn attempt_rises_with_each_takeover<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    for attempt in 2..5 {
        let next = taking_over(&claim);
        subject.expect_claim(&next, acquired(attempt)).await?;
        subject.expect_claim(&next, acquired(attempt)).await?;
        subject.wait_units(LEASE + 1).await;
        let unknown = Claimed::OutcomeUnknown { attempt };
        subject.expect_claim(&other_owner(&claim), unknown).await?;
    }
    Ok(())
}

/// The lease expires while its owner runs, and another owner takes over.
async fn superseded_owner_changes_nothing<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    let second = taking_over(&claim);
    subject.expect_claim(&second, acquired(2)).await?;
    subject.expect_renew(&claim, Fenced::Superseded).await?;
    subject.expect_release(&claim, Fenced::Superseded).await?;
    subject
        .expect_finish(&claim, record("late"), Fenced::Superseded)
        .await?;
    subject.expect_in_flight(&other_owner(&claim)).await?;
    subject
        .expect_finish(&second, result(), Fenced::Applied)
        .await?;
    subject
        .expect_finish(&claim, record("late"), Fenced::Superseded)
        .await?;
    subject.expect_release(&claim, Fenced::Superseded).await?;
    subject.expect_renew(&claim, Fenced::Superseded).await?;
    subject
        .expect_claim(&claim, Claimed::Done(result()))
        .await?;

    // The first owner is also rejected after the second lease has expired, because the second owner
    // may still be running.
    let claim = subject.lease_expired().await?;
    subject
        .expect_claim(&taking_over(&claim), acquired(2))
        .await?;
    subject.wait_units(LEASE + 1).await;
    subject
        .expect_finish(&claim, record("late"), Fenced::Superseded)
        .await?;
    subject.expect_release(&claim, Fenced::Superseded).await?;
    let unknown = Claimed::OutcomeUnknown { attempt: 2 };
    subject.expect_claim(&other_owner(&claim), unknown).await
}

/// The lease expires, no other owner takes over, and the owner finishes.
async fn late_finish_applies_without_a_takeover<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;

    // A late finish also applies if `OutcomeUnknown` was returned to another claim.
    let claim = subject.lease_expired().await?;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject
        .expect_claim(&taking_over(&claim), Claimed::Done(result()))
        .await
}

async fn late_release_applies_without_a_takeover<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await?;
    subject.expect_release(&claim, Fenced::Applied).await?;
    subject
        .expect_claim(&other_request(&claim), acquired(1))
        .await
}

async fn late_renewal_applies_without_a_takeover<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    subject.expect_claim(&other_owner(&claim), UNKNOWN).await?;
    subject.expect_renew(&claim, Fenced::Applied).await?;
    subject.expect_in_flight(&taking_over(&claim)).await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await
}

async fn release_after_a_takeover_leaves_the_outcome_unknown<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = released_after_takeover(subject).await?;
    subject
        .expect_claim(&other_request(&claim), Claimed::Mismatch)
        .await?;
    let response = subject.claim(&other_owner(&claim)).await?;
    let Claimed::OutcomeUnknown { .. } = response else {
        return Err(failed_step(
            "claim",
            "OutcomeUnknown",
            format!("{response:?}"),
        ));
    };
    // The first owner has lost the key, and the key has no owner.
    subject.expect_renew(&claim, Fenced::Gone).await?;
    subject
        .expect_claim(&taking_over(&claim), acquired(3))
        .await?;

    let claim = released_after_takeover(subject).await?;
    subject
        .expect_finish(&claim, record("first"), Fenced::Applied)
        .await?;
    let done = Claimed::Done(record("first"));
    subject.expect_claim(&taking_over(&claim), done).await
}

/// Returns the claim of a first execution, whose key was taken over and then released.
async fn released_after_takeover<S: Store>(subject: &Subject<S>) -> CaseResult<Claim> {
    let claim = subject.lease_expired().await?;
    let second = taking_over(&claim);
    subject.expect_claim(&second, acquired(2)).await?;
    subject.expect_release(&second, Fenced::Applied).await?;
    Ok(claim)
}
