//! Replicas that fail, calls that end early, and forged positions.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas};
use mainstay_store_tests::Proxy;
use metrics_util::debugging::DebuggingRecorder;
use tokio::time::{sleep, timeout};
use tokio_postgres::IsolationLevel::RepeatableRead;

use super::Read::{Primary, Replica};
use super::support::IS_14_OR_LATER;
use super::{
    LONG, Node, READ, SHORT, config, eventually, execute, insert, orphans, part, pool, read,
    reasons, replicas, routes, served, try_read, waiting, write,
};

/// Above the wait on any machine, and below the time that a check may take.
pub(super) const SOON: Duration = Duration::from_secs(8);

#[tokio::test]
async fn replica_that_does_not_respond_costs_only_the_wait() {
    let (primary, mut replica) = Node::pair().await;
    let (link, healthy) = (
        Proxy::new(replica.address()).await,
        primary.replica(&[]).await,
    );
    let small = pool(config(link.address()), 1);
    let db = Replicas::new(primary.pool(), [small.clone()], waiting(SHORT)).unwrap();
    let seen = write(&db, 1).await;
    let falls_back = async || {
        for _ in 0..20 {
            assert_eq!(timeout(SOON, read(&db, seen)).await, Ok(Primary(1)));
        }
    };
    let recovers = async || eventually(async || read(&db, seen).await == Replica(1)).await;

    // A connection takes longer than the wait, and is opened all the same.
    link.delay(SHORT * 2);
    assert_eq!(read(&db, seen).await, Primary(1));
    eventually(async || small.status().available == 1).await;
    link.heal();
    recovers().await;

    let held = small.get().await.unwrap();
    assert_eq!(read(&db, seen).await, Primary(1));
    // The check of that read becomes overdue.
    sleep(SHORT).await;
    falls_back().await;
    assert!(small.status().waiting <= 2, "checks pile up");
    drop(held);
    recovers().await;

    replica.engine.server.pause();
    falls_back().await;
    let both = replicas(&primary, &[&replica, &healthy], Duration::from_secs(2));
    healthy.catches_up(&primary).await;
    eventually(async || read(&both, seen).await == Replica(1)).await;
    replica.engine.server.resume();
    recovers().await;

    routes::silent_connections_are_replaced(&primary, &healthy).await;
    routes::load_stays_even(&primary, [&replica, &healthy]).await;

    replica.engine.server.kill();
    falls_back().await;
    let long_wait = replicas(&primary, &[&replica], LONG);
    assert_eq!(timeout(SOON, read(&long_wait, seen)).await, Ok(Primary(1)));
    replica.engine.server.restart().await;
    recovers().await;
}

/// The cases share their servers, which take most of the time.
#[tokio::test]
async fn reads_stay_correct_after_failed_and_cancelled_calls() {
    let primary = Node::primary().await;
    let replica = primary.replica(&["max_standby_streaming_delay=0"]).await;
    forged_position_is_replaced(&primary, &replica).await;
    failed_write_keeps_its_commit_visible(&primary, &replica).await;
    lost_reply_sends_the_next_read_to_the_primary(&primary, &replica).await;
    open_transaction_is_an_error(&primary, &replica).await;
    cancelled_read_leaves_no_snapshot(&primary, &replica).await;
    interrupted_read_runs_on_the_primary(&primary, &replica).await;
    super::drivers::sqlx_survives_faults(&primary, &replica).await;
    routes::read_that_needs_the_primary_runs_there(&primary, &replica).await;
    // PostgreSQL 13 does not notice a closed connection during a statement.
    if primary.value(IS_14_OR_LATER).await {
        orphans::cancelled_statements_end(&primary, &replica).await;
    }
    orphans::wait_for_a_standby_is_not_ended(&primary).await;
    replicas_serve_without_the_primary(primary, &replica).await;
}

async fn forged_position_is_replaced(primary: &Node, replica: &Node) {
    let db = replicas(primary, &[replica], SHORT);
    let long_wait = replicas(primary, &[replica], LONG);
    let genuine = write(&db, 1).await;
    let (cluster, last) = (part(genuine, 1), u64::MAX);
    let forged = [
        format!("1-{cluster:016x}-00000001-{last:016x}"),
        format!("1-{cluster:016x}-ffffffff-{:016x}", 1),
        format!("1-{:016x}-00000001-{:016x}", cluster + 1, 1),
        format!("1-{:016x}-00000000-{last:016x}", 0),
        "unreadable".to_owned(),
    ];
    let forged = forged.map(|text| text.parse().unwrap_or(Position::PRIMARY));
    for mut seen in forged {
        assert_eq!(try_read(&db, &mut seen).await.unwrap(), Primary(1));
        // The commit flushes any record that the server has added.
        primary.run("UPDATE notes SET n = n").await;
        assert_eq!(read(&long_wait, seen).await, Replica(1));
    }
    let many = join_all((0..200).map(|n| read(&db, forged[n % forged.len()]))).await;
    assert_eq!(many, [Primary(1); 200]);
}

async fn failed_write_keeps_its_commit_visible(primary: &Node, replica: &Node) {
    let (db, mut seen) = (replicas(primary, &[replica], SHORT), Position::default());
    replica.pause_replay().await;
    let sql = format!("BEGIN; {}; COMMIT; SELECT 1 / 0", insert(2));
    assert!(execute(&db, &mut seen, &sql).await.is_err());
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let long_wait = replicas(primary, &[replica], LONG);
    let mut other_tab = Position::default();
    let stale = try_read(&long_wait, &mut other_tab).await;
    assert_eq!(stale.unwrap(), Replica(1));
    eventually(async || {
        assert_eq!(read(&db, other_tab.merge(seen)).await, Primary(2));
        reasons(&recorder) == ["behind"]
    })
    .await;
    replica.resume_replay().await;
}

async fn lost_reply_sends_the_next_read_to_the_primary(primary: &Node, replica: &Node) {
    let link = Proxy::new(primary.address()).await;
    let pool = pool(config(link.address()), 8);
    let db = Replicas::new(pool, [replica.pool()], waiting(LONG)).unwrap();
    replica.pause_replay().await;
    for (n, loses_the_commit) in [(3, true), (4, false)] {
        let mut seen = Position::default();
        let written = db.write(&mut seen, async |client| {
            link.lose_replies(if loses_the_commit { 100 } else { 0 });
            let inserted = client.batch_execute(&insert(n)).await;
            link.lose_replies(100);
            inserted
        });
        assert_eq!(written.await.is_err(), loses_the_commit);
        link.heal();
        assert_eq!(read(&db, seen).await, Primary(n));
    }

    let (mut seen, sql) = (Position::default(), format!("BEGIN; {}; COMMIT", insert(5)));
    let never_ends = db.write(&mut seen, async |client| {
        client.batch_execute(&sql).await?;
        std::future::pending::<Result<(), Error>>().await
    });
    tokio::select! {
        _ = never_ends => unreachable!(),
        () = primary.until("SELECT max(n) = 5 FROM notes") => {}
    }
    assert_eq!(read(&db, seen).await, Primary(5));
    replica.resume_replay().await;
}

async fn open_transaction_is_an_error(primary: &Node, replica: &Node) {
    let (db, mut seen) = (replicas(primary, &[replica], LONG), Position::default());
    let written = execute(&db, &mut seen, &format!("BEGIN; {}", insert(6))).await;
    assert_matches!(written, Err(Error::OpenTransaction));
    assert_eq!(read(&db, seen).await, Primary(5));
    let mut seen = Position::default();
    let begun = db.read(&mut seen, async |client| {
        client.batch_execute("BEGIN").await
    });
    assert_matches!(begun.await, Err(Error::OpenTransaction));
}

async fn cancelled_read_leaves_no_snapshot(primary: &Node, replica: &Node) {
    let single = pool(config(replica.address()), 1);
    let db = Replicas::new(primary.pool(), [single], waiting(LONG)).unwrap();
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 'snapshot'";
    let mut seen = Position::default();
    let never_ends = db.read(&mut seen, async |client| {
        client.batch_execute(begin).await?;
        std::future::pending::<Result<(), Error>>().await
    });
    let has_begun = "SELECT count(*) = 1 FROM pg_stat_activity WHERE state = 'idle in transaction'";
    tokio::select! {
        _ = never_ends => unreachable!(),
        () = replica.until(has_begun) => {}
    }
    let mut seen = write(&db, 6).await;
    let row = db.read(&mut seen, async |client| {
        let transaction = client.build_transaction().isolation_level(RepeatableRead);
        transaction.start().await?.query_one(READ, &[]).await
    });
    let row = row.await.unwrap();
    assert_eq!(served(row.get(0), row.get(1)), Replica(6));

    let config = waiting(LONG).time_limit(SHORT);
    let db = Replicas::new(primary.pool(), [replica.pool()], config).unwrap();
    let never_ends = async |_: &mut _| std::future::pending::<Result<(), Error>>().await;
    let ended = db.read(&mut seen, never_ends).await;
    assert_matches!(ended, Err(Error::TimedOut(SHORT)));
}

async fn interrupted_read_runs_on_the_primary(primary: &Node, replica: &Node) {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let slow = "SELECT max(n), pg_is_in_recovery(), pg_sleep(30 * pg_is_in_recovery()::int)
        FROM notes";
    let sleepers = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    let (conflict, crash) = (
        "BEGIN; LOCK notes; SELECT txid_current(); COMMIT",
        format!("SELECT pg_terminate_backend(pid) {sleepers}"),
    );
    for (node, interruption) in [(primary, conflict), (replica, &crash)] {
        let db = replicas(primary, &[replica], LONG);
        let mut seen = Position::default();
        replica.catches_up(primary).await;
        let row = db.read(&mut seen, async |client| client.query_one(slow, &[]).await);
        let interrupt = async {
            replica
                .until(&format!("SELECT count(*) = 1 {sleepers}"))
                .await;
            node.run(interruption).await;
            primary.run("UPDATE notes SET n = n").await;
        };
        let row = tokio::join!(row, interrupt).0.unwrap();
        assert_eq!(served(row.get(0), row.get(1)), Primary(6));
        assert_eq!(reasons(&recorder), ["interrupted"]);
    }

    let db = replicas(primary, &[replica], LONG);
    let mut seen = Position::default();
    let written = db.read(&mut seen, async |client| {
        client.batch_execute(&insert(7)).await
    });
    assert!(written.await.is_err(), "other errors are returned");
}

async fn replicas_serve_without_the_primary(mut primary: Node, replica: &Node) {
    let db = replicas(&primary, &[replica], SHORT);
    let replayed = write(&db, 7).await;
    primary.run("UPDATE notes SET n = n").await;
    replica.catches_up(&primary).await;
    replica.pause_replay().await;
    let mut ahead = write(&db, 8).await;
    primary.engine.server.kill();
    assert!(try_read(&db, &mut ahead).await.is_err());
    let long_wait = replicas(&primary, &[replica], LONG);
    assert_eq!(read(&long_wait, replayed).await, Replica(7));
}
