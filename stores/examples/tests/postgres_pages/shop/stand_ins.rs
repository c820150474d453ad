//! The parts that the page leaves to its reader. The test controls them through the environment.

use std::env;
use std::future::pending;

use deadpool_postgres::{Manager, Pool};
use mainstay::idempotency::{IdempotencyConfig, OnLeaseExpired};
use mainstay_postgres::{Database, PostgresStore};
use mainstay_store_tests::{LONG_TTL, is_thorough};
use tower::BoxError;

use super::Order;

pub(super) const ADDRESS: &str = "SHOP_ADDRESS";
pub(super) const BANK: &str = "SHOP_BANK";
pub(super) const DATABASE: &str = "SHOP_DATABASE";
/// Has one of the values below, or is empty.
pub(super) const VARIANT: &str = "SHOP_VARIANT";

pub(super) const HANGS_AFTER_SAVING: &str = "hangs-after-saving";
pub(super) const HANGS_AFTER_PAYING: &str = "hangs-after-paying";
/// Each route has `at_most_once`, as in the shop of 0.3.0.
pub(super) const AT_MOST_ONCE: &str = "at-most-once";

pub(super) const TABLES: &str = "
    CREATE TABLE orders (key text PRIMARY KEY, item text, cents bigint, is_paid boolean);
    CREATE TABLE reviews (text text)";

fn is_variant(name: &str) -> bool {
    env::var(VARIANT).unwrap() == name
}

async fn hang_in(variant: &str) {
    if is_variant(variant) {
        pending::<()>().await;
    }
}

fn pool() -> Pool {
    let url = env::var(DATABASE).unwrap();
    let manager = Manager::new(url.parse().unwrap(), tokio_postgres::NoTls);
    Pool::builder(manager).max_size(2).build().unwrap()
}

pub(super) fn store() -> PostgresStore {
    PostgresStore::new(&Database::new(pool()))
}

pub(super) fn client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

/// Only the long form of the test waits for the page's own lease of 30 s.
pub(super) fn adjust(mut config: IdempotencyConfig) -> IdempotencyConfig {
    if !is_thorough() {
        config = config.lease(LONG_TTL);
    }
    if is_variant(AT_MOST_ONCE) {
        config = config.on_lapse(OnLeaseExpired::Indeterminate);
    }
    config
}

pub(super) struct Orders(Pool);

impl Orders {
    pub(super) fn new() -> Self {
        Self(pool())
    }

    /// Returns the first order with this key.
    pub(super) async fn save(&self, key: &str, new: Order) -> Result<Order, BoxError> {
        let client = self.0.get().await?;
        let insert = "INSERT INTO orders VALUES ($1, $2, $3, false) ON CONFLICT (key) DO NOTHING";
        let cents = i64::try_from(new.cents)?;
        client.execute(insert, &[&key, &new.item, &cents]).await?;
        hang_in(HANGS_AFTER_SAVING).await;
        let select = "SELECT item, cents, is_paid FROM orders WHERE key = $1";
        let row = client.query_one(select, &[&key]).await?;
        Ok(Order {
            item: row.get("item"),
            cents: row.get::<_, i64>("cents").try_into()?,
            is_paid: row.get("is_paid"),
        })
    }

    pub(super) async fn mark_paid(&self, key: &str) -> Result<(), BoxError> {
        let update = "UPDATE orders SET is_paid = true WHERE key = $1";
        self.0.get().await?.execute(update, &[&key]).await?;
        hang_in(HANGS_AFTER_PAYING).await;
        Ok(())
    }
}

pub(super) async fn save_review(text: String) {
    let client = pool().get().await.unwrap();
    let insert = "INSERT INTO reviews VALUES ($1)";
    client.execute(insert, &[&text]).await.unwrap();
    hang_in(HANGS_AFTER_SAVING).await;
}
