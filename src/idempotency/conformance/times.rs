//! Cases for leases, retentions and waits.

use std::time::Duration;

use crate::idempotency::{Claim, Claimed, Fenced, Store};

use super::report::cases;
use super::subject::{
    CaseResult, LEASE, RETENTION, Subject, acquired, failed_step, other_owner, other_request,
    result, taking_over,
};

cases![
    lease_starts_at_the_claim_and_at_each_renewal,
    finished_key_expires_when_its_retention_ends,
    finish_starts_its_own_retention,
    lapsed_claim_expires_when_its_retention_ends,
    renewals_keep_a_claim_beyond_its_retention,
    rejected_claims_do_not_prolong_the_retention,
    key_is_kept_while_its_lease_runs,
    zero_and_maximum_durations_are_accepted,
    wait_for_a_change_ends_in_time,
];

async fn lease_starts_at_the_claim_and_at_each_renewal<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.wait_units(LEASE - 2).await;
    subject.expect_in_flight(&taking_over(&claim)).await?;
    for _ in 0..3 {
        subject.expect_renew(&claim, Fenced::Applied).await?;
        subject.wait_units(LEASE - 2).await;
    }
    subject.expect_in_flight(&taking_over(&claim)).await?;
    subject.wait_units(3).await;
    let unknown = Claimed::OutcomeUnknown { attempt: 1 };
    subject.expect_claim(&other_owner(&claim), unknown).await
}

/// Before the end of its retention, the result is replayed. Afterwards, the request runs again.
async fn finished_key_expires_when_its_retention_ends<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.finished_claim().await?;
    subject.wait_units(RETENTION - 2).await;
    subject
        .expect_claim(&taking_over(&claim), Claimed::Done(result()))
        .await?;
    subject.wait_units(3).await;
    subject
        .expect_claim(&other_request(&claim), acquired(1))
        .await
}

async fn finish_starts_its_own_retention<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.wait_units(LEASE).await;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    subject.wait_units(RETENTION - 2).await;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;
    subject.wait_units(3).await;
    subject
        .expect_claim(&other_owner(&claim), acquired(1))
        .await?;

    // A retention that is shorter than that of the claim.
    let claim = subject.granted_claim().await?;
    let brief = Claim {
        retention: subject.units(2),
        ..claim
    };
    subject
        .expect_finish(&brief, result(), Fenced::Applied)
        .await?;
    subject.wait_units(3).await;
    subject
        .expect_claim(&other_owner(&claim), acquired(1))
        .await
}

async fn lapsed_claim_expires_when_its_retention_ends<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.wait_units(RETENTION - 2).await;
    subject
        .expect_claim(&other_request(&claim), Claimed::Mismatch)
        .await?;
    let unknown = Claimed::OutcomeUnknown { attempt: 1 };
    subject.expect_claim(&other_owner(&claim), unknown).await?;
    subject.wait_units(3).await;
    subject
        .expect_claim(&other_request(&claim), acquired(1))
        .await
}

/// An execution that runs longer than its retention keeps its key.
async fn renewals_keep_a_claim_beyond_its_retention<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.granted_claim().await?;
    for _ in 0..RETENTION {
        subject.wait_units(LEASE - 2).await;
        subject.expect_renew(&claim, Fenced::Applied).await?;
    }
    subject.expect_in_flight(&taking_over(&claim)).await?;
    // The last renewal starts a whole retention.
    subject.wait_units(RETENTION - 2).await;
    let unknown = Claimed::OutcomeUnknown { attempt: 1 };
    subject.expect_claim(&other_owner(&claim), unknown).await
}

async fn rejected_claims_do_not_prolong_the_retention<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let (pending, done) = (
        subject.granted_claim().await?,
        subject.finished_claim().await?,
    );
    for _ in 0..RETENTION / LEASE {
        for claim in [&pending, &done] {
            subject.claim(&other_owner(claim)).await?;
            subject.claim(&other_request(claim)).await?;
        }
        subject.wait_units(LEASE).await;
    }
    subject.wait_units(1).await;
    subject
        .expect_claim(&other_owner(&pending), acquired(1))
        .await?;
    subject.expect_claim(&other_owner(&done), acquired(1)).await
}

async fn key_is_kept_while_its_lease_runs<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = Claim {
        retention: subject.units(1),
        ..subject.new_claim()
    };
    subject.expect_claim(&claim, acquired(1)).await?;
    subject.wait_units(2).await;
    subject.expect_in_flight(&taking_over(&claim)).await?;
    subject.expect_renew(&claim, Fenced::Applied).await?;
    subject.wait_units(2).await;
    subject.expect_in_flight(&other_owner(&claim)).await
}

async fn zero_and_maximum_durations_are_accepted<S: Store>(subject: &Subject<S>) -> CaseResult {
    let endless = Claim {
        lease: Duration::MAX,
        retention: Duration::MAX,
        ..subject.new_claim()
    };
    subject.expect_claim(&endless, acquired(1)).await?;
    subject.expect_renew(&endless, Fenced::Applied).await?;
    subject.wait_units(1).await;
    let response = subject.claim(&taking_over(&endless)).await?;
    if !matches!(response, Claimed::InFlight { .. }) {
        return Err(failed_step("claim", "InFlight", format!("{response:?}")));
    }
    subject
        .expect_finish(&endless, result(), Fenced::Applied)
        .await?;
    subject.wait_units(1).await;
    subject
        .expect_claim(&other_owner(&endless), Claimed::Done(result()))
        .await?;
    subject.expect_purge(&endless, true).await?;

    // A lease that ends at once.
    let claim = Claim {
        lease: Duration::ZERO,
        ..subject.new_claim()
    };
    subject.expect_claim(&claim, acquired(1)).await?;
    let unknown = Claimed::OutcomeUnknown { attempt: 1 };
    subject.expect_claim(&other_owner(&claim), unknown).await?;
    subject
        .expect_claim(&taking_over(&claim), acquired(2))
        .await
}

async fn wait_for_a_change_ends_in_time<S: Store>(subject: &Subject<S>) -> CaseResult {
    let keys = [
        subject.new_claim(),
        subject.granted_claim().await?,
        subject.finished_claim().await?,
        subject.lease_expired().await?,
    ];
    for claim in keys {
        let wait = subject.store().changed(&claim.key, subject.units(2));
        let late = subject.units(6);
        if tokio::time::timeout(late, wait).await.is_err() {
            let expected = "an end after 2 units";
            return Err(failed_step("changed", expected, "none after 6"));
        }
    }
    Ok(())
}
