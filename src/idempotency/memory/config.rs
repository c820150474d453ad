//! The settings of the memory store.

use crate::error::ConfigError;
use crate::value::Name;

use super::capacity::KEY_BYTES;

/// The limits of a [`MemoryStore`](super::MemoryStore), and what to drop when they are reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct MemoryStoreConfig {
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(super) name: Name,
    pub(super) records: usize,
    pub(super) bytes: usize,
    pub(super) evict_oldest: bool,
}

/// Stands for no limit. This is the largest number that every format of settings files can hold.
const UNLIMITED: usize = usize::MAX >> 1u32;

impl Default for MemoryStoreConfig {
    fn default() -> Self {
        Self {
            name: Name::from("memory"),
            records: UNLIMITED,
            bytes: 256 << 20u32,
            evict_oldest: false,
        }
    }
}

impl MemoryStoreConfig {
    /// The name of the store in its metrics. Default: `memory`.
    pub fn name(mut self, name: impl Into<Name>) -> Self {
        self.name = name.into();
        self
    }

    crate::settings::setters! {
        /// How many keys the store may hold, claimed and finished together. Default: as many as
        /// [`bytes`](Self::bytes) allows. Range: from 1.
        ///
        /// If the limit is reached, the claim of a new key returns
        /// [`Claimed::Full`](crate::idempotency::Claimed::Full).
        pub const fn records(records: usize);

        /// How many bytes the store may hold: those of its records, and 576 for each key. Default:
        /// 256 MiB, enough for about 466,000 keys without their records. Range: from 576. See
        /// [`MemoryStore`](super::MemoryStore#how-large) for other rates.
        ///
        /// If the limit is reached, the oldest records become tombstones. If none are left, the
        /// claim of a new key returns [`Claimed::Full`](crate::idempotency::Claimed::Full).
        pub const fn bytes(bytes: usize);

        /// Forgets the oldest finished key instead of rejecting a new one. A duplicate of the
        /// forgotten request **runs again**. Default: off.
        ///
        /// A store that runs out of `bytes` drops all its responses before it forgets a key. To
        /// keep the responses, limit the number of keys with [`records`](Self::records), so that
        /// the store never runs out of `bytes`.
        ///
        /// **Keys with an unknown outcome are never evicted.** After an outage of the handler, they
        /// can take most of the store until their retention ends. New keys then evict each other,
        /// so even a prompt retry can charge twice. If such keys fill the store, it rejects new
        /// keys.
        pub const fn evict_oldest(evict_oldest: bool);
    }

    /// Checks the settings, as [`MemoryStore::new`](super::MemoryStore::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.records == 0 {
            return Err(ConfigError::new("records", self.records, "at least 1"));
        }
        if self.bytes < KEY_BYTES {
            return Err(ConfigError::new("bytes", self.bytes, "at least 576"));
        }
        Ok(())
    }
}
