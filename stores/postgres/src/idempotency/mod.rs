//! Idempotency keys in a table.

mod cleanup;
mod entry;
mod finish;
mod pending_results;
mod recent;
mod statements;
mod store;
mod unconfirmed;
mod updates;

pub use store::PostgresStore;
