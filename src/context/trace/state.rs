//! `tracestate`: data that tracing systems add to a trace for their own use in downstream services.

use std::fmt;
use std::mem;
use std::str::{self, FromStr};
use std::sync::Arc;

use crate::error::ConfigError;

use super::parent::trim;

/// The number of bytes to read before a list is rejected, which bounds the work for a long sequence
/// of commas. The longest valid list has 16,447 bytes.
const READ_MAX: usize = 32 * 1024;

/// A valid `tracestate`: at most 32 members, in canonical form.
///
/// Clones share the list. An empty list does not allocate. The left-most member belongs to the
/// system that wrote last.
///
/// ```
/// use mainstay::trace::TraceState;
///
/// let mut state: TraceState = "congo=t61rcWkgMzE,rojo=00f067aa0ba902b7".parse()?;
/// state.insert("rojo", "2")?;
/// assert_eq!(state.as_str(), "rojo=2,congo=t61rcWkgMzE");
/// assert_eq!(state.get("congo"), Some("t61rcWkgMzE"));
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct TraceState {
    /// ASCII. Stored as bytes, which can be filled in place and so need only one allocation.
    list: Option<Arc<[u8]>>,
}

impl TraceState {
    /// The smallest limit, in bytes, to which a received list may be cut.
    pub(crate) const LIMIT_MIN: usize = 512;
    /// The default limit, in bytes, to which a received list is cut.
    pub(crate) const LIMIT: usize = 8192;

    /// Reads the value of a field.
    ///
    /// Returns `None` if a member is malformed, there are more than 32 members, or the value has 32
    /// KiB or more. Empty members are skipped. If a key occurs more than once, its first member is
    /// kept.
    pub fn parse(value: &[u8]) -> Option<Self> {
        Self::read([value].into_iter(), usize::MAX)
    }

    /// Reads several fields as one list and cuts it to `limit` bytes, but never to fewer than 512.
    /// Returns `None` if the list is not valid or no member fits.
    pub(crate) fn read<'a>(values: impl Iterator<Item = &'a [u8]>, limit: usize) -> Option<Self> {
        let mut members = MemberList::default();
        let mut left = READ_MAX;
        for value in values {
            // Count the comma that joins this value to the next.
            left = left.checked_sub(value.len().saturating_add(1))?;
            let texts = value.split(|byte| *byte == b',').map(trim);
            for text in texts.filter(|text| !text.is_empty()) {
                members.push(Member::parse(text)?)?;
            }
        }
        let is_empty = members.is_empty();
        members.cut(limit.max(Self::LIMIT_MIN));
        let list = members.join();
        (is_empty || list.is_some()).then_some(Self { list })
    }

    /// Returns true if there are no members.
    pub const fn is_empty(&self) -> bool {
        self.list.is_none()
    }

    /// Returns the list as it is sent. It is empty if there are no members.
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).unwrap_or_default()
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.list.as_deref().unwrap_or_default()
    }

    /// Returns the value of a member.
    pub fn get(&self, key: &str) -> Option<&str> {
        let mut members = self.iter();
        members.find_map(|(name, value)| (name == key).then_some(value))
    }

    /// Returns the keys and values from left to right, which is from newest to oldest.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let members = self.as_str().split(',');
        members.filter_map(|member| member.split_once('='))
    }

    /// Adds a member on the left, and removes an old one with the same key. If there would be 33
    /// members, the right-most is dropped.
    ///
    /// Insert only your own key: by the standard, other members belong to other systems.
    ///
    /// # Errors
    /// The state is unchanged if:
    ///
    /// - the key is not valid in Trace Context level 2: 1 to 256 characters of `a-z`, `0-9` and
    ///   `_-*/@`, starting with a letter or a digit, or
    /// - the value is not 1 to 256 visible ASCII characters or spaces, contains `,` or `=`, or ends
    ///   with a space.
    pub fn insert(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let mut members = MemberList::default();
        members.push(Member::new(key, value)?);
        let old = self.as_bytes().split(|byte| *byte == b',');
        let old = old.filter_map(Member::parse);
        for member in old.filter(|old| !old.has_key(key)) {
            if members.push(member).is_none() {
                break;
            }
        }
        self.list = members.join();
        Ok(())
    }
}

/// Writes the list as it is sent.
impl fmt::Display for TraceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for TraceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

impl FromStr for TraceState {
    type Err = ConfigError;

    fn from_str(list: &str) -> Result<Self, ConfigError> {
        let allowed = "at most 32 members `key=value`, separated by commas";
        Self::parse(list.as_bytes()).ok_or_else(|| ConfigError::new("tracestate", list, allowed))
    }
}

const MEMBERS_MAX: usize = 32;
const KEY_OR_VALUE_BYTES_MAX: usize = 256;
/// Members longer than this are dropped first if a list is too long.
const LONG_MEMBER_BYTES: usize = 128;

/// A valid member.
#[derive(Clone, Copy)]
struct Member<'a> {
    key: &'a [u8],
    value: &'a [u8],
}

impl<'a> Member<'a> {
    /// Reads `key=value`, without white space around it.
    fn parse(text: &'a [u8]) -> Option<Self> {
        let mut parts = text.splitn(2, |byte| *byte == b'=');
        let (key, value) = (parts.next()?, parts.next()?);
        (is_key(key) && is_value(value)).then_some(Self { key, value })
    }

    fn new(key: &'a str, value: &'a str) -> Result<Self, ConfigError> {
        if !is_key(key.as_bytes()) {
            let allowed = "1 to 256 of a-z, 0-9, _, -, *, / and @, starting with a letter or digit";
            return Err(ConfigError::new("key", key, allowed));
        }
        if !is_value(value.as_bytes()) {
            let allowed = "1 to 256 visible ASCII characters or spaces, without commas and equals \
                           signs, and not ending with a space";
            return Err(ConfigError::new("value", value, allowed));
        }
        let (key, value) = (key.as_bytes(), value.as_bytes());
        Ok(Self { key, value })
    }

    fn has_key(&self, key: &str) -> bool {
        self.key == key.as_bytes()
    }

    const fn len(&self) -> usize {
        self.key
            .len()
            .saturating_add(1)
            .saturating_add(self.value.len())
    }
}

const fn is_lower_or_digit(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'0'..=b'9')
}

fn is_key(key: &[u8]) -> bool {
    let [first, rest @ ..] = key else {
        return false;
    };
    let may_follow =
        |byte: &u8| is_lower_or_digit(*byte) || matches!(byte, b'_' | b'-' | b'*' | b'/' | b'@');
    key.len() <= KEY_OR_VALUE_BYTES_MAX && is_lower_or_digit(*first) && rest.iter().all(may_follow)
}

fn is_value(value: &[u8]) -> bool {
    let is_allowed = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b',' | b'=');
    value.len() <= KEY_OR_VALUE_BYTES_MAX
        && value.last().is_some_and(|last| *last != b' ')
        && value.iter().all(is_allowed)
}

/// Up to 32 members, in order.
#[derive(Default)]
struct MemberList<'a> {
    /// `None` if the member was a duplicate, or was removed to keep the list within its size limit.
    slots: [Option<Member<'a>>; MEMBERS_MAX],
    received: usize,
}

impl<'a> MemberList<'a> {
    /// Adds a member, unless its key already exists. Returns `None` if the list already has 32.
    fn push(&mut self, member: Member<'a>) -> Option<()> {
        let is_known = self.iter().any(|known| known.key == member.key);
        let slot = self.slots.get_mut(self.received)?;
        self.received = self.received.saturating_add(1);
        if !is_known {
            *slot = Some(member);
        }
        Some(())
    }

    fn is_empty(&self) -> bool {
        self.received == 0
    }

    /// Drops whole members from the right until the list has at most `limit` bytes: first those of
    /// more than 128 bytes, then others.
    fn cut(&mut self, limit: usize) {
        let mut length = self.length();
        for least in [LONG_MEMBER_BYTES.saturating_add(1), 0] {
            for slot in self.slots.iter_mut().rev() {
                if length <= limit {
                    return;
                }
                if let Some(member) = slot.take_if(|member| member.len() >= least) {
                    length = length.saturating_sub(member.len().saturating_add(1));
                }
            }
        }
    }

    /// Joins the members with commas in one allocation; `None` if there are no members.
    fn join(&self) -> Option<Arc<[u8]>> {
        let length = self.length();
        if length == 0 {
            return None;
        }
        // Collecting an iterator of known length allocates once. Filling with commas sets the
        // separators.
        let mut list: Arc<[u8]> = (0..length).map(|_| b',').collect();
        let mut free = Arc::get_mut(&mut list)?;
        for member in self.iter() {
            for part in [member.key, b"=", member.value] {
                let (place, rest) = mem::take(&mut free).split_at_mut_checked(part.len())?;
                place.copy_from_slice(part);
                free = rest;
            }
            free = mem::take(&mut free).get_mut(1..).unwrap_or_default();
        }
        Some(list)
    }

    fn iter(&self) -> impl Iterator<Item = &Member<'a>> {
        self.slots.iter().flatten()
    }

    fn length(&self) -> usize {
        let members = self.iter().map(|member| member.len().saturating_add(1));
        members
            .fold(0_usize, usize::saturating_add)
            .saturating_sub(1)
    }
}
