//! The parts of the driver that are particular to `sqlx` 0.8.

#[path = "sqlx.rs"]
mod shared;

use ::sqlx;

use super::Row::Sqlx as AnyRow;

pub(super) use shared::decode;

const fn statement(sql: &str) -> &str {
    sql
}
