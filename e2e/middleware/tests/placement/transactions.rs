//! axum-sqlx-tx, on SQLite.
//!
//! SQLite runs in its own thread, so a paused clock would skip to the pool's timeout. These tests
//! wait for events instead.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use axum::middleware::from_extractor_with_state;
use axum::routing::{MethodRouter, post};
use axum_sqlx_tx::{Error, State};
use sqlx::Executor;
use sqlx::sqlite::{Sqlite, SqlitePool, SqlitePoolOptions};
use tokio::sync::{Mutex, Notify};

use crate::app::{Side, keys, place, waiting_keys};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

type Tx = axum_sqlx_tx::Tx<Sqlite>;

// A deferred foreign key is checked only by the commit.
const SCHEMA: &str = "
    create table products (name text primary key);
    create table orders (product references products deferrable initially deferred);
    insert into products values ('tea');
";

#[derive(Clone)]
struct Shop {
    pool: SqlitePool,
    inserted: Arc<Notify>,
    /// While a test holds this lock, the handler waits after its insert.
    pause: Arc<Mutex<()>>,
}

impl Shop {
    async fn new() -> Self {
        // With one connection, a test's query waits until the request's transaction has ended.
        let options = SqlitePoolOptions::new().max_connections(1);
        let pool = options.connect("sqlite::memory:").await.unwrap();
        pool.execute(SCHEMA).await.unwrap();
        Self {
            pool,
            inserted: Arc::default(),
            pause: Arc::default(),
        }
    }

    fn client(&self, side: Side, handler: MethodRouter<State<Sqlite>>) -> Client {
        let (state, transactions) = Tx::setup(self.pool.clone());
        // Duplicates wait, so that a test can retry without sleeping.
        let app = place(
            transactions,
            side,
            waiting_keys(),
            handler.with_state(state),
        );
        Client::new(app.layer(Extension(self.clone())))
    }

    async fn leave_before_the_commit(&self, client: &Client) {
        let _pause = self.pause.lock().await;
        client.leave_at(self.inserted.notified()).await;
    }

    async fn fail_the_commit(&self) {
        self.pool.execute("delete from products").await.unwrap();
    }

    async fn insert_order(&self, tx: &mut Tx) {
        let insert = sqlx::query("insert into orders values ('tea')");
        insert.execute(tx).await.unwrap();
        self.inserted.notify_one();
        drop(self.pause.lock().await);
    }

    async fn orders(&self) -> u32 {
        let count = sqlx::query_scalar("select count(*) from orders");
        count.fetch_one(&self.pool).await.unwrap()
    }
}

/// Relies on the middleware to commit.
async fn order(shop: Extension<Shop>, mut tx: Tx) -> StatusCode {
    shop.insert_order(&mut tx).await;
    StatusCode::CREATED
}

async fn order_and_commit(shop: Extension<Shop>, mut tx: Tx) -> Result<StatusCode, Error> {
    shop.insert_order(&mut tx).await;
    tx.commit().await?;
    Ok(StatusCode::CREATED)
}

/// Returns the number of connections that one request opens, if a middleware uses `Tx` too.
async fn connections_of_a_request(side: Side) -> u32 {
    let pool = SqlitePool::connect_lazy("sqlite::memory:").unwrap();
    let (state, transactions) = Tx::setup(pool.clone());
    let middleware = (
        transactions,
        from_extractor_with_state::<Tx, _>(state.clone()),
    );
    let handler = post(async |_: Tx| StatusCode::CREATED).with_state(state);
    let client = Client::new(place(middleware, side, keys(), handler));
    assert_eq!(client.send().await.status, Fresh(201));
    pool.size()
}

// Row: transactions, sessions
#[tokio::test]
async fn commit_in_handler_writes_once_if_the_client_stays() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Outside, post(order_and_commit));
    assert_eq!(client.send().await.status, Fresh(201));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn commit_in_handler_keeps_the_write_if_the_client_leaves() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Outside, post(order_and_commit));
    shop.leave_before_the_commit(&client).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn commit_inside_keeps_the_write_if_the_client_leaves() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Inside, post(order));
    shop.leave_before_the_commit(&client).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn commit_outside_loses_the_write_if_the_client_leaves() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Outside, post(order));
    shop.leave_before_the_commit(&client).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn failed_commit_in_handler_is_replayed_as_a_failure() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Outside, post(order_and_commit));
    shop.fail_the_commit().await;
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(500));
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn failed_commit_inside_is_replayed_as_a_failure() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Inside, post(order));
    shop.fail_the_commit().await;
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(500));
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn failed_commit_outside_is_replayed_as_a_success() {
    let shop = Shop::new().await;
    let client = shop.client(Side::Outside, post(order));
    shop.fail_the_commit().await;
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn transactions_on_both_sides_need_two_connections() {
    assert_eq!(connections_of_a_request(Side::Outside).await, 1);
    assert_eq!(connections_of_a_request(Side::Both).await, 2);
}
