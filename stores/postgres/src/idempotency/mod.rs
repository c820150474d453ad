//! Idempotency keys in a table.

mod cleanup;
mod entry;
mod finish;
mod offers;
mod statements;
mod store;

pub use store::PostgresStore;
