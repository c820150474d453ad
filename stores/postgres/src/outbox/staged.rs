//! The messages that this process has staged, until its relay has claimed them.
//!
//! A relay cannot see a commit, so it polls often after a message was staged. It also does so after
//! a message of another process, because more may follow. It stops once it has claimed exactly the
//! messages of its own process.

use std::collections::HashSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The most ids that are remembered. A process may have no relay that removes them.
const IDS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Staged {
    expected: Mutex<Expected>,
    pub(super) wake: Notify,
}

#[derive(Default)]
struct Expected {
    ids: HashSet<String>,
    /// True if messages with other ids may become due soon.
    has_others: bool,
}

impl Staged {
    /// Records a message whose transaction has not committed yet.
    pub(super) fn expect(&self, id: &str) {
        let mut expected = self.expected.lock();
        if expected.ids.len() < IDS_MAX {
            expected.ids.insert(id.to_owned());
        } else {
            expected.has_others = true;
        }
    }

    /// Records that a message with an unknown id may become due soon.
    pub(super) fn expect_others(&self) {
        self.expected.lock().has_others = true;
    }

    /// Records claimed messages. Returns true if no further message is expected.
    pub(super) fn claimed<'a>(&self, ids: impl Iterator<Item = &'a str>) -> bool {
        let mut expected = self.expected.lock();
        for id in ids {
            if !expected.ids.remove(id) {
                expected.has_others = true;
            }
        }
        expected.ids.is_empty() && !expected.has_others
    }

    /// Stops expecting messages. They were rolled back, or another relay has taken them.
    pub(super) fn forget(&self) {
        *self.expected.lock() = Expected::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_expected_until_it_is_claimed() {
        let staged = Staged::default();
        staged.expect("slow");
        staged.expect("quick");
        assert!(!staged.claimed(["quick"].into_iter()));
        assert!(staged.claimed(["slow"].into_iter()));
    }

    #[test]
    fn foreign_message_counts_until_it_is_forgotten() {
        let staged = Staged::default();
        assert!(!staged.claimed(["foreign"].into_iter()));
        staged.expect("first");
        assert!(!staged.claimed(["first"].into_iter()));
        staged.forget();
        staged.expect("second");
        assert!(staged.claimed(["second"].into_iter()));
    }

    #[test]
    fn message_beyond_the_limit_is_still_expected() {
        let staged = Staged::default();
        let ids: Vec<_> = (0..=IDS_MAX).map(|id| id.to_string()).collect();
        for id in &ids {
            staged.expect(id);
        }
        assert_eq!(staged.expected.lock().ids.len(), IDS_MAX);
        assert!(!staged.claimed(ids[..IDS_MAX].iter().map(String::as_str)));
    }
}
