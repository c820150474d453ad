//! Leases for leader elections.

mod fence;
mod row;
mod statements;
mod store;

pub use fence::Fence;
pub use store::PostgresLease;
