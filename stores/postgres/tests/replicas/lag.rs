//! Replicas that are stuck, foreign or busy.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas, ReplicasConfig};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use test_support::Events;
use tokio::time::{sleep, timeout};

use super::Read::{Primary, Replica};
use super::faults::SOON;
use super::{
    LONG, Node, SHORT, config, eventually, insert, pool, read, replicas, try_read, waiting, write,
};

const MAX_LAG: Duration = Duration::from_millis(500);

/// The cases share their servers, which take most of the time.
#[tokio::test]
async fn new_users_get_recent_data_and_writes_get_connections() {
    let (primary, replica) = Node::pair().await;
    stuck_replica_serves_no_visitor(&primary, &replica).await;
    set_lag_holds_without_the_primary(&primary, &replica).await;
    reads_leave_half_of_the_primary_to_writes(&primary, &replica).await;
    replica_of_another_cluster_serves_nothing(&replica).await;
}

async fn stuck_replica_serves_no_visitor(primary: &Node, replica: &Node) {
    let (events, recorder) = (Events::capture(), DebuggingRecorder::new());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let open = || {
        let config = ReplicasConfig::default().max_lag(MAX_LAG);
        Replicas::new(primary.pool(), [replica.pool()], config).unwrap()
    };
    let (db, visitor) = (open(), Position::default());
    eventually(async || read(&db, visitor).await == Replica(0)).await;
    replica.pause_replay().await;
    // Another process writes.
    primary.run(&insert(1)).await;
    sleep(MAX_LAG).await;
    let new_process = open();
    for _ in 0..3 {
        assert_eq!(read(&db, visitor).await, Primary(1));
        assert_eq!(read(&new_process, visitor).await, Primary(1));
    }
    eventually(async || {
        assert_eq!(read(&db, visitor).await, Primary(1));
        !events.warnings_with("lags by more than").is_empty()
    })
    .await;
    let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let lag = metrics.find(|(key, ..)| key.key().name() == "mainstay_postgres_replica_lag_seconds");
    assert_matches!(lag, Some((.., DebugValue::Gauge(lag))) if lag.0 > 0.0);
    replica.resume_replay().await;
    eventually(async || read(&db, visitor).await == Replica(1)).await;
}

async fn set_lag_holds_without_the_primary(primary: &Node, replica: &Node) {
    let single = pool(config(primary.address()), 1);
    let limits = ReplicasConfig::default().max_lag(MAX_LAG);
    let limits = limits.time_limit(MAX_LAG * 2);
    let db = Replicas::new(single.clone(), [replica.pool()], limits).unwrap();
    let visit = async || try_read(&db, &mut Position::default()).await;
    eventually(async || matches!(visit().await, Ok(Replica(1)))).await;
    let held = single.get().await.unwrap();
    sleep(MAX_LAG * 2).await;
    let unknown = visit().await;
    assert_matches!(unknown, Err(Error::TimedOut(_)));
    drop(held);
    eventually(async || matches!(visit().await, Ok(Replica(1)))).await;
}

/// Reads wait for a lock on the primary, while the only connection of the replica is in use.
async fn reads_leave_half_of_the_primary_to_writes(primary: &Node, replica: &Node) {
    let single = pool(config(replica.address()), 1);
    let held = single.get().await.unwrap();
    let four = pool(config(primary.address()), 4);
    let db = Replicas::new(four, [single], waiting(SHORT)).unwrap();
    primary.run("SELECT pg_advisory_lock(1)").await;
    let (report, served) = (
        "SELECT pg_is_in_recovery(), pg_advisory_xact_lock_shared(1)",
        std::cell::Cell::new(0),
    );
    let readers = join_all((0..8).map(async |_| {
        let mut seen = Position::default();
        let row = db.read(&mut seen, async |client| {
            client.query_one(report, &[]).await
        });
        let by_replica: bool = row.await.unwrap().get(0);
        served.set(served.get() + usize::from(by_replica));
    }));
    let writer = async {
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'";
        primary.until(&format!("({waiting}) >= 2")).await;
        timeout(SOON, write(&db, 2)).await.unwrap();
        drop(held);
        eventually(async || served.get() == 6).await;
        assert_eq!(primary.value::<i64>(waiting).await, 2);
        primary.run("SELECT pg_advisory_unlock(1)").await;
    };
    tokio::join!(readers, writer);
}

async fn replica_of_another_cluster_serves_nothing(foreign: &Node) {
    let (own, events) = (Node::primary().await, Events::capture());
    let db = replicas(&own, &[foreign], LONG);
    for _ in 0..3 {
        assert_eq!(read(&db, Position::default()).await, Primary(0));
    }
    assert_eq!(events.warnings_with("another cluster").len(), 1);
}
