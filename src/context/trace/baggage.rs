//! W3C Baggage: key-value pairs that the application sends with its calls.

use std::borrow::Cow;
use std::fmt;
use std::iter;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::context::{Carrier, Field};
use crate::error::ConfigError;

use super::parent::trim;

const BAGGAGE: Field = Field::known("baggage");

/// The minimum that the standard requires every system to propagate. This crate propagates no more.
const MEMBERS_MAX: usize = 64;
const BYTES_MAX: usize = 8192;
/// The number of bytes to read. Malformed and empty members do not count toward the limits above,
/// so this limit bounds the work for a value that consists of them.
const READ_MAX: usize = 32 * 1024;

/// The ASCII characters that are encoded in a value: `%`, and all that [`is_octet`] rejects.
const ENCODED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'%')
    .add(b',')
    .add(b';')
    .add(b'\\');

/// The members of a `baggage` field: at most 64, in at most 8192 bytes.
///
/// Clones share the members. Empty baggage does not allocate.
///
/// **Baggage is not private and not authenticated.** Every service that receives the message can
/// read and change it, and it is forwarded with further calls. Do not put secrets in it, do not
/// send it to third parties, and do not trust received values.
///
/// ```
/// use mainstay::trace::Baggage;
///
/// let mut baggage = Baggage::parse(b"user=alice;from=login, node=DF%2028");
/// assert_eq!(baggage.get("node").as_deref(), Some("DF 28"));
/// baggage.insert("tries", "2")?;
/// assert_eq!(baggage.as_str(), "user=alice;from=login,node=DF%2028,tries=2");
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Baggage {
    list: Option<Arc<str>>,
}

impl Baggage {
    /// Reads the baggage that a peer sent. Several fields are read as one list.
    ///
    /// A malformed member is left out and the others are kept, as the standard allows. Reading
    /// stops at the first member that:
    ///
    /// - exceeds 64 members or 8192 bytes, or
    /// - ends after the first 32 KiB of the received text.
    pub fn extract<C: Carrier>(carrier: &C) -> Self {
        Self::read(carrier.get_all(BAGGAGE))
    }

    /// Reads the value of one field, as [`extract`](Self::extract) does.
    pub fn parse(value: &[u8]) -> Self {
        Self::read(iter::once(value))
    }

    /// Replaces all baggage fields of the carrier by one, or by none if the baggage is empty.
    pub fn inject<C: Carrier>(&self, carrier: &mut C) {
        if self.is_empty() {
            carrier.remove(BAGGAGE);
        } else {
            carrier.set(BAGGAGE, self.as_str().as_bytes());
        }
    }

    fn read<'a>(values: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut builder = ListBuilder::default();
        let mut left = READ_MAX;
        for text in values.flat_map(|value| value.split(|byte| *byte == b',')) {
            let rest = left.checked_sub(text.len().saturating_add(1));
            let fits = rest.is_some() && (!is_member(text) || builder.push(text));
            if !fits {
                break;
            }
            left = rest.unwrap_or_default();
        }
        builder.finish()
    }

    /// Returns true if there are no members.
    pub const fn is_empty(&self) -> bool {
        self.list.is_none()
    }

    /// Returns the list as it is sent. It is empty if there are no members.
    pub fn as_str(&self) -> &str {
        self.list.as_deref().unwrap_or_default()
    }

    /// Returns the members in the order in which they were received. Keys may repeat.
    pub fn iter(&self) -> impl Iterator<Item = BaggageMember<'_>> {
        let members = self.as_str().split(',').filter(|text| !text.is_empty());
        members.map(|text| BaggageMember { text })
    }

    /// Returns the decoded value of the first member with this key.
    pub fn get(&self, key: &str) -> Option<Cow<'_, str>> {
        let member = self.iter().find(|member| member.key() == key)?;
        Some(member.value())
    }

    /// Sets the value of a key, without properties.
    ///
    /// The member replaces the first one with the same key, or is added at the end. Further members
    /// with that key are removed. The value may be any text and is percent-encoded.
    ///
    /// # Errors
    /// If the key is not a token (RFC 9110, section 5.6.2), or the list would exceed 64 members or
    /// 8192 bytes. The baggage is then unchanged.
    pub fn insert(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if !is_token(key.as_bytes()) {
            let allowed = "a token of RFC 9110: letters, digits and !#$%&'*+-.^_`|~";
            return Err(ConfigError::new("key", key, allowed));
        }
        let new = format!("{key}={}", utf8_percent_encode(value, ENCODED));
        let mut new = Some(new.as_str());
        let mut builder = ListBuilder::default();
        let mut fits = true;
        for old in self.iter() {
            let text = if old.key() == key {
                new.take()
            } else {
                Some(old.text)
            };
            fits &= text.is_none_or(|text| builder.push(text.as_bytes()));
        }
        fits &= new.is_none_or(|text| builder.push(text.as_bytes()));
        if !fits {
            let allowed = "at most 64 members in at most 8192 bytes";
            return Err(ConfigError::new("baggage", "larger", allowed));
        }
        *self = builder.finish();
        Ok(())
    }

    /// Removes all members with this key.
    pub fn remove(&mut self, key: &str) {
        let mut builder = ListBuilder::default();
        for member in self.iter().filter(|member| member.key() != key) {
            builder.push(member.text.as_bytes());
        }
        *self = builder.finish();
    }
}

/// Writes the list as it is sent.
impl fmt::Display for Baggage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Baggage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

/// One member: a key, its value and its properties.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct BaggageMember<'a> {
    text: &'a str,
}

impl<'a> BaggageMember<'a> {
    /// Returns the key as it is sent.
    pub fn key(&self) -> &'a str {
        self.pair().0
    }

    /// Returns the decoded value. Bytes that are not UTF-8 become U+FFFD. A `%` without two
    /// hexadecimal digits is kept.
    pub fn value(&self) -> Cow<'a, str> {
        percent_decode_str(self.pair().1).decode_utf8_lossy()
    }

    /// Returns the properties as they are sent, without the first semicolon. The text is empty if
    /// there are none.
    pub fn properties(&self) -> &'a str {
        self.text.split_once(';').unwrap_or_default().1
    }

    fn pair(&self) -> (&'a str, &'a str) {
        let entry = self.text.split(';').next().unwrap_or_default();
        entry.split_once('=').unwrap_or_default()
    }
}

impl fmt::Debug for BaggageMember<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

/// Builds a list within its limits.
#[derive(Default)]
struct ListBuilder {
    list: String,
    members: usize,
}

impl ListBuilder {
    /// Adds a valid member without its white space. Returns false if the list is full.
    fn push(&mut self, member: &[u8]) -> bool {
        let octets = member.iter().filter(|byte| !matches!(byte, b' ' | b'\t'));
        let comma = usize::from(!self.list.is_empty());
        let length = self.list.len().saturating_add(comma);
        let length = length.saturating_add(octets.clone().count());
        if self.members >= MEMBERS_MAX || length > BYTES_MAX {
            return false;
        }
        self.members = self.members.saturating_add(1);
        self.list.extend(iter::repeat_n(',', comma));
        self.list.extend(octets.copied().map(char::from));
        true
    }

    fn finish(self) -> Baggage {
        let list = (!self.list.is_empty()).then(|| self.list.into());
        Baggage { list }
    }
}

/// Checks for `key = value`, followed by any number of `; property`. A property is a key with or
/// without a value.
fn is_member(text: &[u8]) -> bool {
    let mut parts = text.split(|byte| *byte == b';');
    parts.next().is_some_and(is_pair) && parts.all(|part| is_pair(part) || is_token(trim(part)))
}

fn is_pair(text: &[u8]) -> bool {
    let mut parts = text.splitn(2, |byte| *byte == b'=');
    let (Some(key), Some(value)) = (parts.next(), parts.next()) else {
        return false;
    };
    is_token(trim(key)) && trim(value).iter().copied().all(is_octet)
}

fn is_token(text: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    !text.is_empty() && text.iter().all(is_allowed)
}

/// Checks for a byte that is allowed in a value: visible ASCII except `"`, `,`, `;` and `\`.
const fn is_octet(byte: u8) -> bool {
    matches!(byte, b'!'..=b'~') && !matches!(byte, b'"' | b',' | b';' | b'\\')
}
