//! Pools that lead to the wrong server, and roles without rights.

use std::assert_matches;

use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas};
use mainstay_store_tests::Proxy;
use tokio_postgres::error::SqlState;

use super::Read::{Primary, Replica};
use super::{
    LONG, NO_STREAM, Node, SHORT, config, execute, insert, part, pool, read, replicas, try_read,
    waiting, write,
};

#[tokio::test]
async fn pool_leaves_a_standby_and_a_former_primary() {
    let (old, mut new) = Node::pair().await;
    let left_behind = old.replica(&[]).await;
    let name = Proxy::new(new.address()).await;
    let pools = [new.pool(), left_behind.pool()];
    let db = Replicas::new(pool(config(name.address()), 8), pools, waiting(LONG)).unwrap();
    let mut seen = Position::PRIMARY;
    let written = execute(&db, &mut seen, &insert(1)).await;
    assert_matches!(written, Err(Error::NotPrimary));
    let rejected = try_read(&db, &mut seen).await;
    assert_matches!(rejected, Err(Error::NotPrimary));
    name.redirect(old.address());
    let before = write(&db, 1).await;
    new.catches_up(&old).await;

    // Another process has found the new primary. This one still has the old one, which runs on.
    new.promote().await;
    let mut seen = write(&replicas(&new, &[], SHORT), 2).await;
    let rejected = try_read(&db, &mut seen).await;
    assert_matches!(rejected, Err(Error::NotPrimary));
    let written = execute(&db, &mut seen, &insert(3)).await;
    assert_matches!(written, Err(Error::NotPrimary));
    assert_eq!(old.value::<i32>("SELECT max(n) FROM notes").await, 1);

    // The pool has a connection to the old primary when the name moves.
    assert_eq!(read(&db, Position::PRIMARY).await, Primary(1));
    name.redirect(new.address());
    assert_eq!(read(&db, seen).await, Primary(2));
    assert_eq!(read(&db, before).await, Primary(2));
    assert_eq!(read(&db, Position::default()).await, Primary(2));

    // A diverged replica has passed the LSN, and has fetched the history of the new timeline.
    old.run("CREATE TABLE filler AS SELECT generate_series(1, 5000)")
        .await;
    left_behind.catches_up(&old).await;
    assert!(left_behind.replayed().await > part(seen, 3));
    left_behind.engine.follow(&new.engine);
    left_behind
        .until("'00000002.history' IN (SELECT name FROM pg_ls_waldir())")
        .await;
    let fresh = || replicas(&new, &[&left_behind], LONG);
    assert_eq!(read(&fresh(), seen).await, Primary(2));

    assert_eq!(read(&fresh(), Position::default()).await, Primary(2));

    let db = fresh();
    new.engine.server.kill();
    left_behind.until(NO_STREAM).await;
    assert!(try_read(&db, &mut seen).await.is_err());
}

#[tokio::test]
async fn ordinary_role_works_and_missing_right_is_an_error() {
    let (mut old, new) = Node::pair().await;
    old.run("CREATE ROLE service LOGIN").await;
    let follower = old.replica(&[]).await;
    let as_service = |primary: &Node| {
        let pool = |node: &Node| pool(config(node.address()).user("service").clone(), 8);
        Replicas::new(pool(primary), [pool(&follower)], waiting(LONG)).unwrap()
    };
    let db = as_service(&old);
    assert_eq!(read(&db, write(&db, 1).await).await, Replica(1));

    follower.engine.follow(&new.engine);
    new.catches_up(&old).await;
    old.engine.server.kill();
    new.promote().await;
    let db = as_service(&new);
    let seen = write(&db, 2).await;
    follower.catches_up(&new).await;
    assert_eq!(read(&db, seen).await, Primary(2));
    new.run("GRANT pg_read_all_stats TO service").await;
    follower.catches_up(&new).await;
    assert_eq!(read(&as_service(&new), seen).await, Replica(2));

    new.run("GRANT pg_monitor TO service").await;
    follower.catches_up(&new).await;
    follower.stop_streaming().await;
    assert_eq!(read(&as_service(&new), seen).await, Replica(2));

    let revoke = "REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC";
    new.run(revoke).await;
    let written = execute(&db, &mut Position::default(), &insert(3)).await;
    let Err(Error::Postgres(error)) = written else {
        panic!("{written:?}");
    };
    assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
    assert_eq!(new.value::<i32>("SELECT max(n) FROM notes").await, 2);
}
