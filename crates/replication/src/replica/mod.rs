//! The replicas of a [`Register`](crate::Register): their service, messages and stores.
//!
//! A transport needs [`ReplicaRequest`] and [`ReplicaResponse`]. A new store implements
//! [`ReplicaStore`].

mod entry;
mod memory;
mod message;
mod service;
mod tree;

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tower::BoxError;

pub use entry::{Entry, Key, Tag};
pub use memory::MemoryStore;
pub use message::{Ask, MAX_MESSAGE_BYTES, ReplicaRequest, ReplicaResponse, Reply};
pub use service::{ReplicaError, ReplicaService};
pub use tree::{LEAVES_PER_BUCKET, Node};

pub(crate) use entry::check_value;
pub(crate) use message::{PAGE, VERSION};
pub(crate) use tree::Hashes;

/// The number of a replica. It belongs to the replica's data, and not to a process or an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReplicaId(pub u32);

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The data of one replica, for any number of registers.
///
/// A method may return data or confirm a write only when that data is durable. Each method is
/// atomic, also if its future is dropped.
///
/// **Keep rows out of the errors.** Their texts are logged, and
/// [`without_secrets`](mainstay::telemetry::without_secrets) does not remove personal data.
pub trait ReplicaStore: Send + Sync + 'static {
    /// Returns the id of the replica.
    fn id(&self) -> ReplicaId;

    /// Returns a random number that was chosen when the empty store was created. Clients use it to
    /// detect that the data was lost.
    fn incarnation(&self) -> u32;

    /// Stores `layout` unless the register has one. Returns the stored layout.
    fn join(
        &self,
        register: &str,
        layout: &str,
    ) -> impl Future<Output = Result<String, BoxError>> + Send;

    /// Returns the entry of a key.
    fn get(
        &self,
        register: &str,
        key: &Key,
    ) -> impl Future<Output = Result<Option<Entry>, BoxError>> + Send;

    /// Stores `entry`, unless the key has an entry with the same or a larger tag.
    fn put(
        &self,
        register: &str,
        key: &Key,
        entry: &Entry,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;

    /// Returns the buckets that have entries, each with the XOR of their [`Key::digest`]s.
    ///
    /// Every repair calls this. So update the hashes in `put`, and do not read the entries here.
    fn buckets(
        &self,
        register: &str,
    ) -> impl Future<Output = Result<Vec<(u16, u64)>, BoxError>> + Send;

    /// Returns the first `limit` keys in `leaves` that follow `after`, in the order of [`Key`].
    fn tags(
        &self,
        register: &str,
        leaves: Range<u16>,
        after: Option<&Key>,
        limit: u16,
    ) -> impl Future<Output = Result<Vec<(Key, Tag)>, BoxError>> + Send;
}
