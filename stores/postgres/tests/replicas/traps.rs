//! Seven mistakes with positions. Each function shows one on the server, and then our result.

use mainstay_postgres::replicas::Position;
use metrics_util::debugging::DebuggingRecorder;

use super::Read::{Primary, Replica};
use super::{
    LONG, Node, SHORT, eventually, execute, insert, part, read, reasons, replicas, try_read, write,
};

/// The cases share their servers, which take most of the time.
#[tokio::test]
async fn four_position_mistakes_on_one_timeline_are_avoided() {
    let (primary, replica) = Node::pair().await;
    let empty = async || {
        primary.run("DELETE FROM notes").await;
        replica.catches_up(&primary).await;
    };
    read_without_a_position_misses_the_write(&primary, &replica).await;
    empty().await;
    written_position_misses_an_asynchronous_commit(&primary, &replica).await;
    empty().await;
    idle_replica_never_passes_the_header_of_a_page(&primary, &replica).await;
    empty().await;
    position_inside_the_transaction_is_too_early(&primary, &replica).await;
}

async fn read_without_a_position_misses_the_write(primary: &Node, replica: &Node) {
    let long_wait = replicas(primary, &[replica], LONG);
    let quick = replicas(primary, &[replica], SHORT);
    replica.pause_replay().await;
    let seen = write(&quick, 1).await;
    assert_eq!(read(&long_wait, Position::default()).await, Replica(0));

    let mut reader = Position::PRIMARY;
    assert_eq!(try_read(&quick, &mut reader).await.unwrap(), Primary(1));
    assert_eq!(read(&quick, reader).await, Primary(1));
    let resume = async {
        assert_eq!(read(&quick, seen).await, Primary(1));
        replica.resume_replay().await;
    };
    assert_eq!(tokio::join!(read(&long_wait, seen), resume).0, Replica(1));
}

async fn written_position_misses_an_asynchronous_commit(primary: &Node, replica: &Node) {
    let db = replicas(primary, &[replica], LONG);
    let mut misses = 0;
    for n in 1..100 {
        let mut seen = Position::default();
        let sql = format!("SET LOCAL synchronous_commit = off; {}", insert(n));
        execute(&db, &mut seen, &sql).await.unwrap();
        let written = primary.lsn("pg_current_wal_lsn").await;
        let has_replayed = replica.replayed().await >= written;
        let note: Option<i32> = replica.value("SELECT max(n) FROM notes").await;
        misses += usize::from(has_replayed && note != Some(n));

        assert_eq!(read(&db, seen).await, Replica(n));
        if misses == 3 {
            return;
        }
    }
    panic!("the mistake had no effect");
}

async fn idle_replica_never_passes_the_header_of_a_page(primary: &Node, replica: &Node) {
    let (db, mut seen) = (replicas(primary, &[replica], LONG), Position::default());
    let inserted = async || primary.lsn("pg_current_wal_insert_lsn").await;
    let emit = |bytes| format!("SELECT pg_logical_emit_message(true, '', repeat('x', {bytes}))");
    let mut overhead = 0;
    // Fills the page exactly. A record of the server may come between, so this may take more tries.
    eventually(async || {
        let before = inserted().await;
        let bytes = (8192 - before % 8192 - overhead).max(400);
        execute(&db, &mut seen, &emit(bytes)).await.unwrap();
        let after = inserted().await;
        overhead = after - before - bytes - (after / 8192 - before / 8192) * 24;
        after % 8192 == 24
    })
    .await;
    let flushed = part(seen, 3);
    assert_eq!(flushed % 8192, 0, "a replica stops 24 bytes short");
    assert_eq!(read(&db, seen).await, Replica(0));

    let switch = "SELECT pg_switch_wal()";
    eventually(async || {
        execute(&db, &mut seen, switch).await.unwrap();
        inserted().await % (1 << 24) == 40
    })
    .await;
    assert_eq!(part(seen, 3) % (1 << 24), 0);
    assert_eq!(read(&db, seen).await, Replica(0));
}

async fn position_inside_the_transaction_is_too_early(primary: &Node, replica: &Node) {
    // It replays the insert, and stops before the commit.
    replica
        .run("ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
        .await;
    replica.run("SELECT pg_reload_conf()").await;
    replica
        .until("current_setting('recovery_min_apply_delay') = '1h'")
        .await;
    let (db, mut seen) = (replicas(primary, &[replica], SHORT), Position::default());
    let inside = db.write(&mut seen, async |client| {
        let transaction = client.transaction().await?;
        transaction.batch_execute(&insert(1)).await?;
        let lsn = "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint";
        let inside: i64 = transaction.query_one(lsn, &[]).await?.get(0);
        transaction.commit().await.map(|()| inside)
    });
    let inside = inside.await.unwrap();
    eventually(async || replica.replayed().await >= inside).await;
    assert_eq!(replica.value::<i64>("SELECT count(*) FROM notes").await, 0);

    assert_eq!(read(&db, seen).await, Primary(1));
}

#[tokio::test]
async fn three_position_mistakes_at_a_promotion_are_avoided() {
    let (old, new) = Node::pair().await;
    let follower = old.replica(&[]).await;
    follower.engine.follow(&new.engine);
    new.until("SELECT count(*) = 1 FROM pg_stat_replication")
        .await;
    // The checkpoint after the promotion spreads these pages over minutes.
    old.run("CREATE TABLE filler AS SELECT generate_series(1, 50000)")
        .await;
    replay_position_of_a_promoted_server_is_frozen(&old, &new).await;
    timeline_of_the_last_checkpoint_is_the_old_one(&new, &follower).await;
    lsn_alone_is_passed_without_the_write(&old, &new, &follower).await;
    timeline_outlasts_the_stream(&old, &new, &follower).await;
}

async fn replay_position_of_a_promoted_server_is_frozen(old: &Node, new: &Node) {
    let db = replicas(old, &[new], LONG);
    let before = write(&db, 1).await;
    assert_eq!(read(&db, before).await, Replica(1));
    new.promote().await;
    let frozen = new.replayed().await;
    new.run(&insert(2)).await;
    assert_eq!(new.replayed().await, frozen);
    assert!(frozen >= part(before, 3));

    assert_eq!(read(&db, before).await, Primary(1));
    let moved = replicas(new, &[new], LONG);
    let after = write(&moved, 3).await;
    assert!(part(after, 3) > frozen);
    assert_eq!(read(&moved, after).await, Primary(3));
}

async fn timeline_of_the_last_checkpoint_is_the_old_one(new: &Node, follower: &Node) {
    let db = replicas(new, &[follower], LONG);
    let seen = write(&db, 4).await;
    follower.catches_up(new).await;
    let checkpoint = "SELECT timeline_id FROM pg_control_checkpoint()";
    assert_eq!(new.value::<i32>(checkpoint).await, 1);
    let recovery = "SELECT min_recovery_end_timeline FROM pg_control_recovery()";
    assert_eq!(follower.value::<i32>(recovery).await, 1);

    assert_eq!(part(seen, 2), 2);
    assert_eq!(read(&db, seen).await, Replica(4));
}

async fn lsn_alone_is_passed_without_the_write(old: &Node, new: &Node, follower: &Node) {
    let mut seen = write(&replicas(old, &[], SHORT), 9).await;
    new.run("UPDATE filler SET generate_series = 0 WHERE generate_series < 5000")
        .await;
    follower.catches_up(new).await;
    assert!(follower.replayed().await > part(seen, 3));
    assert_eq!(follower.value::<i32>("SELECT max(n) FROM notes").await, 4);

    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let db = replicas(new, &[follower], LONG);
    assert_eq!(try_read(&db, &mut seen).await.unwrap(), Primary(4));
    assert_eq!(reasons(&recorder), ["timeline"]);
    new.run(&insert(0)).await;
    assert_eq!(read(&db, seen).await, Replica(4));
}

async fn timeline_outlasts_the_stream(old: &Node, new: &Node, follower: &Node) {
    let lost = write(&replicas(old, &[], SHORT), 10).await;
    let seen = write(&replicas(new, &[], SHORT), 5).await;
    new.run(&insert(-1)).await;
    follower.catches_up(new).await;
    follower.stop_streaming().await;
    let recovery = "SELECT min_recovery_end_timeline FROM pg_control_recovery()";
    assert_eq!(follower.value::<i32>(recovery).await, 1);
    assert!(follower.replayed().await > part(lost, 3));

    let fresh = || replicas(new, &[follower], LONG);
    assert_eq!(read(&fresh(), seen).await, Replica(5));
    assert_eq!(read(&fresh(), lost).await, Primary(5));
}
