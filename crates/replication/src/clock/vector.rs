//! The vector clock: one counter for each node.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use mainstay::ConfigError;
use parking_lot::Mutex;

use crate::{check_name, serde_as_text};

use super::{LogicalClock, StampError, check_jump, number};

const MAX_NODES: usize = 64;
/// The ticks that a restart skips.
const RESTART_GAP: u64 = 1 << 32;

/// A clock that also detects concurrent events.
#[derive(Clone, Debug)]
pub struct VectorClock {
    node: Arc<str>,
    last: Arc<Mutex<VectorStamp>>,
}

impl VectorClock {
    /// Creates the clock of a node, at zero. No other clock may have the same name.
    ///
    /// # Errors
    /// Returns an error unless the name has 1 to 64 ASCII letters, digits, `.`, `_` and `-`.
    pub fn new(node: &str) -> Result<Self, ConfigError> {
        check_name("node", node)?;
        let (node, last) = (node.into(), Arc::default());
        Ok(Self { node, last })
    }

    /// Continues after a stamp that was saved before a restart. The node's own counter skips 2^32
    /// ticks, because peers may have later stamps of it. Save a new stamp before you send one.
    ///
    /// # Errors
    /// Returns an error if the stamp has 64 other nodes.
    pub fn after(self, saved: VectorStamp) -> Result<Self, StampError> {
        let mut last = self.last.lock();
        *last = self.check_capacity(last.merge(&saved)?)?;
        let own = last.0.entry(Arc::clone(&self.node)).or_default();
        *own = own.saturating_add(RESTART_GAP);
        drop(last);
        Ok(self)
    }

    /// Checks that the stamp has an entry for this node, or capacity for one.
    fn check_capacity(&self, stamp: VectorStamp) -> Result<VectorStamp, StampError> {
        let has_capacity = stamp.0.len() < MAX_NODES || stamp.0.contains_key(&self.node);
        has_capacity
            .then_some(stamp)
            .ok_or(StampError::TooManyNodes)
    }

    fn count_event(&self, last: &mut VectorStamp) -> VectorStamp {
        let own = last.0.entry(Arc::clone(&self.node)).or_default();
        *own = own.saturating_add(1);
        last.clone()
    }
}

impl LogicalClock for VectorClock {
    type Stamp = VectorStamp;
    const HEADER: &'static str = "vector-stamp";

    fn tick(&self) -> VectorStamp {
        self.count_event(&mut self.last.lock())
    }

    fn receive(&self, stamp: VectorStamp) -> Result<VectorStamp, StampError> {
        let mut last = self.last.lock();
        let by = stamp.get(&self.node).saturating_sub(last.get(&self.node));
        if by > 0 {
            return Err(StampError::OwnCounterAhead { by });
        }
        for (node, counter) in &stamp.0 {
            check_jump(last.get(node), *counter)?;
        }
        *last = self.check_capacity(last.merge(&stamp)?)?;
        Ok(self.count_event(&mut last))
    }
}

/// A stamp of a [`VectorClock`], with at most 64 nodes.
///
/// `partial_cmp` returns `None` for concurrent events. The text and serde form is
/// `vector1-berlin=3,paris=1`.
// No counter is zero, so that equal times have equal maps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VectorStamp(BTreeMap<Arc<str>, u64>);

impl VectorStamp {
    /// Returns the number of events of `node` that this stamp includes.
    pub fn get(&self, node: &str) -> u64 {
        self.0.get(node).copied().unwrap_or_default()
    }

    /// Returns the smallest stamp that includes the events of both.
    ///
    /// # Errors
    /// Returns an error if it would have more than 64 nodes.
    pub fn merge(&self, other: &Self) -> Result<Self, StampError> {
        let mut merged = self.0.clone();
        for (node, counter) in &other.0 {
            merged.insert(Arc::clone(node), self.get(node).max(*counter));
        }
        let fits = merged.len() <= MAX_NODES;
        fits.then_some(Self(merged)).ok_or(StampError::TooManyNodes)
    }

    fn includes(&self, other: &Self) -> bool {
        let mut entries = other.0.iter();
        entries.all(|(node, counter)| self.get(node) >= *counter)
    }
}

impl PartialOrd for VectorStamp {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self.includes(other), other.includes(self)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (false, false) => None,
        }
    }
}

impl fmt::Display for VectorStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("vector1-")?;
        let mut comma = "";
        for (node, counter) in &self.0 {
            write!(f, "{comma}{node}={counter}")?;
            comma = ",";
        }
        Ok(())
    }
}

impl FromStr for VectorStamp {
    type Err = StampError;

    fn from_str(text: &str) -> Result<Self, StampError> {
        let expected = "`vector1-` and a list such as `a=3,b=1`, \
                        with distinct nodes and counters below 2^63";
        let malformed = StampError::Malformed { expected };
        let list = text.trim_ascii().strip_prefix("vector1-");
        let mut counters = BTreeMap::new();
        for entry in list.ok_or(malformed)?.split_terminator(',') {
            if counters.len() == MAX_NODES {
                return Err(StampError::TooManyNodes);
            }
            let (node, counter) = entry.trim_ascii().split_once('=').ok_or(malformed)?;
            check_name("node", node).map_err(|_| malformed)?;
            let counter = number(counter).ok_or(malformed)?;
            if counters.insert(node.into(), counter).is_some() {
                return Err(malformed);
            }
        }
        counters.retain(|_, counter| *counter > 0);
        Ok(Self(counters))
    }
}

serde_as_text!(VectorStamp);
