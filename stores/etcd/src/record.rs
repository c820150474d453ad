//! The values of the keys. Every release reads the values of all earlier ones.

use std::fmt;
use std::sync::Arc;

use mainstay::coordination::{FencingToken, NodeId};

/// The version of the format. A newer version of this crate may add fields without changing it.
const VERSION: &str = "v1";

/// The largest offset. The sum of any revision and this offset is a token.
const LARGEST_OFFSET: u64 = u64::MAX - (i64::MAX as u64);

/// The value of a lock's key: `v1 offset=0 node=7 address=10.0.0.7:80`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// The difference between tokens and revisions.
    pub(crate) offset: u64,
    pub(crate) node: NodeId,
    pub(crate) address: Arc<str>,
}

impl Record {
    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        Some(Self {
            offset: parse_offset(value)?,
            node: NodeId(field(value, "node")?.parse().ok()?),
            address: field(value, "address").unwrap_or_default().into(),
        })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NodeId(node) = self.node;
        let offset = offset_value(self.offset);
        write!(f, "{offset} node={node} address={}", self.address)
    }
}

/// Returns the value of an offset's key: `v1 offset=1000`.
pub(crate) fn offset_value(offset: u64) -> String {
    format!("{VERSION} offset={offset}")
}

pub(crate) fn parse_offset(value: &[u8]) -> Option<u64> {
    let offset = field(value, "offset")?.parse().ok()?;
    (offset <= LARGEST_OFFSET).then_some(offset)
}

fn field<'a>(value: &'a [u8], name: &str) -> Option<&'a str> {
    let fields = std::str::from_utf8(value).ok()?.strip_prefix(VERSION)?;
    let mut fields = fields.strip_prefix(' ')?.split(' ');
    fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the token of a term: the revision that created the lock's key, plus the offset.
pub(crate) fn token(create_revision: i64, offset: u64) -> Option<FencingToken> {
    let revision = u64::try_from(create_revision).ok()?;
    FencingToken::from_number(revision.checked_add(offset)?)
}

/// Returns the smallest offset, from `offset`, that puts the tokens of all revisions after
/// `revision` above `floor`. Returns `None` if it is too large.
pub(crate) fn offset_above(offset: u64, revision: i64, floor: Option<FencingToken>) -> Option<u64> {
    let floor = floor.map_or(0, FencingToken::number);
    let missing = floor.saturating_sub(revision.unsigned_abs());
    Some(offset.max(missing)).filter(|offset| *offset <= LARGEST_OFFSET)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_record_round_trips() {
        for (offset, address) in [(0, ""), (7, "http://[::1]:80/a=b"), (LARGEST_OFFSET, "ü")] {
            let record = Record {
                offset,
                node: NodeId(u32::MAX),
                address: address.into(),
            };
            assert_eq!(Record::parse(record.to_string().as_bytes()), Some(record));
            assert_eq!(parse_offset(offset_value(offset).as_bytes()), Some(offset));
        }
    }

    #[test]
    fn unknown_field_is_ignored() {
        let value = b"v1 later=1 offset=3 node=2 address=a zone=b";
        let record = Record::parse(value).unwrap();
        assert_eq!((record.offset, record.node), (3, NodeId(2)));
        assert_eq!(&*record.address, "a");
    }

    #[test]
    fn other_values_are_not_records() {
        for value in [
            "",
            "v1",
            "v1 ",
            "v2 offset=0 node=1 address=",
            "v10 offset=0 node=1 address=",
            "offset=0 node=1 address=",
            "v1 node=1 address=",
            "v1 offset=0 address=",
            "v1 offset=-1 node=1",
            "v1 offset=0 node=4294967296",
            "v1 offset=9223372036854775809 node=1",
        ] {
            assert_eq!(Record::parse(value.as_bytes()), None, "{value:?}");
        }
        assert_eq!(Record::parse(b"v1 offset=0 node=1 address=\xff"), None);
    }

    #[test]
    fn later_token_is_above_the_floor() {
        let floor = |number| FencingToken::from_number(number);
        for (offset, revision) in [(0, 1), (0, 999), (5, 1000), (0, 1001), (2000, 1)] {
            let new = offset_above(offset, revision, floor(1000)).unwrap();
            assert!(new >= offset);
            assert!(
                token(revision + 1, new) > floor(1000),
                "{offset} {revision}"
            );
            assert_eq!(offset_above(offset, revision, None), Some(offset));
        }
        assert_eq!(
            offset_above(0, 1, floor(LARGEST_OFFSET + 1)),
            Some(LARGEST_OFFSET)
        );
        assert_eq!(offset_above(0, 1, floor(LARGEST_OFFSET + 2)), None);
        assert_eq!(offset_above(0, 1, floor(u64::MAX)), None);
        assert!(token(i64::MAX, LARGEST_OFFSET).is_some());
    }
}
