//! Token stores, which keep the highest fencing token through a crash.

pub(super) mod access;
mod ephemeral;
mod file;
mod journal;
mod token_store;

pub use ephemeral::EphemeralTokenStore;
pub use file::FileTokenStore;
pub use token_store::{StoreError, TokenRecord, TokenStore};
