//! The parts of the driver that are particular to `sqlx` 0.9.

#[cfg_attr(
    feature = "sqlx",
    expect(clippy::duplicate_mod, reason = "compiled once for each version")
)]
#[path = "sqlx.rs"]
mod shared;

use sqlx_0_9 as sqlx;

use super::Row::Sqlx0_9 as AnyRow;

pub(crate) use shared::Pooled;
pub(super) use shared::decode;

/// This version leaks no transaction, so an open one is the user's unfinished work.
pub(crate) const LEAKS_TRANSACTIONS: bool = false;

/// The only variable parts of our statements are the quoted names of [`Tables`](crate::Tables).
const fn statement(sql: &str) -> sqlx::AssertSqlSafe<&str> {
    sqlx::AssertSqlSafe(sql)
}
