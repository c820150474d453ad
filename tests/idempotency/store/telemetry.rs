//! Tests of the metrics of the memory store.

use std::collections::BTreeMap;

use mainstay::idempotency::{MemoryStore, MemoryStoreConfig, Store};
use test_support::{Metrics, runtime};

use super::fixtures::{KEY, LEASE, RETENTION, claim, done};

#[expect(clippy::cast_precision_loss, reason = "small")]
fn expected(keys: usize, bytes: usize) -> BTreeMap<String, f64> {
    BTreeMap::from([
        ("idempotency_store_bytes".to_owned(), bytes as f64),
        ("idempotency_store_records".to_owned(), keys as f64),
    ])
}

#[test]
fn gauges_follow_the_content_and_return_to_zero() {
    let metrics = Metrics::of("idempotency", "payments");
    metrics.record(|| {
        runtime().block_on(async {
            let config = MemoryStoreConfig::default().name("payments");
            let store = MemoryStore::new(config.records(100).bytes(10 * KEY + 100)).unwrap();
            for number in 0..3 {
                done(&store, number, 30).await;
            }
            assert_eq!(metrics.totals(), expected(3, 3 * KEY + 90));
            // Two records are demoted for this one.
            done(&store, 3, 6 * KEY + 70).await;
            assert_eq!(metrics.totals(), expected(4, 10 * KEY + 100));
            store.purge(&claim(3, 0).key).await.unwrap();
            store.claim(&claim(9, 1)).await.unwrap();
            store.release(&claim(9, 1)).await.unwrap();
            assert_eq!(metrics.totals(), expected(3, 3 * KEY + 30));
            tokio::time::advance(LEASE + RETENTION).await;
            assert_eq!(store.snapshot().records(), 0);
            assert_eq!(metrics.totals(), expected(0, 0));
            done(&store, 5, 30).await;
            let clone = store.clone();
            drop(store);
            assert_eq!(metrics.totals(), expected(1, KEY + 30));
            drop(clone);
            assert_eq!(metrics.totals(), expected(0, 0));
        });
    });
}
