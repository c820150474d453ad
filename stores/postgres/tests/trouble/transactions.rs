//! One transaction commits for a key, at each isolation level.

use std::assert_matches;

use mainstay::coordination::FencingToken;
use mainstay::idempotency::{Claim, Claimed, Fenced, OnLeaseExpired, Store as _};
use mainstay_postgres::{Error, Fence, PostgresStore};
use sqlx::{Connection as _, Executor as _};
use tokio_postgres::IsolationLevel::{self, ReadCommitted, RepeatableRead, Serializable};
use tokio_postgres::{Client, Transaction};

use super::support::Postgres;
use super::{claim, count, duplicate, record, sqlx_pool};

/// Begins a transaction with a charge, so that it has its snapshot.
async fn charge(client: &mut Client, level: IsolationLevel) -> Transaction<'_> {
    let begin = client.build_transaction().isolation_level(level);
    let transaction = begin.start().await.unwrap();
    let insert = "INSERT INTO charges DEFAULT VALUES";
    transaction.batch_execute(insert).await.unwrap();
    transaction
}

#[tokio::test]
async fn one_transaction_commits_for_a_key_at_each_level() {
    let postgres = Postgres::start().await;
    let (store, pool) = (
        PostgresStore::new(&postgres.database().await),
        postgres.pool(),
    );
    let (mut one, mut other) = (pool.get().await.unwrap(), pool.get().await.unwrap());
    one.batch_execute("CREATE TABLE charges ()").await.unwrap();
    for level in [ReadCommitted, RepeatableRead, Serializable] {
        let claim = claim();
        store.claim(&claim).await.unwrap();
        let first = charge(&mut one, level).await;
        let overlapping = charge(&mut other, level).await;
        // The layer's own renewal is not a conflict.
        assert_eq!(store.renew(&claim).await.unwrap(), Fenced::Applied);
        store.finish_in(&first, &claim, record("1")).await.unwrap();
        first.commit().await.unwrap();

        // These handlers ignore the error, and still commit nothing.
        let finished = store.finish_in(&overlapping, &claim, record("2")).await;
        assert!(finished.is_err(), "{level:?}");
        overlapping.commit().await.unwrap();
        let retry = charge(&mut one, level).await;
        let finished = store.finish_in(&retry, &claim, record("3")).await;
        assert_matches!(finished, Err(Error::AlreadyFinished));
        retry.commit().await.unwrap();
        assert_eq!(store.stored(&claim).await.unwrap(), Some(record("1")));
    }
    assert_eq!(count(&one, "charges").await, 3);

    for level in [ReadCommitted, RepeatableRead, Serializable] {
        let (lease, on_lapse) = (std::time::Duration::ZERO, OnLeaseExpired::TakeOver);
        let expired = Claim {
            lease,
            on_lapse,
            ..claim()
        };
        store.claim(&expired).await.unwrap();
        let late = charge(&mut one, level).await;
        let taken = store.claim(&duplicate(&expired)).await.unwrap();
        assert_eq!(taken, Claimed::Acquired { attempt: 2 });
        let finished = store.finish_in(&late, &expired, record("late")).await;
        assert!(finished.is_err(), "{level:?}");
        late.commit().await.unwrap();
        assert_eq!(store.stored(&expired).await.unwrap(), None);
    }
    assert_eq!(count(&one, "charges").await, 3);

    // Serializable transactions with different keys do not abort each other.
    let claims = [claim(), claim()];
    for claim in &claims {
        store.claim(claim).await.unwrap();
    }
    let both = [
        charge(&mut one, Serializable).await,
        charge(&mut other, Serializable).await,
    ];
    for (transaction, claim) in both.iter().zip(&claims) {
        store
            .finish_in(transaction, claim, record(""))
            .await
            .unwrap();
    }
    for transaction in both {
        transaction.commit().await.unwrap();
    }
    assert_eq!(count(&one, "charges").await, 5);
}

#[tokio::test]
async fn rollback_to_a_savepoint_does_not_undo_a_rejection() {
    const INSERT: &str = "INSERT INTO charges DEFAULT VALUES";
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let (store, fence) = (PostgresStore::new(&database), Fence::new(&database, "a"));
    let (claim, stale) = (claim(), FencingToken::from_number(1).unwrap());
    let mut client = postgres.pool().get().await.unwrap();
    client
        .batch_execute("CREATE TABLE charges ()")
        .await
        .unwrap();
    store.claim(&claim).await.unwrap();
    let mut outer = charge(&mut client, ReadCommitted).await;
    let nested = outer.transaction().await.unwrap();
    store.finish_in(&nested, &claim, record("1")).await.unwrap();
    nested.commit().await.unwrap();
    outer.commit().await.unwrap();

    // These handlers ignore every error, and write before and after the savepoint.
    let pool = sqlx_pool(postgres.server.address(), 1);
    for is_fence in [false, true] {
        let check = |result: Result<(), Error>| match (is_fence, result) {
            (true, Err(Error::Stale)) | (false, Err(Error::AlreadyFinished)) => {}
            unexpected => panic!("{unexpected:?}"),
        };
        let mut outer = charge(&mut client, ReadCommitted).await;
        let nested = outer.transaction().await.unwrap();
        check(if is_fence {
            fence.check(&nested, stale).await
        } else {
            store.finish_in(&nested, &claim, record("2")).await
        });
        nested.rollback().await.ok();
        outer.batch_execute(INSERT).await.unwrap_err();
        outer.commit().await.ok();

        for is_dropped in [false, true] {
            let mut outer = pool.begin().await.unwrap();
            outer.execute(INSERT).await.unwrap();
            let mut nested = outer.begin().await.unwrap();
            check(if is_fence {
                fence.check_sqlx_0_9(&mut nested, stale).await
            } else {
                store
                    .finish_in_sqlx_0_9(&mut nested, &claim, record("2"))
                    .await
            });
            if is_dropped {
                drop(nested);
            } else {
                nested.rollback().await.ok();
            }
            outer.execute(INSERT).await.unwrap_err();
            outer.commit().await.ok();
        }
    }
    assert_eq!(count(&client, "charges").await, 1);

    // The connections of both drivers still begin and commit transactions.
    let transaction = charge(&mut client, ReadCommitted).await;
    transaction.commit().await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    transaction.execute(INSERT).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(count(&client, "charges").await, 3);
}
