//! Keys, tags and entries, with their limits.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay::ConfigError;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::clock::{HybridStamp, number};
use crate::{serde_as_text, wall_clock};

use super::tree::LEAVES;

const MAX_KEY_BYTES: usize = 256;
const MAX_VALUE_BYTES: usize = 64 * 1024;
const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// A key of 1 to 256 bytes. Keys are ordered by their [`leaf`](Self::leaf), then by their bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    leaf: u16,
    text: Arc<str>,
}

impl Key {
    /// Returns the text of the key.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the key's leaf of the hash tree, below 32,768.
    pub const fn leaf(&self) -> u16 {
        self.leaf
    }

    /// Returns the hash of this key with a tag. It is stored and sent, so it never changes.
    pub fn digest(&self, tag: Tag) -> u64 {
        let (counter, nonce) = (tag.counter.to_be_bytes(), tag.nonce.to_be_bytes());
        xxh3_64(&[self.text.as_bytes(), &counter, &nonce].concat())
    }

    /// Returns a bound below all keys of a leaf.
    pub(super) fn before(leaf: u16) -> Self {
        let text = Arc::default();
        Self { leaf, text }
    }
}

impl FromStr for Key {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        if !(1..=MAX_KEY_BYTES).contains(&text.len()) {
            let length = format!("{} bytes long", text.len());
            return Err(ConfigError::new("key", length, "1 to 256 bytes long"));
        }
        let [.., high, low] = xxh3_64(text.as_bytes()).to_be_bytes();
        let leaf = u16::from_be_bytes([high, low]) % LEAVES;
        let text = text.into();
        Ok(Self { leaf, text })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

serde_as_text!(Key);

/// The version of an entry. The larger tag wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag {
    /// A number above all counters that the writer found.
    pub counter: u64,
    /// Random for each write, so that concurrent writes have different tags.
    pub nonce: u128,
}

impl Tag {
    /// Rejects a counter that no client produces, because no write could follow the largest one.
    ///
    /// The limit is the hybrid time in a hundred years. It rises, so a tag at the limit does not
    /// block its key either.
    pub(crate) fn check(self) -> Result<(), ConfigError> {
        let now = wall_clock();
        if self.counter <= HybridStamp::at(now.checked_add(CENTURY).unwrap_or(now)).number() {
            return Ok(());
        }
        let allowed = "at most the hybrid time in a hundred years";
        Err(ConfigError::new("counter", self.counter, allowed))
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:032x}", self.counter, self.nonce)
    }
}

impl FromStr for Tag {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let parse = || {
            let (counter, nonce) = text.split_once('-')?;
            let is_plain = nonce.len() == 32 && nonce.bytes().all(|byte| byte.is_ascii_hexdigit());
            let nonce = is_plain.then(|| u128::from_str_radix(nonce, 16).ok())??;
            let counter = number(counter)?;
            Some(Self { counter, nonce })
        };
        let allowed = "a number below 2^63, `-` and 32 hexadecimal digits";
        parse().ok_or_else(|| ConfigError::new("tag", "malformed", allowed))
    }
}

serde_as_text!(Tag);

/// The result of one write.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The version.
    pub tag: Tag,
    /// The value, or `None` after a delete. Its serde form is base64.
    #[serde(with = "base64_value")]
    pub value: Option<Bytes>,
}

impl Entry {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.tag.check()?;
        self.value.as_deref().map_or(Ok(()), check_value)
    }
}

/// Manual impl: values do not belong in logs.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.value.as_ref().map(Bytes::len);
        let mut debug = f.debug_struct("Entry");
        debug
            .field("tag", &self.tag)
            .field("bytes", &bytes)
            .finish()
    }
}

pub(crate) fn check_value(value: &[u8]) -> Result<(), ConfigError> {
    if value.len() <= MAX_VALUE_BYTES {
        return Ok(());
    }
    let length = format!("{} bytes long", value.len());
    Err(ConfigError::new(
        "value",
        length,
        "at most 65536 bytes long",
    ))
}

mod base64_value {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use bytes::Bytes;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(
        value: &Option<Bytes>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let text = value.as_ref().map(|value| BASE64_STANDARD.encode(value));
        text.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Bytes>, D::Error> {
        let Some(text) = Option::<String>::deserialize(from)? else {
            return Ok(None);
        };
        let value = BASE64_STANDARD.decode(text);
        let value = value.map_err(|_| D::Error::custom("value is not base64"))?;
        super::check_value(&value).map_err(D::Error::custom)?;
        Ok(Some(value.into()))
    }
}
