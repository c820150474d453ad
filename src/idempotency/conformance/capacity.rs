//! Cases for stores with a limited number of keys.

use std::time::Duration;

use crate::idempotency::{Claim, Claimed, Fenced, Store};

use super::Report;
use super::subject::{
    CaseResult, RETENTION, Subject, acquired, failed_step, other_owner, other_request, result,
};

/// Runs the cases for an empty store whose capacity (room) is exactly `keys` keys.
///
/// # Errors
/// If a case failed.
pub async fn check_room<S: Store>(store: S, keys: usize, unit: Duration) -> Result<(), Report> {
    let subject = Subject::new(store, unit);
    let mut report = Report::empty();
    let result = claimed_key_is_never_dropped_for_room(&subject, keys).await;
    report.record("claimed_key_is_never_dropped_for_room", result);
    subject.wait_units(RETENTION + 1).await;
    let result = finished_key_is_never_dropped_for_room(&subject, keys).await;
    report.record("finished_key_is_never_dropped_for_room", result);
    report.into_result()
}

/// The store is full of claimed keys.
async fn claimed_key_is_never_dropped_for_room<S: Store>(
    subject: &Subject<S>,
    keys: usize,
) -> CaseResult {
    let claims = claim_new_keys(subject, keys).await?;
    for _ in 0..3 {
        subject
            .expect_claim(&subject.new_claim(), Claimed::Full)
            .await?;
    }
    let missing = subject.new_claim();
    subject
        .expect_finish(&missing, result(), Fenced::Gone)
        .await?;
    for claim in &claims {
        subject.expect_in_flight(&other_owner(claim)).await?;
        subject.expect_claim(claim, acquired(1)).await?;
    }
    // A release frees capacity for exactly one other key.
    let Some((first, others)) = claims.split_first() else {
        return Ok(());
    };
    subject.expect_release(first, Fenced::Applied).await?;
    let next = subject.new_claim();
    subject.expect_claim(&next, acquired(1)).await?;
    subject
        .expect_claim(&subject.new_claim(), Claimed::Full)
        .await?;
    for claim in others.iter().chain([&next]) {
        subject
            .expect_finish(claim, result(), Fenced::Applied)
            .await?;
    }
    Ok(())
}

/// The store is full of finished keys.
async fn finished_key_is_never_dropped_for_room<S: Store>(
    subject: &Subject<S>,
    keys: usize,
) -> CaseResult {
    let claims = claim_new_keys(subject, keys).await?;
    for claim in &claims {
        subject
            .expect_finish(claim, result(), Fenced::Applied)
            .await?;
    }
    subject
        .expect_claim(&subject.new_claim(), Claimed::Full)
        .await?;
    for claim in &claims {
        subject
            .expect_claim(&other_request(claim), Claimed::Mismatch)
            .await?;
        let response = subject.claim(&other_owner(claim)).await?;
        if !matches!(response, Claimed::Done(_)) {
            return Err(failed_step("claim", "Done", format!("{response:?}")));
        }
    }
    subject.wait_units(RETENTION + 1).await;
    claim_new_keys(subject, keys).await?;
    Ok(())
}

async fn claim_new_keys<S: Store>(subject: &Subject<S>, keys: usize) -> CaseResult<Vec<Claim>> {
    let mut claims = Vec::new();
    for _ in 0..keys {
        claims.push(subject.granted_claim().await?);
    }
    Ok(claims)
}
