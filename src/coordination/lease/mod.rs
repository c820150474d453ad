//! Lease stores: the trait, its errors, and the store that uses a folder.

mod diagnosis;
mod disk_work;
mod folder;
mod mount;
mod store;

pub(super) use diagnosis::{Diagnosis, LastDiagnosis, NoMajority};
pub use folder::FolderLease;
pub(super) use folder::file_name;
pub use store::{AcquireError, LeaseStore, RenewError, Safety};
