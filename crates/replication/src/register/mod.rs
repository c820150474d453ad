//! The client of a quorum register. It follows Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly
//! in Message-Passing Systems" (1995), with several writers.
//!
//! Invariants of the default mode:
//!
//! 1. An operation returns only when W replicas have its entry or a newer one.
//! 2. An operation first reads R replicas. With R + W > N, it finds the tag of every operation that
//!    has returned, or a larger one.
//! 3. A write has a larger tag than all that it found, and no other write has the same tag.
//! 4. An operation needs R or W replicas, and one of the two is a majority. Each replica accepts
//!    one layout, so only clients with the same members and the same W succeed.

mod config;
mod error;
mod peer;
mod repair;
mod round;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay::telemetry::with_metrics_adapter;
use mainstay::{ConfigError, Executed};
use tokio::time::Instant;
use tower::{BoxError, Service};

use crate::clock::{HybridStamp, LogicalClock as _};
use crate::replica::{Entry, Key, ReplicaRequest, ReplicaResponse, Tag, check_value};
use crate::{MemoryStore, ReplicaId, ReplicaService, check_name};

pub use config::RegisterConfig;
pub use error::RegisterError;

use peer::Peer;
use round::Round;

const MAX_REPLICAS: usize = 15;
/// Replaces longer timeouts, which an `Instant` may be unable to hold.
const YEAR: Duration = Duration::from_hours(365 * 24);

#[cfg_attr(all(doc, not(doctest)), doc = include!("../guide/links/docs-register.in"))]
#[doc = include_str!("../../docs/register.md")]
#[derive(Clone, Debug)]
pub struct Register {
    name: Arc<str>,
    peers: Arc<[Arc<Peer>]>,
    read: usize,
    write: usize,
    config: RegisterConfig,
}

impl Register {
    /// Creates a register with three replicas in the memory of this process. Clones share them.
    ///
    /// # Errors
    /// The same as for [`new`](Self::new).
    pub fn in_process(name: &str, config: RegisterConfig) -> Result<Self, ConfigError> {
        let replica = |id| (id, ReplicaService::new(MemoryStore::new(id)));
        Self::new(name, [1, 2, 3].map(ReplicaId).map(replica), config)
    }

    /// Creates a client of the register `name`. Each service is a [`ReplicaService`], or a
    /// transport to one, with any layers around it.
    ///
    /// # Errors
    /// Returns an error if a setting is out of range, or unless there are 1 to 15 replicas with
    /// distinct ids. The name must have 1 to 64 ASCII letters, digits, `.`, `_` and `-`.
    pub fn new<S>(
        name: &str,
        replicas: impl IntoIterator<Item = (ReplicaId, S)>,
        config: RegisterConfig,
    ) -> Result<Self, ConfigError>
    where
        S: Service<ReplicaRequest, Response = ReplicaResponse> + Clone + Send + 'static,
        S::Error: Into<BoxError>,
        S::Future: Send,
    {
        check_name("name", name)?;
        let mut replicas: Vec<_> = replicas.into_iter().take(MAX_REPLICAS + 1).collect();
        replicas.sort_by_key(|(id, _)| *id);
        let ids: Vec<_> = replicas.iter().map(|(id, _)| id.to_string()).collect();
        let ids = ids.join(",");
        let are_distinct = replicas.is_sorted_by(|(first, _), (second, _)| first < second);
        if !are_distinct || !(1..=MAX_REPLICAS).contains(&replicas.len()) {
            let allowed = "1 to 15 distinct ids";
            return Err(ConfigError::new("replicas", format!("[{ids}]"), allowed));
        }
        let (read, write) = config.quorums(replicas.len())?;
        let layout = format!("{write} of {ids}");
        let peer = |(id, service)| Peer::new(id, service, name, &layout);
        Ok(Self {
            name: name.into(),
            peers: replicas.into_iter().map(peer).collect(),
            read,
            write,
            config,
        })
    }

    /// Returns the value of a key, or `None` if it was never written or is deleted.
    ///
    /// # Errors
    /// Returns an error if the key is out of range, or if too few replicas respond.
    pub async fn read(&self, key: &str) -> Result<Option<Bytes>, RegisterError> {
        self.counted("read", self.read_entry(key).await)
            .map(|entry| entry?.value)
    }

    /// Sets the value of a key. If this future is dropped, the write may still take effect.
    ///
    /// # Errors
    /// Returns an error if the key or the value is out of range, or if too few replicas respond.
    /// The write may still take effect: see [`RegisterError::executed`].
    pub async fn write(&self, key: &str, value: impl Into<Bytes>) -> Result<(), RegisterError> {
        let value = Some(value.into());
        self.counted("write", self.write_entry(key, value).await)
    }

    /// Removes the value of a key. The replicas keep the key, so that no repair restores the value.
    ///
    /// # Errors
    /// The same as for [`write`](Self::write).
    pub async fn delete(&self, key: &str) -> Result<(), RegisterError> {
        self.counted("delete", self.write_entry(key, None).await)
    }

    async fn read_entry(&self, key: &str) -> Result<Option<Entry>, RegisterError> {
        let key = key.parse().map_err(RegisterError::Invalid)?;
        let (until, is_eventual) = (self.deadline(), self.config.clock.is_some());
        // With W replies that agree, no second round is needed.
        let needed = if is_eventual {
            self.read
        } else {
            self.read.max(self.write)
        };
        let round = self.find(&key, needed, until).await?;
        let newest = newest(&round).cloned();
        match &newest {
            Some(entry) if !is_eventual => {
                let holders = round.replies.iter();
                let holders = holders.filter(|(_, found)| tag(found.as_ref()) == Some(entry.tag));
                let holders: Vec<_> = holders.map(|(peer, _)| peer.id).collect();
                if holders.len() < self.write {
                    round.detach();
                    self.store(&key, entry, &holders, until, Executed::No)
                        .await?;
                    return Ok(newest);
                }
            }
            Some(entry) => self.observe(entry.tag),
            None => {}
        }
        repair::after_read(&key, newest.as_ref(), round, until);
        Ok(newest)
    }

    async fn write_entry(&self, key: &str, value: Option<Bytes>) -> Result<(), RegisterError> {
        let key = key.parse().map_err(RegisterError::Invalid)?;
        let checked = value.as_deref().map_or(Ok(()), check_value);
        checked.map_err(RegisterError::Invalid)?;
        let until = self.deadline();
        let round = self.find(&key, self.read, until).await?;
        let tag = self.tag_after(tag(newest(&round)));
        round.detach();
        let entry = Entry { tag, value };
        self.store(&key, &entry, &[], until, Executed::Unknown)
            .await
    }

    /// Reads the entries of `needed` replicas.
    async fn find(
        &self,
        key: &Key,
        needed: usize,
        until: Instant,
    ) -> Result<Round<Option<Entry>>, RegisterError> {
        let mut round = Round::new(&*self.peers, |peer| peer.get(key, until));
        let reached = round.quorum(needed).await;
        reached.map_err(|failures| failures.error(needed, Executed::No))?;
        Ok(round)
    }

    /// Sends `entry` to all replicas except its `holders`, and waits until W replicas have it.
    async fn store(
        &self,
        key: &Key,
        entry: &Entry,
        holders: &[ReplicaId],
        until: Instant,
        executed: Executed,
    ) -> Result<(), RegisterError> {
        let others = self.peers.iter().filter(|peer| !holders.contains(&peer.id));
        let mut round = Round::new(others, |peer| peer.put(key, entry, until));
        let reached = round.quorum(self.write.saturating_sub(holders.len())).await;
        round.detach();
        reached.map_err(|failures| failures.error(self.write, executed))
    }

    fn tag_after(&self, found: Option<Tag>) -> Tag {
        let next = found.map_or(0, |tag| tag.counter).saturating_add(1);
        let clock = self.config.clock.as_ref();
        let counter = clock.map_or(next, |clock| clock.tick().number().max(next));
        let nonce = self.config.rng.unique();
        let tag = Tag { counter, nonce };
        self.observe(tag);
        tag
    }

    /// Makes the later writes of an eventual client larger than `tag`, on any replica.
    fn observe(&self, tag: Tag) {
        let stamp = HybridStamp::from_number(tag.counter);
        if let (Some(clock), Some(stamp)) = (&self.config.clock, stamp) {
            // A tag that is too far ahead stays with its key, and does not move the clock.
            clock.receive(stamp).ok();
        }
    }

    fn deadline(&self) -> Instant {
        let now = Instant::now();
        now.checked_add(self.config.timeout.min(YEAR))
            .unwrap_or(now)
    }

    fn counted<T>(
        &self,
        operation: &'static str,
        result: Result<T, RegisterError>,
    ) -> Result<T, RegisterError> {
        let outcome = if result.is_ok() { "ok" } else { "error" };
        with_metrics_adapter(|| {
            metrics::counter!(
                "mainstay_register_operations_total",
                "name" => Arc::clone(&self.name), "operation" => operation, "outcome" => outcome
            )
        })
        .increment(1);
        result
    }
}

fn newest(round: &Round<Option<Entry>>) -> Option<&Entry> {
    let entries = round.replies.iter().filter_map(|(_, entry)| entry.as_ref());
    entries.max_by_key(|entry| entry.tag)
}

/// `None` is smaller than every tag.
fn tag(entry: Option<&Entry>) -> Option<Tag> {
    entry.map(|entry| entry.tag)
}
