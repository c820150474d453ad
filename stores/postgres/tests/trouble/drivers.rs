//! A service with only `sqlx`, and calls in a transaction of any driver.

use std::assert_matches;

use mainstay::coordination::{FencingToken, LeaseStore as _};
use mainstay::idempotency::{Store as _, Stored, Tombstone};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Call, Database, Error, PostgresLease, PostgresStore, Tables};
use sqlx::{PgPool, PgTransaction};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tower::{BoxError, service_fn};

use super::support::Postgres;
use super::{claim, record, sqlx_pool, timing};

fn relay(outbox: &Outbox<PgPool>) -> UnboundedReceiver<Delivery> {
    let (sender, deliveries) = unbounded_channel();
    let service = service_fn(move |delivery| {
        let sent = sender.send(delivery).map_err(BoxError::from);
        async { sent }
    });
    let relay = Relay::new("test", outbox.clone(), service, RelayConfig::default());
    tokio::spawn(relay.unwrap().run(std::future::pending()));
    deliveries
}

/// Has every character that needs an escape.
fn message() -> Message {
    let bytes: Vec<u8> = (0..=255).collect();
    let message = Message::new("Ä 'topic'", bytes.clone()).with_key("a/\"b\"");
    let message = message.with_header("{\"a\\\", b}", bytes);
    message.with_header("NULL", "").with_header("", "")
}

/// Runs a call as the page shows for other drivers: all parameters are text.
async fn run(transaction: &mut PgTransaction<'_>, call: Call) -> Result<String, String> {
    let sql = call.sql();
    let query = sqlx::query_scalar(sqlx::AssertSqlSafe(sql)).persistent(false);
    let arguments = call.arguments().into_iter();
    let query = arguments.fold(query, sqlx::query::QueryScalar::bind);
    let result = query.fetch_one(&mut **transaction).await;
    result.map_err(|error| error.as_database_error().unwrap().code().unwrap().into())
}

#[tokio::test]
async fn transactions_of_other_drivers_finish_fence_and_stage() {
    let postgres = Postgres::start().await;
    let pool = sqlx_pool(postgres.server.address(), 4);
    let tables = Tables::new("it's \"$$\" \\", "$migration$%s").unwrap();
    let database = Database::new(pool.clone()).tables(tables).prepared();
    for _ in 0..2 {
        database.migrate().await.unwrap();
    }
    let store = PostgresStore::new(&database);
    let outbox = Outbox::named(&database, "mainstay.outbox_a").unwrap();
    let mut deliveries = relay(&outbox);
    let mut lease = PostgresLease::new(&database, "a")
        .unwrap()
        .timing(timing(60));
    let (fence, token) = (lease.fence(), lease.acquire(None).await.unwrap().token);
    let stale = FencingToken::from_number(u64::MAX).unwrap();

    let first = claim();
    store.claim(&first).await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    fence.check_sqlx_0_9(&mut transaction, token).await.unwrap();
    let id = outbox
        .stage_sqlx_0_9(&mut transaction, message())
        .await
        .unwrap();
    let finished = store.finish_in_sqlx_0_9(&mut transaction, &first, record("1"));
    finished.await.unwrap();
    transaction.commit().await.unwrap();
    let delivery = deliveries.recv().await.unwrap();
    assert_eq!((delivery.id(), delivery.message()), (&*id, &message()));
    assert_eq!(store.stored(&first).await.unwrap(), Some(record("1")));

    let mut transaction = pool.begin().await.unwrap();
    let finished = store
        .finish_in_sqlx_0_9(&mut transaction, &first, record("2"))
        .await;
    assert_matches!(finished, Err(Error::AlreadyFinished));
    transaction.rollback().await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    let checked = fence.check_sqlx_0_9(&mut transaction, stale).await;
    assert_matches!(checked, Err(Error::Stale));
    transaction.rollback().await.unwrap();

    for result in [
        record("\0\\"),
        record(""),
        Stored::Tombstone(Tombstone::TooLarge),
    ] {
        let claim = claim();
        store.claim(&claim).await.unwrap();
        let mut transaction = pool.begin().await.unwrap();
        let (check, send) = (fence.check_call(token), outbox.stage_call(message()));
        run(&mut transaction, check).await.unwrap();
        let id = run(&mut transaction, send).await.unwrap();
        let finish = store.finish_call(&claim, result.clone());
        run(&mut transaction, finish).await.unwrap();
        transaction.commit().await.unwrap();
        let delivery = deliveries.recv().await.unwrap();
        assert_eq!((delivery.id(), delivery.message()), (&*id, &message()));
        assert_eq!(store.stored(&claim).await.unwrap(), Some(result));
    }
    let other = super::duplicate(&first);
    is_rejected(&pool, store.finish_call(&first, record("2")), "MS001").await;
    is_rejected(&pool, store.finish_call(&other, record("2")), "MS002").await;
    is_rejected(&pool, fence.check_call(stale), "MS003").await;
}

async fn is_rejected(pool: &PgPool, call: Call, code: &str) {
    let mut transaction = pool.begin().await.unwrap();
    assert_eq!(run(&mut transaction, call).await.unwrap_err(), code);
}
