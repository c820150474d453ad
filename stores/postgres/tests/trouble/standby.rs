//! No result is replayed that the synchronous standby lacks.

use std::time::Duration;

use mainstay::idempotency::{Claimed, Store as _};
use mainstay_postgres::{Database, PostgresStore};
use mainstay_store_tests::postgres;

use super::support::pool;
use super::{claim, count, duplicate, eventually, record};

const STALLED: &str = "pg_stat_activity WHERE wait_event = 'SyncRep'";

#[tokio::test]
async fn result_is_not_replayed_until_the_standby_has_it() {
    for ending in ["pg_terminate_backend", "pg_cancel_backend", "restart"] {
        let mut primary = postgres(&["synchronous_standby_names=*"]).await;
        let mut standby = primary.replica(&[]).await;
        let pool = pool(primary.server.address(), 8);
        let database = Database::new(pool.clone());
        database.migrate().await.unwrap();
        let store = PostgresStore::new(&database);
        let first = claim();
        store.claim(&first).await.unwrap();

        standby.server.kill();
        let admin = pool.get().await.unwrap();
        let mut client = pool.get().await.unwrap();
        let transaction = client.transaction().await.unwrap();
        store
            .finish_in(&transaction, &first, record("paid"))
            .await
            .unwrap();
        let end_the_wait = async {
            eventually(async || count(&admin, STALLED).await == 1).await;
            if ending == "restart" {
                primary.server.kill();
                primary.server.restart().await;
            } else {
                let end = format!("SELECT {ending}(pid) FROM {STALLED}");
                admin.batch_execute(&end).await.unwrap();
            }
        };
        let (_, ()) = tokio::join!(transaction.commit(), end_the_wait);
        drop((admin, client));
        eventually(async || {
            let Ok(client) = pool.get().await else {
                return false;
            };
            let visible = "SELECT FROM mainstay.idempotency WHERE record IS NOT NULL";
            client
                .execute(visible, &[])
                .await
                .is_ok_and(|rows| rows == 1)
        })
        .await;

        let hasty = PostgresStore::new(&database.time_limit(Duration::from_millis(500)));
        let again = duplicate(&first);
        let (replayed, stored, finished) = tokio::join!(
            hasty.claim(&again),
            hasty.stored(&first),
            hasty.finish(&first, record("again"))
        );
        assert!(replayed.is_err(), "{ending}: {replayed:?}");
        assert!(finished.is_err(), "{ending}: {finished:?}");
        assert!(stored.is_err(), "{ending}: {stored:?}");

        standby.server.restart().await;
        let done = Claimed::Done(record("paid"));
        eventually(async || {
            store
                .claim(&again)
                .await
                .is_ok_and(|claimed| claimed == done)
        })
        .await;
    }
}
