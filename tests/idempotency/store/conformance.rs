//! Tests that correct stores pass all conformance cases, and that a store with a fault fails the
//! case for that fault.

use std::error::Error;
use std::time::Duration;

use mainstay::idempotency::conformance::{Report, check, check_room};
use mainstay::idempotency::{MemoryStore, MemoryStoreConfig};
use test_support::SECOND;

use super::fault::Fault;
use super::fixtures::{KEY, memory};
use super::reference_store::ReferenceStore;
use crate::map_store::MapStore;

#[tokio::test(start_paused = true)]
async fn memory_store_passes_all_cases() -> Result<(), Box<dyn Error>> {
    check(MemoryStore::new(MemoryStoreConfig::default())?, SECOND).await?;
    // With a single shard, and a unit that would be too short for a real clock.
    check(memory(1000, 64 << 20), Duration::from_millis(10)).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn memory_store_passes_the_capacity_cases() -> Result<(), Box<dyn Error>> {
    for keys in [1, 2, 7, 100] {
        check_room(memory(keys, 64 << 20), keys, SECOND).await?;
        // Limited by bytes, with no capacity for records.
        check_room(memory(1000, keys * KEY + KEY - 1), keys, SECOND).await?;
    }
    check_room(memory(20_000, 64 << 20), 20_000, SECOND).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn map_store_passes_the_conformance_cases() {
    let report = check(MapStore::default().node(), SECOND).await;
    report.unwrap_or_else(|report| panic!("{report}"));
}

#[tokio::test(start_paused = true)]
async fn reference_store_passes_all_cases() -> Result<(), Box<dyn Error>> {
    check(ReferenceStore::default(), SECOND).await?;
    check_room(ReferenceStore::with_rows_max(5, None), 5, SECOND).await?;
    Ok(())
}

async fn fails(fault: Fault) -> Report {
    match fault {
        Fault::EvictsClaimed | Fault::EvictsDone => {
            check_room(ReferenceStore::with_rows_max(5, Some(fault)), 5, SECOND).await
        }
        _ => check(ReferenceStore::with_fault(fault), SECOND).await,
    }
    .expect_err(&format!("{fault:?} passes"))
}

#[tokio::test(start_paused = true)]
async fn each_fault_fails_the_case_for_it() {
    for (fault, case) in FAULTS {
        let report = fails(*fault).await;
        let mut failures = report.failures().iter();
        let is_caught = failures.any(|failure| failure.case() == *case);
        assert!(
            is_caught,
            "{fault:?} is not caught by {case}, but:\n{report}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn report_contains_expected_and_actual_response() {
    let report = fails(Fault::TakeoverKeepsAttempt).await;
    let failure = report.failures().first().expect("at least one");
    assert_eq!(failure.step(), "claim, TakeOver");
    assert_eq!(failure.expected(), "Acquired { attempt: 2 }");
    assert_eq!(failure.found(), "Acquired { attempt: 1 }");
    let text = report.to_string();
    assert!(text.contains(" cases failed\n"), "{text}");
    assert!(text.contains(&failure.to_string()), "{text}");
}

const FAULTS: &[(Fault, &str)] = &[
    (
        Fault::IgnoresFingerprint,
        "other_fingerprint_is_a_mismatch_while_claimed",
    ),
    (
        Fault::ComparesFingerprintAfterState,
        "other_fingerprint_is_a_mismatch_when_finished",
    ),
    (
        Fault::ForgetsFingerprintOnLapse,
        "other_fingerprint_is_a_mismatch_after_a_lapse",
    ),
    (
        Fault::ForgetsFingerprintOnFinish,
        "other_fingerprint_is_a_mismatch_when_finished",
    ),
    (
        Fault::TakesFingerprintOfOwner,
        "other_fingerprint_is_a_mismatch_while_claimed",
    ),
    (Fault::FinishesForAnyone, "other_owner_changes_nothing"),
    (Fault::ReleasesForAnyone, "other_owner_changes_nothing"),
    (Fault::RenewsForAnyone, "other_owner_changes_nothing"),
    (
        Fault::CountsRepeatedClaims,
        "repeated_claim_is_granted_with_the_same_attempt",
    ),
    (
        Fault::RejectsRepeatedClaims,
        "concurrent_repeats_of_one_claim_are_all_granted",
    ),
    (
        Fault::RepeatedClaimKeepsLease,
        "repeated_claim_is_granted_with_the_same_attempt",
    ),
    (
        Fault::LapseBlocksFinish,
        "late_finish_applies_without_a_takeover",
    ),
    (
        Fault::LapseBlocksRelease,
        "late_release_applies_without_a_takeover",
    ),
    (
        Fault::LapseBlocksRenewal,
        "late_renewal_applies_without_a_takeover",
    ),
    (
        Fault::LapseFrees,
        "lapsed_claim_follows_on_lapse_of_the_new_claim",
    ),
    (
        Fault::UnknownOutcomeBlocksFinish,
        "late_finish_applies_without_a_takeover",
    ),
    (
        Fault::TakeoverKeepsAttempt,
        "attempt_rises_with_each_takeover",
    ),
    (
        Fault::AlwaysTakesOver,
        "lapsed_claim_follows_on_lapse_of_the_new_claim",
    ),
    (
        Fault::NeverTakesOver,
        "one_of_many_concurrent_takeovers_is_granted",
    ),
    (
        Fault::HolderDecidesOnLapse,
        "lapsed_claim_follows_on_lapse_of_the_new_claim",
    ),
    (Fault::LapsedRivalYields, "superseded_owner_changes_nothing"),
    (
        Fault::DropsUnknownFinish,
        "finish_of_an_unknown_key_is_stored",
    ),
    (
        Fault::RepeatedFinishReplaces,
        "repeated_finish_keeps_the_first_result",
    ),
    (
        Fault::RejectsRepeatedFinish,
        "repeated_finish_keeps_the_first_result",
    ),
    (
        Fault::ReleaseUndoesFinish,
        "finished_key_cannot_be_released",
    ),
    (
        Fault::ReleaseForgetsTakeover,
        "release_after_a_takeover_leaves_the_outcome_unknown",
    ),
    (
        Fault::RenewAfterFinishIsLost,
        "finished_key_cannot_be_released",
    ),
    (
        Fault::RejectedClaimProlongs,
        "rejected_claims_do_not_prolong_the_retention",
    ),
    (
        Fault::RetentionIsLease,
        "lapsed_claim_expires_when_its_retention_ends",
    ),
    (
        Fault::ForgetsRunningLease,
        "key_is_kept_while_its_lease_runs",
    ),
    (
        Fault::RenewKeepsRetention,
        "renewals_keep_a_claim_beyond_its_retention",
    ),
    (
        Fault::FinishKeepsRetention,
        "finish_starts_its_own_retention",
    ),
    (
        Fault::NeverForgets,
        "finished_key_expires_when_its_retention_ends",
    ),
    (
        Fault::PurgesOnlyUnfinished,
        "purge_removes_a_key_in_any_state",
    ),
    (
        Fault::PurgeAlwaysReturnsTrue,
        "operations_on_an_unknown_key_return_gone",
    ),
    (
        Fault::ForgetsReasons,
        "stored_result_equals_finished_result",
    ),
    (
        Fault::TruncatesRecords,
        "stored_result_equals_finished_result",
    ),
    (
        Fault::ReadsKeysAsText,
        "keys_that_differ_in_one_bit_are_distinct",
    ),
    (
        Fault::SharesKeysOfOnePrefix,
        "keys_that_differ_in_one_bit_are_distinct",
    ),
    (
        Fault::ReadsBeforeItWrites,
        "one_of_many_concurrent_claims_is_granted",
    ),
    (
        Fault::OverflowsOnLongDurations,
        "zero_and_maximum_durations_are_accepted",
    ),
    (Fault::WaitsIndefinitely, "wait_for_a_change_ends_in_time"),
    (
        Fault::EvictsClaimed,
        "claimed_key_is_never_dropped_for_room",
    ),
    (Fault::EvictsDone, "finished_key_is_never_dropped_for_room"),
];
