//! Entries, fetches and waiters are bounded, and invalid settings are errors.

use std::time::Duration;

use futures::future::join_all;
use mainstay::cache::{CacheConfig, CacheLayer};

use crate::fixtures::{Bench, MINUTE, config};
use crate::web::{FRESH, Web, http};

#[tokio::test(start_paused = true)]
async fn least_recently_used_entry_is_evicted() {
    for entries in [1, 2, 100] {
        let bench = Bench::new(config().entries(entries));
        for key in 0..=entries {
            bench.get(key).await.unwrap();
        }
        for key in 1..=entries {
            assert_eq!(bench.get(key).await.unwrap(), key + 1);
        }
        assert_eq!(bench.get(0).await.unwrap(), entries + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn capacity_holds_with_any_number_of_entries() {
    for entries in [100, 10_000_000, u32::MAX] {
        let cache = http(CacheConfig::default().entries(entries).capacity(100_000));
        let web = Web::new(cache, &format!("{FRESH}\nlong: {}", "a".repeat(45_000)));
        let mut kept = 0;
        for lines in ["", "cache-control: only-if-cached"] {
            for page in 0..9 {
                let reply = web.get(&format!("/{page}"), lines).await;
                kept += u32::from(reply.code == 200 && !lines.is_empty());
            }
        }
        assert_eq!(kept, 2, "{entries}");
    }
}

#[tokio::test(start_paused = true)]
async fn new_limit_keeps_the_entries_that_fit() {
    let bench = Bench::new(config());
    let hits = async || {
        let results = join_all((0..50).map(|key| bench.get(key))).await;
        results.iter().flatten().filter(|it| **it <= 50).count()
    };
    hits().await;
    for (entries, kept) in [(u32::MAX, 50), (50, 50), (20, 20)] {
        let config = config().entries(entries);
        bench.cache.handle().reconfigure(config).unwrap();
        assert_eq!(hits().await, kept);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_above_the_waiter_limit_call_the_service_directly() {
    for (waiters, fetches) in [(1, 10), (9, 2), (10, 1), (u32::MAX, 1)] {
        let bench = Bench::new(config().waiters_max(waiters));
        let results = join_all((0..10).map(|_| bench.get(0))).await;
        assert!(results.iter().all(Result::is_ok));
        assert_eq!(bench.fetches(), fetches);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_above_the_fetch_limit_call_the_service_directly() {
    for (most, stored) in [(1, 1), (9, 9), (10, 10), (u32::MAX, 10)] {
        let bench = Bench::new(config().fetches_max(most));
        for _ in 0..2 {
            let results = join_all((0..10).map(|key| bench.get(key))).await;
            assert!(results.iter().all(Result::is_ok));
        }
        assert_eq!(bench.fetches(), 20 - stored);
    }
}

#[tokio::test(start_paused = true)]
async fn cache_that_is_off_shares_nothing_and_forgets() {
    let bench = Bench::new(config());
    bench.get(0).await.unwrap();
    let handle = bench.cache.handle();
    handle.reconfigure(config().enabled(false)).unwrap();
    join_all([bench.get(0), bench.get(0)]).await;
    handle.reconfigure(config()).unwrap();
    assert_eq!(bench.get(0).await.unwrap(), 4);
}

#[test]
fn setting_that_is_invalid_or_has_no_effect_is_an_error() {
    let handle = Bench::new(config()).cache.handle();
    for (field, wrong) in [
        ("ttl", CacheConfig::default()),
        ("ttl", config().entries(0)),
        ("soft_timeout", config().soft_timeout(MINUTE)),
        ("capacity", config().capacity(0)),
        ("capacity", config().capacity(5)),
        ("body_max", config().body_max(5)),
        ("stream_after", config().stream_after(MINUTE)),
        ("fetches_max", config().fetches_max(0)),
        ("waiters_max", config().waiters_max(0)),
        ("abandon_after", config().abandon_after(Duration::ZERO)),
    ] {
        assert_eq!(handle.reconfigure(wrong).unwrap_err().field(), field);
    }
    let largest = config().capacity(u64::MAX).entries(u32::MAX);
    assert!(CacheLayer::http("a", largest.clone().body_max(1 << 30)).is_ok());
    assert!(CacheLayer::http("a", largest.body_max((1 << 30) + 1)).is_err());
}

#[test]
fn error_for_a_missing_ttl_has_the_entries() {
    let handle = Bench::new(config()).cache.handle();
    let result = handle.reconfigure(CacheConfig::default().entries(7));
    let text = result.unwrap_err().to_string();
    assert!(text.ends_with("; `entries` is 7"), "{text}");
}
