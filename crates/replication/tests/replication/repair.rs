//! The repair by the hash tree.

use std::time::Duration;

use mainstay::Rng;
use mainstay_replication::replica::{Key, Reply};
use mainstay_replication::{MemoryStore, ReplicaId, ReplicaService};
use tokio::time::{Instant, sleep};

use crate::fixtures::State::{Down, Faulty, Hung, Up};
use crate::fixtures::{Cluster, assert_fails, entry, size, some};

/// Returns the hashes and tags in all messages since the last call.
fn exchanged(cluster: &Cluster) -> usize {
    (0..3)
        .map(|id| std::mem::take(&mut cluster.link(id).exchanged))
        .sum()
}

/// The thorough size is 100,000 keys.
#[tokio::test]
async fn ten_different_keys_take_at_most_1200_hashes_and_tags() {
    let (cluster, rng) = (Cluster::new(), Rng::seeded(1));
    let (flags, part) = (cluster.register(), size(2000, 10_000));
    for key in 0..10 * part {
        for id in 0..3 {
            cluster.put(id, &format!("key-{key}"), 1, "old").await;
        }
    }
    assert_eq!(flags.repair_once().await.unwrap(), 0);
    assert_eq!(exchanged(&cluster), 24);

    let mut counts = Vec::new();
    for counter in 0..size(10, 200) {
        let key = |tenth: u64| format!("key-{}", tenth * part + rng.bits() % part);
        let keys: Vec<_> = (0..10).map(key).collect();
        for (id, key) in (0..3).cycle().zip(&keys) {
            cluster.put(id, key, counter + 2, "new").await;
        }
        assert_eq!(flags.repair_once().await.unwrap(), 20);
        counts.push(exchanged(&cluster));
        for key in keys {
            assert_eq!(cluster.values(&key).await, vec![some("new"); 3]);
        }
    }
    counts.sort_unstable();
    let most = counts[counts.len() - 1];
    println!(
        "hashes and tags: median {}, most {most}",
        counts[counts.len() / 2]
    );
    assert!(most <= 1200, "{counts:?}");
}

#[tokio::test]
async fn one_repair_leaves_the_newest_entry_everywhere() {
    let (cluster, rng) = (Cluster::new(), Rng::seeded(2));
    // Replica 0 is empty, so the others are compared in pages that end at different keys.
    let mut newest = vec![None; 5000];
    for (key, newest) in newest.iter_mut().enumerate() {
        for id in [1, 2] {
            let (counter, value) = [(1, "1"), (2, "2"), (0, "")][(rng.bits() % 3) as usize];
            if counter > 0 {
                cluster.put(id, &key.to_string(), counter, value).await;
                *newest = some(value).max(newest.take());
            }
        }
    }
    let flags = cluster.register();
    flags.repair_once().await.unwrap();
    for (key, newest) in newest.into_iter().enumerate() {
        assert_eq!(cluster.values(&key.to_string()).await, vec![newest; 3]);
    }
    assert_eq!(flags.repair_once().await.unwrap(), 0);
}

#[tokio::test]
async fn bucket_with_more_keys_than_a_page_is_repaired() {
    let cluster = Cluster::new();
    let keys = (0..).map(|key: u32| key.to_string().parse::<Key>().unwrap());
    let mut keys: Vec<_> = keys.filter(|key| key.leaf() < 64).take(300).collect();
    keys.sort();
    for (key, id) in keys.iter().flat_map(|key| [(key, 0), (key, 1), (key, 2)]) {
        cluster.put(id, key.as_str(), 1, "old").await;
    }
    cluster.put(1, keys[299].as_str(), 2, "new").await;
    assert_eq!(cluster.register().repair_once().await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn background_repair_spreads_a_delete_until_shutdown() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    flags.write("a", "1").await.unwrap();
    let task = tokio::spawn(flags.clone().repair(sleep(Duration::from_secs(15))));
    sleep(Duration::from_secs(1)).await;
    cluster.set([Down, Up, Up]);
    flags.delete("a").await.unwrap();
    cluster.set([Up, Up, Up]);
    sleep(Duration::from_secs(8)).await;
    assert_eq!(cluster.values("a").await, [some("1"), None, None]);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.values("a").await, [None, None, None]);
    task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn hung_replica_costs_one_timeout_and_others_are_repaired() {
    let cluster = Cluster::new();
    for key in 0..100 {
        cluster.put(1, &key.to_string(), 1, "1").await;
    }
    cluster.set([Hung, Up, Up]);
    let start = Instant::now();
    assert_fails(cluster.register().repair_once().await, "these failed: 0");
    assert_eq!(start.elapsed(), Duration::from_secs(5));
    for key in 0..100 {
        assert_eq!(
            cluster.values(&key.to_string()).await,
            [None, some("1"), some("1")]
        );
    }
}

#[tokio::test]
async fn keys_that_a_replica_rejects_do_not_stop_the_others() {
    let (cluster, large) = (Cluster::new(), "x".repeat(60_000).leak());
    cluster.link(0).replica = ReplicaService::new(MemoryStore::new(ReplicaId(0)).max_bytes(50_000));
    let value = |key: u32| {
        if key.is_multiple_of(3) {
            &*large
        } else {
            "small"
        }
    };
    for key in 0..90 {
        cluster.put(1, &key.to_string(), 1, value(key)).await;
    }
    assert_fails(cluster.register().repair_once().await, "these failed: 0");
    for key in 0..90 {
        let (values, value) = (cluster.values(&key.to_string()).await, some(value(key)));
        let first = value.clone().filter(|_| key % 3 != 0);
        assert_eq!(values, [first, value.clone(), value], "{key}");
    }
}

#[tokio::test]
async fn entry_that_one_holder_cannot_read_comes_from_another() {
    let cluster = Cluster::new();
    for id in [0, 1] {
        cluster.put(id, "a", 1, "1").await;
    }
    let loses = Faulty(|response| {
        if let Reply::Entry(entry) = &mut response.reply {
            *entry = None;
        }
    });
    cluster.set([loses, Up, Up]);
    assert_fails(cluster.register().repair_once().await, "lost an entry");
    assert_eq!(cluster.values("a").await, vec![some("1"); 3]);
}

#[tokio::test]
async fn new_replica_is_filled_although_stored_hashes_are_lost() {
    let cluster = Cluster::new();
    for id in [1, 2] {
        cluster.put(id, "a", 1, "1").await;
    }
    let no_hashes = Faulty(|response| {
        if let Reply::Hashes(hashes) = &mut response.reply {
            hashes.fill(0);
        }
    });
    cluster.set([Up, no_hashes, no_hashes]);
    assert_eq!(cluster.register().repair_once().await.unwrap(), 1);
}

#[tokio::test]
async fn replica_that_repeats_a_page_is_excluded() {
    let cluster = Cluster::new();
    cluster.put(0, "a", 1, "1").await;
    let repeats = Faulty(|response| {
        if let Reply::Tags(page) = &mut response.reply {
            *page = vec![("a".parse().unwrap(), entry(1, "1").tag); 256];
        }
    });
    cluster.set([repeats, Up, Up]);
    assert_fails(cluster.register().repair_once().await, "does not fit");
}
