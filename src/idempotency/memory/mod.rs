//! The store in the memory of this process.

mod capacity;
mod config;
mod hash;
mod index;
mod listener;
#[cfg(all(test, mainstay_loom))]
mod loom_tests;
mod shard;
mod store;
#[cfg(all(test, not(mainstay_loom)))]
mod store_tests;

pub use capacity::MemorySnapshot;
pub use config::MemoryStoreConfig;
pub use store::MemoryStore;
