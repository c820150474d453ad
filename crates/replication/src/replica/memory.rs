//! A store in memory.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::{Bound, Range};

use bytes::Bytes;
use mainstay::Rng;
use parking_lot::Mutex;
use tower::BoxError;

use super::{Entry, Key, LEAVES_PER_BUCKET, ReplicaId, ReplicaStore, Tag};

/// The bytes that an entry counts besides its key and value.
const ENTRY_BYTES: usize = 192;
/// The bytes that an empty register counts.
const REGISTER_BYTES: usize = 2048;

/// The data of a replica in memory. It is lost when the process ends.
///
/// **Do not restart such a replica while the others continue.** It would take part in quorums
/// without the writes that it has confirmed. The page of [`Register`](crate::Register) shows how
/// to replace it.
pub struct MemoryStore {
    id: ReplicaId,
    incarnation: u32,
    max_bytes: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    registers: HashMap<String, Contents>,
    bytes: usize,
}

#[derive(Default)]
struct Contents {
    layout: String,
    entries: BTreeMap<Key, Entry>,
    buckets: BTreeMap<u16, u64>,
}

impl MemoryStore {
    /// Creates the empty store of a replica.
    pub fn new(id: ReplicaId) -> Self {
        Self {
            id,
            incarnation: (Rng::thread().unique() >> 96) as u32,
            max_bytes: 256 << 20,
            state: Mutex::default(),
        }
    }

    /// Sets the capacity. Default: 256 MiB. An entry counts its key, its value and 192 bytes, and a
    /// register counts 2 KiB. A full store rejects writes that need more bytes, and evicts nothing.
    #[must_use]
    pub const fn max_bytes(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    /// Replaces `old` bytes of `total` by `new` bytes, if they fit.
    fn resize(&self, total: &mut usize, old: usize, new: usize) -> Result<(), BoxError> {
        let (bytes, max) = (
            total.saturating_sub(old).saturating_add(new),
            self.max_bytes,
        );
        if bytes > max {
            return Err(format!("the store needs {bytes} bytes, but max_bytes is {max}").into());
        }
        *total = bytes;
        Ok(())
    }

    fn view<T: Default>(&self, register: &str, view: impl FnOnce(&Contents) -> T) -> T {
        let state = self.state.lock();
        state.registers.get(register).map_or_default(view)
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl ReplicaStore for MemoryStore {
    fn id(&self) -> ReplicaId {
        self.id
    }

    fn incarnation(&self) -> u32 {
        self.incarnation
    }

    async fn join(&self, register: &str, layout: &str) -> Result<String, BoxError> {
        let mut state = self.state.lock();
        if let Some(contents) = state.registers.get(register) {
            return Ok(contents.layout.clone());
        }
        self.resize(&mut state.bytes, 0, REGISTER_BYTES)?;
        let contents = state.registers.entry(register.to_owned()).or_default();
        layout.clone_into(&mut contents.layout);
        Ok(layout.to_owned())
    }

    async fn get(&self, register: &str, key: &Key) -> Result<Option<Entry>, BoxError> {
        Ok(self.view(register, |contents| contents.entries.get(key).cloned()))
    }

    async fn put(&self, register: &str, key: &Key, entry: &Entry) -> Result<(), BoxError> {
        // Copied, because a small slice would keep its whole buffer alive.
        let (tag, value) = (
            entry.tag,
            entry.value.as_deref().map(Bytes::copy_from_slice),
        );
        let State { registers, bytes } = &mut *self.state.lock();
        let contents = registers.get_mut(register);
        let contents = contents.ok_or("the register has no layout; call `join` first")?;
        let old = contents.entries.get(key);
        if old.is_some_and(|old| old.tag >= tag) {
            return Ok(());
        }
        self.resize(bytes, old.map_or(0, |old| size(key, old)), size(key, entry))?;
        let bucket = contents.buckets.entry(key.leaf() / LEAVES_PER_BUCKET);
        *bucket.or_default() ^= old.map_or(0, |old| key.digest(old.tag)) ^ key.digest(tag);
        contents.entries.insert(key.clone(), Entry { tag, value });
        Ok(())
    }

    async fn buckets(&self, register: &str) -> Result<Vec<(u16, u64)>, BoxError> {
        let buckets = self.view(register, |contents| contents.buckets.clone());
        Ok(buckets.into_iter().collect())
    }

    async fn tags(
        &self,
        register: &str,
        leaves: Range<u16>,
        after: Option<&Key>,
        limit: u16,
    ) -> Result<Vec<(Key, Tag)>, BoxError> {
        let first = Key::before(leaves.start);
        let after = after.map_or(&first, |after| after.max(&first));
        Ok(self.view(register, |contents| {
            let entries = &contents.entries;
            let entries = entries.range((Bound::Excluded(after), Bound::Unbounded));
            let entries = entries.take_while(|(key, _)| key.leaf() < leaves.end);
            let tags = entries.map(|(key, entry)| (key.clone(), entry.tag));
            tags.take(limit.into()).collect()
        }))
    }
}

/// Manual impl: keys and values do not belong in logs.
impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("MemoryStore");
        debug.field("id", &self.id).finish_non_exhaustive()
    }
}

fn size(key: &Key, entry: &Entry) -> usize {
    let value = entry.value.as_ref().map_or(0, Bytes::len);
    let bytes = key.as_str().len().saturating_add(value);
    bytes.saturating_add(ENTRY_BYTES)
}
