//! Cases for concurrent operations.

use tokio::task::JoinSet;

use crate::idempotency::{Claim, Claimed, Fenced, Store};
use crate::test_util::Step;

use super::report::cases;
use super::subject::{
    CaseResult, LEASE, Subject, expect_eq, failed_step, other_owner, record, taking_over,
};

cases![
    one_of_many_concurrent_claims_is_granted,
    one_of_many_concurrent_takeovers_is_granted,
    either_a_late_finish_or_one_takeover_succeeds,
    concurrent_repeats_of_one_claim_are_all_granted,
    one_of_many_concurrent_finishes_is_kept,
];

const CONCURRENCY: usize = 32;
/// How often a case is repeated, to find races that rarely occur.
const ROUNDS: usize = 8;

async fn one_of_many_concurrent_claims_is_granted<S: Store>(subject: &Subject<S>) -> CaseResult {
    for _ in 0..ROUNDS {
        let claim = subject.new_claim();
        let claims = (0..CONCURRENCY).map(|_| taking_over(&claim));
        let responses = claim_concurrently(subject, claims).await?;
        let granted = attempts(&responses);
        expect_eq("number of granted claims", &vec![1], &granted)?;
        let in_flight = |response: &&Claimed| matches!(response, Claimed::InFlight { .. });
        let others = responses.iter().filter(in_flight).count();
        expect_eq(
            "number of claims that find the key in flight",
            &(CONCURRENCY - 1),
            &others,
        )?;
    }
    Ok(())
}

async fn one_of_many_concurrent_takeovers_is_granted<S: Store>(subject: &Subject<S>) -> CaseResult {
    let claim = subject.lease_expired().await?;
    for attempt in 2..4 {
        let claims = (0..CONCURRENCY).map(|_| taking_over(&claim));
        let responses = claim_concurrently(subject, claims).await?;
        expect_eq(
            "attempt of the granted takeover",
            &vec![attempt],
            &attempts(&responses),
        )?;
        subject.wait_units(LEASE + 1).await;
    }
    Ok(())
}

async fn either_a_late_finish_or_one_takeover_succeeds<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let mut expired = Vec::new();
    for _ in 0..ROUNDS {
        expired.push(subject.granted_claim().await?);
    }
    subject.wait_units(LEASE + 1).await;
    for claim in expired {
        let mut claims = JoinSet::new();
        for _ in 0..CONCURRENCY / 4 {
            let (subject, next) = (subject.clone(), taking_over(&claim));
            claims.spawn(async move { subject.claim(&next).await });
        }
        let late = subject.clone();
        let finish = tokio::spawn(async move { late.finish(&claim, record("late")).await });
        let responses = join_all(claims).await?;
        let finished = finish.await.map_err(|_| panicked())??;
        let expected = match finished {
            Fenced::Applied => Vec::new(),
            Fenced::Superseded | Fenced::Gone => vec![2],
        };
        let what =
            format!("attempts of granted takeovers after a late finish returned {finished:?}");
        expect_eq(&what, &expected, &attempts(&responses))?;
    }
    Ok(())
}

async fn concurrent_repeats_of_one_claim_are_all_granted<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.new_claim();
    let responses = claim_concurrently(subject, (0..CONCURRENCY).map(|_| claim)).await?;
    expect_eq(
        "attempts of all repeated claims",
        &vec![1; CONCURRENCY],
        &attempts(&responses),
    )?;
    subject.expect_in_flight(&other_owner(&claim)).await
}

async fn one_of_many_concurrent_finishes_is_kept<S: Store>(subject: &Subject<S>) -> CaseResult {
    for _ in 0..ROUNDS {
        let claim = subject.new_claim();
        let mut finishes = JoinSet::new();
        for _ in 0..CONCURRENCY / 4 {
            let (subject, next) = (subject.clone(), other_owner(&claim));
            finishes.spawn(async move { subject.finish(&next, record("its own")).await });
        }
        let mut applied = 0_usize;
        for response in join_all(finishes).await? {
            applied = applied.saturating_add(usize::from(response == Fenced::Applied));
        }
        expect_eq("number of applied finishes", &1, &applied)?;
    }
    Ok(())
}

async fn claim_concurrently<S: Store>(
    subject: &Subject<S>,
    claims: impl Iterator<Item = Claim>,
) -> CaseResult<Vec<Claimed>> {
    let mut tasks = JoinSet::new();
    for claim in claims {
        let subject = subject.clone();
        tasks.spawn(async move { subject.claim(&claim).await });
    }
    join_all(tasks).await
}

async fn join_all<T: 'static>(mut tasks: JoinSet<CaseResult<T>>) -> CaseResult<Vec<T>> {
    let mut responses = Vec::new();
    while let Some(response) = tasks.join_next().await {
        responses.push(response.map_err(|_| panicked())??);
    }
    Ok(responses)
}

fn panicked() -> Step {
    failed_step("concurrent operations", "responses", "a panic")
}

/// Returns the attempt numbers of the granted claims.
fn attempts(responses: &[Claimed]) -> Vec<u64> {
    let acquired = responses.iter().filter_map(|response| match response {
        Claimed::Acquired { attempt } => Some(*attempt),
        _ => None,
    });
    acquired.collect()
}
