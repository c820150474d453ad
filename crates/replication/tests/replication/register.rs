//! Reads and writes with failing, hanging and wrongly configured replicas.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use mainstay::Executed;
use mainstay_replication::clock::{HybridClock, HybridConfig};
use mainstay_replication::replica::{Ask, Reply};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::{Instant, sleep, timeout};

use crate::fixtures::State::{Down, Faulty, Hung, ReadOnly, Slow, Up};
use crate::fixtures::{Cluster, assert_fails, empty, entry, some};

fn config() -> RegisterConfig {
    RegisterConfig::default()
}

#[tokio::test]
async fn registers_on_the_same_replicas_are_separate() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    let limits = cluster.register_with("limits", config().read(1).write(3));
    flags.write("a", "").await.unwrap();
    assert_eq!(limits.read("a").await.unwrap(), None);
    limits.write("a", "1").await.unwrap();
    assert_eq!(flags.read("a").await.unwrap(), some(""));
    flags.delete("a").await.unwrap();
    assert_eq!(flags.read("a").await.unwrap(), None);
    assert_eq!(limits.read("a").await.unwrap(), some("1"));
}

#[tokio::test]
async fn read_takes_one_round_and_write_takes_two() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    flags.write("a", "1").await.unwrap();
    assert_eq!([0, 1, 2].map(|id| cluster.link(id).calls), [2; 3]);
    flags.read("a").await.unwrap();
    assert_eq!([0, 1, 2].map(|id| cluster.link(id).calls), [3; 3]);
}

#[tokio::test]
async fn failed_write_never_disappears_after_it_was_read() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    cluster.set([Up, Down, Down]);
    let error = flags.write("a", "0").await.unwrap_err();
    assert_eq!(error.executed(), Executed::No);
    assert_eq!(cluster.values("a").await, [None, None, None]);

    cluster.set([Up, ReadOnly, Down]);
    let error = flags.write("a", "1").await.unwrap_err();
    assert_eq!(error.executed(), Executed::Unknown);
    assert_fails(flags.read("a").await, "these failed: 1, 2");
    cluster.set([Up, Up, Down]);
    assert_eq!(flags.read("a").await.unwrap(), some("1"));
    cluster.set([Down, Up, Up]);
    assert_eq!(flags.read("a").await.unwrap(), some("1"));
}

#[tokio::test(start_paused = true)]
async fn hung_replica_delays_nothing_and_keeps_few_calls() {
    let cluster = Cluster::new();
    let (flags, start) = (cluster.register(), Instant::now());
    let running = || Arc::strong_count(&cluster.link(0).running) - 1;
    cluster.set([Hung, Up, Up]);
    for _ in 0..1000 {
        flags.write("a", "1").await.unwrap();
        flags.read("a").await.unwrap();
    }
    assert_eq!((start.elapsed(), running()), (Duration::ZERO, 256));
    sleep(Duration::from_millis(5001)).await;
    assert_eq!(running(), 0);

    cluster.set([Hung, Hung, Up]);
    let start = Instant::now();
    assert_fails(flags.read("a").await, "within the register's timeout");
    assert_eq!(start.elapsed(), Duration::from_secs(5));
    assert!(
        timeout(Duration::from_secs(1), flags.write("a", "2"))
            .await
            .is_err()
    );
    assert_eq!(running(), 0);
}

#[tokio::test(start_paused = true)]
async fn slow_replica_gets_writes_and_read_repairs() {
    let cluster = Cluster::new();
    let flags = cluster.register_with("flags", config().timeout(Duration::MAX));
    cluster.set([Down, Up, Up]);
    flags.write("missed", "1").await.unwrap();
    cluster.set([Slow, Up, Up]);
    flags.write("late", "1").await.unwrap();
    flags.read("missed").await.unwrap();
    sleep(Duration::from_secs(3)).await;
    for key in ["missed", "late"] {
        assert_eq!(cluster.values(key).await, vec![some("1"); 3]);
    }
}

#[tokio::test]
async fn miswired_replicas_form_no_quorum() {
    let cluster = Cluster::new();
    let wired = |pairs: [(u32, u32); 3]| {
        let replicas = pairs.map(|(id, to)| (ReplicaId(id), cluster.service(to)));
        Register::new("flags", replicas, config())
    };
    assert_fails(wired([(0, 0), (1, 1), (0, 2)]), "replicas is [0,0,1]");
    let thrice = wired([(0, 0), (1, 0), (2, 0)]).unwrap();
    assert_fails(
        thrice.write("a", "1").await,
        "for replica 1 reached replica 0",
    );
    assert_eq!(cluster.values("a").await, [None, None, None]);
}

#[tokio::test]
async fn client_with_another_write_quorum_is_rejected() {
    let cluster = Cluster::new();
    cluster.set([Down, Up, Up]);
    cluster.register().write("a", "1").await.unwrap();
    cluster.set([Up, Up, Up]);
    let careful = cluster.register_with("flags", config().read(3));
    assert_eq!(careful.read("a").await.unwrap(), some("1"));

    let cluster = Cluster::new();
    cluster.set([Down, Up, Up]);
    cluster.register().write("a", "1").await.unwrap();
    // Replica 0 alone would be a read quorum, and it has missed the write.
    cluster.set([Up, Up, Up]);
    let other = cluster.register_with("flags", config().read(1).write(3));
    assert_fails(
        other.read("a").await,
        "writes to 2 of 0,1,2, but this client writes to 3 of",
    );
    let fewer = [1, 2].map(|id| (ReplicaId(id), cluster.service(id)));
    let fewer = Register::new("flags", fewer, config()).unwrap();
    assert_fails(fewer.read("a").await, "this client writes to 2 of 1,2");
}

#[tokio::test]
async fn replica_that_lost_its_data_counts_after_replacement() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    cluster.set([Up, Up, Down]);
    flags.write("a", "1").await.unwrap();
    cluster.link(0).replica = empty(0);
    cluster.set([Up, Down, Up]);
    assert_fails(flags.read("a").await, "the replica has lost its data");

    cluster.set([Up, Up, Up]);
    assert_eq!(cluster.register().repair_once().await.unwrap(), 2);
    cluster.set([Up, Down, Up]);
    assert_eq!(cluster.register().read("a").await.unwrap(), some("1"));
}

#[tokio::test]
async fn huge_counter_blocks_no_key() {
    let cluster = Cluster::new();
    let flags = cluster.register();
    for counter in [u64::MAX, u64::MAX / 2, u64::MAX / 4] {
        let put = Ask::Put("a".parse().unwrap(), entry(counter, "bad"));
        assert_fails(cluster.ask(0, put).await, &format!("counter is {counter}"));
    }
    let lie = Faulty(|response| response.reply = Reply::Entry(Some(entry(u64::MAX, "bad"))));
    cluster.set([lie, Up, Up]);
    flags.write("a", "1").await.unwrap();
    assert_eq!(flags.read("a").await.unwrap(), some("1"));
}

#[tokio::test]
async fn response_that_does_not_fit_is_a_failure() {
    let cluster = Cluster::new();
    let faults = [
        (Faulty(|response| response.version = 2), "version 2"),
        (
            Faulty(|response| response.from = ReplicaId(2)),
            "from replica 2",
        ),
        (
            Faulty(|response| response.reply = Reply::Stored),
            "does not fit",
        ),
    ];
    for (fault, message) in faults {
        cluster.set([fault, Down, Up]);
        assert_fails(cluster.register().read("a").await, message);
    }
}

#[tokio::test]
async fn keys_and_values_past_their_limits_are_not_sent() {
    let cluster = Cluster::new();
    let (flags, key) = (cluster.register(), "\0".repeat(256));
    assert_fails(flags.read("").await, "key is 0 bytes long");
    assert_fails(
        flags.delete(&format!("{key}a")).await,
        "key is 257 bytes long",
    );
    assert_fails(
        flags.write("a", vec![0; 65_537]).await,
        "value is 65537 bytes long",
    );
    assert_eq!(cluster.link(0).calls, 0);
    flags.write(&key, vec![0; 65_536]).await.unwrap();
    assert_eq!(flags.read(&key).await.unwrap().unwrap().len(), 65_536);
}

#[test]
fn settings_out_of_range_are_errors() {
    let build = |config| Register::in_process("flags", config);
    assert_fails(build(config().read(0)), "read is 0 of 3");
    assert_fails(build(config().write(4).eventual()), "write is 4 of 3");
    assert_fails(build(config().read(usize::MAX)), "read is");
    assert_fails(
        build(config().read(1)),
        "read + write is 1 + 2 with 3 replicas",
    );
    assert_fails(build(config().timeout(Duration::ZERO)), "timeout is 0ns");
    assert_fails(
        build(config().repair_interval(Duration::ZERO)),
        "repair_interval",
    );
    assert_fails(Register::in_process("a b", config()), "name is \"a b\"");
    let sized = |count| {
        Register::new(
            "a",
            (0..count).map(|id| (ReplicaId(id), empty(id))),
            config(),
        )
    };
    assert_eq!(
        [0, 1, 15, 16].map(|count| sized(count).is_ok()),
        [false, true, true, false]
    );
}

#[tokio::test]
async fn full_store_rejects_growth_and_keeps_its_data() {
    let store = MemoryStore::new(ReplicaId(1)).max_bytes(2048 + 192 + 4);
    let replicas = [(ReplicaId(1), ReplicaService::new(store))];
    let flags = Register::new("flags", replicas.clone(), config()).unwrap();
    flags.write("a", "123").await.unwrap();
    assert_fails(
        flags.write("a", "1234").await,
        "2245 bytes, but max_bytes is 2244",
    );
    assert_fails(flags.write("b", "").await, "max_bytes");
    let other = Register::new("other", replicas, config()).unwrap();
    assert_fails(other.read("a").await, "max_bytes");
    assert_eq!(flags.read("a").await.unwrap(), some("123"));
    flags.delete("a").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn eventual_register_works_in_a_partition_and_converges() {
    let cluster = Cluster::new();
    let at = |seconds| {
        let wall =
            HybridConfig::default().wall_clock(move || UNIX_EPOCH + Duration::from_secs(seconds));
        let config = config()
            .read(1)
            .write(1)
            .eventual_with(HybridClock::new(wall));
        cluster.register_with("weak", config)
    };
    let (early, late) = (at(1), at(2));
    cluster.set([Up, Down, Down]);
    for _ in 0..5 {
        early.write("a", "early").await.unwrap();
    }
    cluster.set([Down, Down, Up]);
    late.write("a", "late").await.unwrap();

    // The first read is stale, and its repair follows.
    cluster.set([Up, Slow, Slow]);
    assert_eq!(early.read("a").await.unwrap(), some("early"));
    sleep(Duration::from_secs(3)).await;
    cluster.set([Up, Down, Down]);
    assert_eq!(early.read("a").await.unwrap(), some("late"));
}

#[tokio::test]
async fn eventual_write_is_newer_than_a_value_its_client_read() {
    let cluster = Cluster::new();
    let at = |millis| {
        let wall =
            HybridConfig::default().wall_clock(move || UNIX_EPOCH + Duration::from_millis(millis));
        let config = config()
            .read(1)
            .write(1)
            .eventual_with(HybridClock::new(wall));
        cluster.register_with("weak", config)
    };
    let (ahead, behind) = (at(1400), at(1000));
    cluster.set([Up, Down, Down]);
    ahead.write("a", "cause").await.unwrap();
    behind.read("a").await.unwrap();
    cluster.set([Down, Down, Up]);
    behind.write("a", "effect").await.unwrap();
    cluster.set([Up, Up, Up]);
    assert_eq!(ahead.read("a").await.unwrap(), some("effect"));
}

#[tokio::test]
async fn operations_failures_and_copies_are_counted() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let cluster = Cluster::new();
    let flags = cluster.register();
    cluster.set([Down, Up, Up]);
    flags.write("a", "1").await.unwrap();
    flags.read("").await.unwrap_err();
    cluster.set([Up, Up, Up]);
    flags.repair_once().await.unwrap();
    let counters = recorder.snapshotter().snapshot().into_vec().into_iter();
    let counters = counters.map(|(key, _, _, value)| {
        let labels: Vec<_> = key.key().labels().map(metrics::Label::value).collect();
        let DebugValue::Counter(count) = value else {
            panic!("{value:?}")
        };
        format!("{} {} {count}", key.key().name(), labels.join(" "))
    });
    let mut counters: Vec<_> = counters.collect();
    counters.sort();
    let expected = [
        "mainstay_register_operations_total flags read error 1",
        "mainstay_register_operations_total flags repair ok 1",
        "mainstay_register_operations_total flags write ok 1",
        "mainstay_register_repair_copies_total flags 1",
        "mainstay_register_replica_errors_total flags 0 2",
    ];
    assert_eq!(counters, expected);
}
