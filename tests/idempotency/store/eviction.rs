//! Tests of eviction in a full memory store.

use bytes::Bytes;
use mainstay::idempotency::{Claimed, MemoryStore, MemoryStoreConfig, Stored, Tombstone};
use test_support::Events;

use super::fixtures::{ACQUIRED, KEY, claim, claims, done, finishes, memory, record};

#[tokio::test(start_paused = true)]
async fn empty_records_are_never_evicted() {
    let messages = 3000;
    let store = memory(usize::MAX, 4000 * KEY + (1 << 20));
    for message in 0..messages {
        done(&store, message, 0).await;
    }
    for large in messages..messages + 5 {
        done(&store, large, 1 << 20).await;
    }
    for message in 0..messages {
        let response = claims(&store, &claim(message, 9)).await;
        assert_eq!(response, Claimed::Done(record(0)), "{message}");
    }
    // The large records were demoted for each other.
    let last = claims(&store, &claim(messages + 4, 9)).await;
    assert_eq!(last, Claimed::Done(record(1 << 20)));
    assert_eq!(store.snapshot().tombstones(), 4);
    assert_eq!(store.snapshot().done(), 3005);
}

#[tokio::test(start_paused = true)]
async fn evict_oldest_keeps_results_only_with_a_key_limit() {
    let config = MemoryStoreConfig::default().evict_oldest(true);
    for (records, results) in [(usize::MAX, 0), (50, 50)] {
        let store = MemoryStore::new(config.clone().bytes(100 * KEY).records(records)).unwrap();
        for key in 0..300 {
            done(&store, key, KEY).await;
        }
        let held = store.snapshot();
        assert_eq!(held.done() - held.tombstones(), results, "{held:?}");
    }
}

/// Stores a result of 1 MiB in a store that is full of smaller records. Returns how many of them
/// were demoted, and whether the large result was stored.
async fn after_a_large_result(records: usize, bytes: usize) -> (usize, bool) {
    // The large result would fit if all other records were demoted.
    let store = memory(usize::MAX, records * (KEY + bytes + 2));
    for key in 0..u64::try_from(records).unwrap() - 1 {
        done(&store, key, bytes).await;
    }
    assert_eq!(store.snapshot().tombstones(), 0);
    let large = claim(1 << 40, 7);
    assert_eq!(claims(&store, &large).await, ACQUIRED);
    finishes(&store, &large, record(1 << 20)).await;
    let response = claims(&store, &claim(1 << 40, 8)).await;
    let is_kept = response == Claimed::Done(record(1 << 20));
    let demoted = Claimed::Done(Stored::Tombstone(Tombstone::Demoted));
    assert!(is_kept || response == demoted, "{response:?}");
    let forgotten = store.snapshot().tombstones() - usize::from(!is_kept);
    (forgotten, is_kept)
}

#[tokio::test(start_paused = true)]
async fn large_result_demotes_a_limited_number_of_records() {
    let (forgotten, is_kept) = after_a_large_result(100_000, 10).await;
    assert!(!is_kept && forgotten < 100, "{forgotten} demoted in vain");
    let (forgotten, is_kept) = after_a_large_result(3000, 2048).await;
    assert!(
        is_kept && forgotten <= 512,
        "{forgotten} demoted for one record"
    );
}

/// The allowed demotions free more bytes than a key needs, so their limit never rejects a key.
#[tokio::test(start_paused = true)]
async fn new_key_demotes_as_many_small_records_as_needed() {
    let store = memory(usize::MAX, 1000 * KEY + 600);
    for key in 0..600 {
        done(&store, key, 1).await;
    }
    for key in 600..1001 {
        assert_eq!(claims(&store, &claim(key, 1)).await, ACQUIRED, "{key}");
    }
    assert_eq!(claims(&store, &claim(1001, 1)).await, Claimed::Full);
}

/// The default limits only the memory. The docs state the rate of keys for which it is enough.
#[tokio::test(start_paused = true)]
async fn default_store_holds_the_documented_number_of_keys() {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let most = (256_u64 << 20) / 576;
    assert_eq!(most / (24 * 60 * 60), 5, "keys a second for a day");
    for key in 0..120_000 {
        assert_eq!(claims(&store, &claim(key, 1)).await, ACQUIRED);
    }
}

#[tokio::test(start_paused = true)]
async fn store_warns_once_before_it_rejects_new_keys() {
    // Other tests could use up the lines of this name.
    let name = "store::eviction::store_warns_once_before_it_rejects_new_keys";
    if test_support::passes_in_own_process(name) {
        return;
    }
    for store in [memory(100, 1 << 30), memory(usize::MAX, 100 * KEY)] {
        let events = Events::capture();
        let event_count = || events.lines().len();
        for key in 0..79 {
            claims(&store, &claim(key, 1)).await;
        }
        assert_eq!(event_count(), 0);
        for key in 79..101 {
            claims(&store, &claim(key, 1)).await;
        }
        assert_eq!(event_count(), 2);
        assert!(events.fields()[1].contains("the store rejects new keys"));
        let event = events.fields().remove(0);
        assert!(
            event.contains("nearly full") && event.contains("80 keys"),
            "{event}"
        );
        // The warning is repeated after the store was half empty.
        for key in 0..60 {
            finishes(&store, &claim(key, 1), Stored::Record(Bytes::new())).await;
            mainstay::idempotency::Store::purge(&store, &claim(key, 1).key)
                .await
                .unwrap();
        }
        for key in 0..60 {
            claims(&store, &claim(key, 1)).await;
        }
        assert_eq!(event_count(), 3);
    }
}
