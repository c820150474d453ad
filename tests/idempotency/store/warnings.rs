//! The warnings of a memory store that is too small.

use mainstay::idempotency::{MemoryStore, MemoryStoreConfig, Store as _};
use test_support::Events;
use tokio::time::advance;
use tracing::Level;

use super::fixtures::{KEY, RETENTION, claim, done, memory};

/// Asserts that exactly one event has `message`, and that it is a warning to raise `setting`.
#[track_caller]
fn assert_one_warning(events: &Events, message: &str, setting: &str) {
    let mut lines = events.lines();
    lines.retain(|line| line.fields.contains(message));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!(lines[0].level, Level::WARN);
    let advice = format!("raise {setting} in");
    assert!(lines[0].fields.contains(&advice), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn nearly_full_store_names_its_lower_limit() {
    for (store, setting) in [
        (memory(100, 101 * KEY), "`records`"),
        (memory(100, 100 * KEY), "`records` and `bytes`"),
        (memory(101, 100 * KEY), "`bytes`"),
    ] {
        let events = Events::capture();
        for key in 0..80 {
            done(&store, key, 0).await;
        }
        assert_one_warning(&events, "nearly full", setting);
    }
}

#[tokio::test(start_paused = true)]
async fn usage_around_the_threshold_warns_once() {
    let store = memory(100, usize::MAX);
    let events = Events::capture();
    for key in 0..70 {
        done(&store, key, 0).await;
    }
    for _ in 0..3 {
        for key in 70..90 {
            done(&store, key, 0).await;
        }
        for key in 70..90 {
            store.purge(&claim(key, 1).key).await.unwrap();
        }
    }
    assert_one_warning(&events, "nearly full", "`records`");
}

#[tokio::test(start_paused = true)]
async fn only_the_first_dropped_result_warns() {
    let store = memory(usize::MAX, 100 * KEY);
    let events = Events::capture();
    for key in 0..20 {
        if key == 10 {
            advance(RETENTION * 2).await;
        }
        done(&store, key, 9 * KEY).await;
    }
    assert!(events.lines().is_empty(), "expired results made room");
    for key in 20..50 {
        done(&store, key, 9 * KEY).await;
        assert_one_warning(&events, "dropped a result", "`bytes`");
    }
}

#[tokio::test(start_paused = true)]
async fn result_larger_than_the_store_warns_once() {
    let store = memory(usize::MAX, 100 * KEY);
    let events = Events::capture();
    for key in 0..3 {
        done(&store, key, 100 * KEY).await;
        assert_one_warning(&events, "dropped a result", "`bytes`");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_evicted_key_warns() {
    let config = MemoryStoreConfig::default().records(10).evict_oldest(true);
    let store = MemoryStore::new(config).unwrap();
    for key in 0..10 {
        done(&store, key, 1).await;
    }
    let events = Events::capture();
    for key in 10..30 {
        done(&store, key, 1).await;
        assert_one_warning(&events, "evicted a key", "`records`");
    }
    assert_eq!(events.lines().len(), 1);
}
