//! Statements whose call was cancelled.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas};
use sqlx::Executor as _;
use tokio::time::sleep;

use super::drivers::sized_sqlx_pool;
use super::{LONG, Node, config, connect, execute, pool, waiting};

/// Takes longer than any test waits.
const SLOW: &str = "SELECT pg_sleep(600)";
/// Time for the first attempt to end a statement.
const ATTEMPT: Duration = Duration::from_millis(400);

async fn sleepers(node: &Node, count: usize) {
    let sleeps = "FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(600)' AND state = 'active'";
    let condition = format!("SELECT count(*) = {count} {sleeps}");
    node.until(&condition).await;
}

/// Drops a call when its statement runs, and waits until the statement has left the server.
async fn cancel<T>(node: &Node, call: impl Future<Output = Result<T, Error>>) {
    tokio::select! {
        ended = call => panic!("{:?}", ended.err()),
        () = sleepers(node, 1) => {}
    }
    sleepers(node, 0).await;
}

/// Each pool has one connection, which the statement holds.
pub(super) async fn cancelled_statements_end(primary: &Node, replica: &Node) {
    let addresses = [primary.address(), replica.address()];
    let [one, another] = addresses.map(|address| pool(config(address), 1));
    let db = Replicas::new(one.clone(), [another], waiting(LONG)).unwrap();
    let new = Position::default;
    let slow = async |client: &mut deadpool_postgres::Object| client.batch_execute(SLOW).await;
    cancel(replica, db.read(&mut new(), slow)).await;
    cancel(primary, db.write(&mut new(), slow)).await;

    // The closure itself gives up.
    let mut seen = new();
    let impatient = db.write(&mut seen, async |client| {
        tokio::select! {
            ended = client.batch_execute(SLOW) => ended,
            () = sleepers(primary, 1) => Ok(()),
        }
    });
    impatient.await.unwrap();
    sleepers(primary, 0).await;

    let limited = waiting(LONG).time_limit(Duration::from_millis(200));
    let db = Replicas::new(one, [], limited).unwrap();
    // On a slow machine, the time may run out before the closure starts.
    while seen != seen.merge(Position::PRIMARY) {
        let ended = db.write(&mut seen, slow).await;
        assert_matches!(ended, Err(Error::TimedOut(_)));
    }
    sleepers(primary, 0).await;

    let [one, another] = addresses.map(|address| sized_sqlx_pool(address, 1));
    let db = Replicas::new(one, [another], waiting(LONG)).unwrap();
    let slow = async |connection: &mut sqlx::PgConnection| connection.execute(SLOW).await;
    cancel(replica, db.read(&mut new(), slow)).await;
    cancel(primary, db.write(&mut new(), slow)).await;
}

/// Another client takes the session of the check, so the closure runs in a different one.
pub(super) async fn other_client_of_a_pooler_is_left_alone(primary: &Node, pooler: SocketAddr) {
    let db = Replicas::new(pool(config(pooler), 1), [], waiting(LONG)).unwrap();
    let (other, mut seen) = (connect(pooler).await, Position::default());
    let call = db.write(&mut seen, async |client| {
        other.batch_execute("BEGIN").await?;
        client.batch_execute(SLOW).await
    });
    tokio::select! {
        ended = call => panic!("{ended:?}"),
        () = sleepers(primary, 1) => {}
    }
    sleep(ATTEMPT).await;
    other.batch_execute("SELECT 1; END").await.unwrap();
    let end = format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = '{SLOW}'");
    primary.run(&end).await;
}

pub(super) async fn wait_for_a_standby_is_not_ended(primary: &Node) {
    let standbys = async |names: &str| {
        let set = format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'");
        primary.run(&set).await;
        primary.run("SELECT pg_reload_conf()").await;
    };
    let single = pool(config(primary.address()), 1);
    let db = Replicas::new(single.clone(), [], waiting(LONG)).unwrap();
    let waits = "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    standbys("absent").await;
    // The setting takes effect a moment later.
    let commits = async {
        loop {
            let update = "UPDATE notes SET n = n";
            execute(&db, &mut Position::default(), update)
                .await
                .unwrap();
        }
    };
    tokio::select! {
        () = commits => {}
        () = primary.until(waits) => {}
    }
    sleep(ATTEMPT).await;
    assert!(primary.value::<bool>(waits).await);
    assert_eq!(single.status().size, 1, "the connection keeps its place");
    standbys("").await;
}
