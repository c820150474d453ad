//! The parts of the driver that are particular to `sqlx` 0.8.

#[path = "sqlx.rs"]
mod shared;

use ::sqlx;

use super::Row::Sqlx as AnyRow;

pub(crate) use shared::Pooled;
pub(super) use shared::decode;

/// A cancelled `begin` returns its connection to the pool inside a transaction.
pub(crate) const LEAKS_TRANSACTIONS: bool = true;

const fn statement(sql: &str) -> &str {
    sql
}
