//! One transaction commits for a key, at each isolation level.

use mainstay::idempotency::{Claim, Claimed, Fenced, OnLeaseExpired, Store as _};
use mainstay_postgres::{Error, PostgresStore};
use tokio_postgres::IsolationLevel::{self, ReadCommitted, RepeatableRead, Serializable};
use tokio_postgres::{Client, Transaction};

use super::support::Postgres;
use super::{claim, count, duplicate, record};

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
    let Some(postgres) = Postgres::start().await else {
        return;
    };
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
        assert!(
            matches!(finished, Err(Error::AlreadyFinished)),
            "{finished:?}"
        );
        retry.commit().await.unwrap();
        assert_eq!(store.stored(&claim).await.unwrap(), Some(record("1")));
    }
    assert_eq!(count(&one, "charges").await, 3);

    for level in [ReadCommitted, RepeatableRead, Serializable] {
        let (lease, on_lapse) = (std::time::Duration::ZERO, OnLeaseExpired::TakeOver);
        let lapsed = Claim {
            lease,
            on_lapse,
            ..claim()
        };
        store.claim(&lapsed).await.unwrap();
        let late = charge(&mut one, level).await;
        let taken = store.claim(&duplicate(&lapsed)).await.unwrap();
        assert_eq!(taken, Claimed::Acquired { attempt: 2 });
        let finished = store.finish_in(&late, &lapsed, record("late")).await;
        assert!(finished.is_err(), "{level:?}");
        late.commit().await.unwrap();
        assert_eq!(store.stored(&lapsed).await.unwrap(), None);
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
