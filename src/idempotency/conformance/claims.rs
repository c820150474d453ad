//! Cases for claims and fingerprints.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;

use crate::idempotency::{Claim, Claimed, Fenced, Store, StoreKey, Stored, Tombstone};

use super::report::cases;
use super::subject::{
    CaseResult, LEASE, Subject, acquired, other_owner, other_request, random, record, result,
    taking_over,
};

cases![
    first_claim_is_granted_and_others_find_it_in_flight,
    repeated_claim_is_granted_with_the_same_attempt,
    dropped_claim_can_be_repeated,
    other_fingerprint_is_a_mismatch_while_claimed,
    other_fingerprint_is_a_mismatch_after_a_lapse,
    other_fingerprint_is_a_mismatch_when_finished,
    keys_that_differ_in_one_bit_are_distinct,
    stored_result_equals_finished_result,
];

async fn first_claim_is_granted_and_others_find_it_in_flight<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.expect_in_flight(&other_owner(&claim)).await?;
    // A running lease cannot be taken over.
    subject.expect_in_flight(&taking_over(&claim)).await
}

/// The response to the claim was lost, so the owner claims again.
async fn repeated_claim_is_granted_with_the_same_attempt<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.granted_claim().await?;
    subject.expect_claim(&claim, acquired(1)).await?;
    // The lease restarts each time.
    subject.wait_units(LEASE - 1).await;
    subject.expect_claim(&claim, acquired(1)).await?;
    subject.wait_units(LEASE - 1).await;
    subject.expect_in_flight(&other_owner(&claim)).await?;
    // The owner can also claim again after its lease has expired, if no other owner took over.
    subject.wait_units(LEASE).await;
    subject.expect_claim(&claim, acquired(1)).await?;
    subject.expect_in_flight(&other_owner(&claim)).await?;

    let claim = subject.lease_expired().await?;
    let second = taking_over(&claim);
    subject.expect_claim(&second, acquired(2)).await?;
    subject.expect_claim(&second, acquired(2)).await
}

async fn dropped_claim_can_be_repeated<S: Store>(subject: &Subject<S>) -> CaseResult {
    for polls in 0..3 {
        let claim = subject.new_claim();
        {
            let mut claim_future = pin!(subject.store().claim(&claim));
            for _ in 0..polls {
                let is_ready =
                    poll_fn(|cx| Poll::Ready(claim_future.as_mut().poll(cx).is_ready())).await;
                if is_ready {
                    break;
                }
            }
        }
        subject.expect_claim(&claim, acquired(1)).await?;
        subject.expect_claim(&claim, acquired(1)).await?;
        subject
            .expect_finish(&claim, result(), Fenced::Applied)
            .await?;
    }
    Ok(())
}

/// A key arrives again with another request.
async fn other_fingerprint_is_a_mismatch_while_claimed<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.granted_claim().await?;
    expect_mismatches(subject, &claim).await?;
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await
}

async fn other_fingerprint_is_a_mismatch_after_a_lapse<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.lease_expired().await?;
    expect_mismatches(subject, &claim).await?;
    let second = taking_over(&claim);
    subject.expect_claim(&second, acquired(2)).await?;
    expect_mismatches(subject, &claim).await
}

async fn other_fingerprint_is_a_mismatch_when_finished<S: Store>(
    subject: &Subject<S>,
) -> CaseResult {
    let claim = subject.finished_claim().await?;
    expect_mismatches(subject, &claim).await?;
    subject
        .expect_claim(&other_owner(&claim), Claimed::Done(result()))
        .await?;

    let claim = subject.granted_claim().await?;
    let tombstone = Stored::Tombstone(Tombstone::Streaming);
    subject
        .expect_finish(&claim, tombstone, Fenced::Applied)
        .await?;
    expect_mismatches(subject, &claim).await?;

    // A key that was forgotten and finished later keeps the fingerprint of the finish.
    let claim = subject.new_claim();
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await?;
    expect_mismatches(subject, &claim).await
}

async fn expect_mismatches<S: Store>(subject: &Subject<S>, claim: &Claim) -> CaseResult {
    let other = other_request(claim);
    subject.expect_claim(&other, Claimed::Mismatch).await?;
    let fingerprint = other.fingerprint;
    let taking_over = Claim {
        fingerprint,
        ..taking_over(claim)
    };
    subject
        .expect_claim(&taking_over, Claimed::Mismatch)
        .await?;
    // The owner of the key is rejected as well.
    let mine = Claim {
        fingerprint,
        ..*claim
    };
    subject.expect_claim(&mine, Claimed::Mismatch).await
}

async fn keys_that_differ_in_one_bit_are_distinct<S: Store>(subject: &Subject<S>) -> CaseResult {
    let bytes = random();
    let claim = Claim {
        key: StoreKey::from_bytes(bytes),
        ..subject.new_claim()
    };
    subject.expect_claim(&claim, acquired(1)).await?;
    for at in [0, 7, 8, 15, 16, 23, 24, 31] {
        for bit in [1, 0x80] {
            let mut bytes = bytes;
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= bit;
            }
            let near = Claim {
                key: StoreKey::from_bytes(bytes),
                ..other_request(&claim)
            };
            subject.expect_claim(&near, acquired(1)).await?;
            subject
                .expect_finish(&near, record("near"), Fenced::Applied)
                .await?;
        }
    }
    // The operations above can take longer than the lease, but its owner may still finish.
    subject
        .expect_finish(&claim, result(), Fenced::Applied)
        .await
}

async fn stored_result_equals_finished_result<S: Store>(subject: &Subject<S>) -> CaseResult {
    let all: Vec<u8> = (0..=u8::MAX).collect();
    let reasons = [
        Tombstone::TooLarge,
        Tombstone::Streaming,
        Tombstone::Demoted,
        Tombstone::Unrecordable,
        Tombstone::ByHandler,
    ];
    let records = [Vec::new(), vec![0], all.clone(), all.repeat(256)].map(Bytes::from);
    let records = records.map(Stored::Record).into_iter();
    for stored in records.chain(reasons.map(Stored::Tombstone)) {
        let claim = subject.granted_claim().await?;
        subject
            .expect_finish(&claim, stored.clone(), Fenced::Applied)
            .await?;
        for claim in [other_owner(&claim), taking_over(&claim), claim] {
            subject
                .expect_claim(&claim, Claimed::Done(stored.clone()))
                .await?;
        }
    }
    Ok(())
}
