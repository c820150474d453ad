//! The tables of a shop, a warehouse and a bank. No transaction writes those of two services.

use deadpool_postgres::Pool;
use mainstay_postgres::{Database, Tables};
use mainstay_store_examples::{pool, with_parameter};
use tokio_postgres::Transaction;
use tower::BoxError;

pub(crate) const ORDERS: i32 = 40;

/// Each fifth customer has no money, and each seventh order has no address.
const TABLES: &str = "
CREATE TABLE received (service text, event text, PRIMARY KEY (service, event));
CREATE TABLE orders (id integer PRIMARY KEY);
CREATE TABLE stock AS SELECT id, 0 AS reserved, 0 AS shipped FROM generate_series(1, 40) id;
CREATE TABLE accounts AS SELECT id, 0 AS charged, id % 5 > 0 AS has_money FROM stock";

/// A change of one service's table.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    Order,
    Reserve,
    Release,
    Charge,
    Refund,
    Ship,
}

/// Connects to the server, with all tables in `schema`.
pub(crate) fn connect(url: &str, schema: &str) -> Result<(Pool, Database), BoxError> {
    let url = with_parameter(url, &format!("options=-csearch_path%3D{schema}"));
    // The relays get their own pool, so that they never wait for a handler's connection.
    let database = Database::new(pool(&url, 8)?).tables(Tables::new(schema, "")?);
    Ok((pool(&url, 8)?, database))
}

/// Returns the name of a schema for this run.
pub(crate) fn new_schema() -> String {
    format!("checkout_{:x}", mainstay::Rng::thread().bits())
}

pub(crate) async fn create(pool: &Pool) -> Result<(), BoxError> {
    let client = pool.get().await?;
    client.batch_execute(TABLES).await?;
    Ok(())
}

/// Records that a service has received an event. Returns false for a duplicate, however late.
pub(crate) async fn receive(
    transaction: &Transaction<'_>,
    service: &str,
    event: &str,
) -> Result<bool, BoxError> {
    let insert = "INSERT INTO received VALUES ($1, $2) ON CONFLICT DO NOTHING";
    Ok(transaction.execute(insert, &[&service, &event]).await? == 1)
}

/// Applies an action. Returns false if it is declined. A second call would apply it again.
pub(crate) async fn apply(
    transaction: &Transaction<'_>,
    action: Action,
    order: i32,
) -> Result<bool, BoxError> {
    let sql = match action {
        Action::Order => "INSERT INTO orders (id) VALUES ($1)",
        Action::Reserve => "UPDATE stock SET reserved = reserved + 1 WHERE id = $1",
        Action::Release => "UPDATE stock SET reserved = reserved - 1 WHERE id = $1",
        Action::Charge => "UPDATE accounts SET charged = charged + 1 WHERE id = $1 AND has_money",
        Action::Refund => "UPDATE accounts SET charged = charged - 1 WHERE id = $1",
        Action::Ship => "UPDATE stock SET shipped = shipped + 1 WHERE id = $1 AND id % 7 > 0",
    };
    let changed_rows = transaction.execute(sql, &[&order]).await?;
    Ok(changed_rows == 1)
}

/// Checks that each order has all three effects once, or none. Then removes the schema.
pub(crate) async fn audit(pool: &Pool, schema: &str) -> Result<(), BoxError> {
    let client = pool.get().await?;
    let effects = "SELECT count(*) FILTER (WHERE (reserved, charged, shipped) = (1, 1, 1)),
            count(*) FILTER (WHERE (reserved, charged, shipped) = (0, 0, 0))
        FROM orders JOIN stock USING (id) JOIN accounts USING (id)";
    let row = client.query_one(effects, &[]).await?;
    let whole: i64 = row.get(0);
    let undone: i64 = row.get(1);
    println!("{ORDERS} orders: {whole} have each effect once, and {undone} have none");
    // Eight customers have no money, and four further orders have no address.
    if whole != 28 || undone != 12 {
        return Err(format!("expected 28 and 12; see the schema {schema}").into());
    }
    let remove = format!("DROP SCHEMA {schema} CASCADE");
    client.batch_execute(&remove).await?;
    Ok(())
}
