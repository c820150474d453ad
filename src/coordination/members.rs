//! The acceptors of an election, and votes among them.

use std::sync::Arc;

use crate::error::ConfigError;

use super::AcceptorId;

/// The number of bits in `Votes`.
const MAX_MEMBERS: usize = 64;

/// The acceptors of one election. All nodes must use the same list for as long as the election
/// exists.
#[derive(Clone, Debug)]
#[must_use]
pub struct MembersConfig {
    ids: Vec<AcceptorId>,
    allow_even: bool,
}

impl MembersConfig {
    /// Sets the acceptors: 1 to 64 different ids, and an odd number of them.
    pub fn new(ids: impl IntoIterator<Item = AcceptorId>) -> Self {
        // One more than the maximum is enough to fail the check in `Members::new`.
        let ids = ids
            .into_iter()
            .take(MAX_MEMBERS.saturating_add(1))
            .collect();
        Self {
            ids,
            allow_even: false,
        }
    }

    /// Allows an even number of acceptors. It tolerates no more failures than one acceptor fewer,
    /// and there is one more that can fail. With two acceptors, the election stops if either of
    /// them fails.
    pub const fn allow_even(mut self) -> Self {
        self.allow_even = true;
        self
    }

    /// Checks the list.
    ///
    /// # Errors
    /// Returns an error if the list is empty, has more than 64 ids, or contains an id twice. An
    /// even number is also an error, unless it was allowed.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let count = self.ids.len();
        if !(1..=MAX_MEMBERS).contains(&count) {
            return Err(ConfigError::new("acceptors", count, "1 to 64"));
        }
        let mut ids = self.ids.clone();
        ids.sort_unstable();
        let duplicate = ids.iter().zip(ids.iter().skip(1)).find(|(a, b)| a == b);
        if let Some((id, _)) = duplicate {
            return Err(ConfigError::new("acceptors", id.0, "listed only once"));
        }
        if count == 2 && !self.allow_even {
            let allowed =
                "odd, or allowed to be even: of 2, either one that fails stops the election";
            return Err(ConfigError::new("acceptors", count, allowed));
        }
        if count.is_multiple_of(2) && !self.allow_even {
            let allowed =
                "odd, or allowed to be even: it tolerates no more failures than one fewer";
            return Err(ConfigError::new("acceptors", count, allowed));
        }
        Ok(())
    }
}

/// A valid list of acceptors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    ids: Arc<[AcceptorId]>,
}

impl Members {
    /// Checks the list.
    ///
    /// # Errors
    /// Returns an error if the list is empty, has more than 64 ids, or contains an id twice. An
    /// even number is also an error, unless it was allowed.
    pub fn new(config: impl Into<MembersConfig>) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate()?;
        let mut ids = config.ids;
        ids.sort_unstable();
        Ok(Self { ids: ids.into() })
    }

    /// The ids in ascending order.
    pub fn ids(&self) -> &[AcceptorId] {
        &self.ids
    }

    /// The size of a majority. Any two majorities have an acceptor in common.
    pub fn quorum(&self) -> usize {
        (self.ids.len() / 2).saturating_add(1)
    }

    /// Returns the index of `id`, or `None` if it is not a member.
    fn index(&self, id: AcceptorId) -> Option<usize> {
        self.ids.binary_search(&id).ok()
    }
}

/// A set of members that voted. A second vote of the same member changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Votes(u64);

impl Votes {
    /// Adds the vote of `id`. Votes of non-members are ignored.
    pub(super) fn add(&mut self, members: &Members, id: AcceptorId) {
        if let Some(index) = members.index(id) {
            self.0 |= 1 << index;
        }
    }

    pub(super) fn remove(&mut self, members: &Members, id: AcceptorId) {
        if let Some(index) = members.index(id) {
            self.0 &= !(1 << index);
        }
    }

    pub(super) fn contains(self, members: &Members, id: AcceptorId) -> bool {
        members
            .index(id)
            .is_some_and(|index| self.0 & (1 << index) != 0)
    }

    pub(super) fn is_quorum(self, members: &Members) -> bool {
        self.len() >= members.quorum()
    }

    /// For a set of rejections: returns true if the remaining members are too few for a majority.
    pub(super) fn blocks_quorum(self, members: &Members) -> bool {
        members.ids.len().saturating_sub(self.len()) < members.quorum()
    }

    pub(super) fn len(self) -> usize {
        usize::try_from(self.0.count_ones()).unwrap_or(MAX_MEMBERS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u32) -> MembersConfig {
        MembersConfig::new((0..count).map(AcceptorId))
    }

    #[test]
    fn empty_too_long_and_duplicate_lists_are_rejected() {
        for config in [
            members(0),
            members(65),
            members(2),
            members(4),
            MembersConfig::new([1, 2, 1].map(AcceptorId)),
        ] {
            assert_eq!(Members::new(config).unwrap_err().field(), "acceptors");
        }
        let why = Members::new(members(2)).unwrap_err().to_string();
        assert!(why.contains("either one that fails stops"), "{why}");
    }

    #[test]
    fn quorum_is_more_than_half_of_the_members() {
        for (count, quorum) in [(1, 1), (3, 2), (5, 3), (63, 32)] {
            assert_eq!(Members::new(members(count)).unwrap().quorum(), quorum);
        }
        for (count, quorum) in [(2, 2), (4, 3), (64, 33)] {
            let members = Members::new(members(count).allow_even()).unwrap();
            assert_eq!(members.quorum(), quorum);
        }
    }

    #[test]
    fn duplicate_and_foreign_votes_do_not_count() {
        let members = Members::new(members(64).allow_even()).unwrap();
        let mut votes = Votes::default();
        for id in [63, 63, 64, u32::MAX, 0] {
            votes.add(&members, AcceptorId(id));
        }
        assert_eq!(votes.len(), 2);
        votes.remove(&members, AcceptorId(63));
        votes.remove(&members, AcceptorId(64));
        assert_eq!(votes.len(), 1);
        for id in 0..64 {
            votes.add(&members, AcceptorId(id));
        }
        assert!(votes.is_quorum(&members) && votes.blocks_quorum(&members));
    }
}
