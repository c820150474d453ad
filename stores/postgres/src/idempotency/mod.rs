//! Idempotency keys in a table.

mod cleanup;
mod doubts;
mod entry;
mod finish;
mod offers;
mod recent;
mod statements;
mod store;
mod updates;

pub use store::PostgresStore;
