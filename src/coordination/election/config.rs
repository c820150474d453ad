//! The settings of an election.

use crate::value::Rng;

use super::seal::{NoSeal, Seal};

/// Settings of an election. The lease store defines how long leases last.
#[derive(Clone, Debug)]
#[must_use]
pub struct ElectionConfig<S = NoSeal> {
    pub(super) seal: S,
    pub(super) has_own_thread: bool,
    pub(super) rng: Rng,
}

// Only for `NoSeal`, so that `ElectionConfig::default()` needs no type annotation.
impl Default for ElectionConfig {
    fn default() -> Self {
        Self {
            seal: NoSeal,
            has_own_thread: false,
            rng: Rng::thread(),
        }
    }
}

impl<S> ElectionConfig<S> {
    /// Seals a resource at the start of each term, so that it rejects the writes of earlier
    /// leaders. Watchers and campaigns are notified only after that. The lease is renewed in the
    /// meantime. By default, nothing is sealed.
    ///
    /// Sealing must end one `margin` before the term's first lease expires; renewals do not extend
    /// that time. If it fails or is late, the election releases the lease and campaigns again after
    /// a pause.
    pub fn sealing<T: Seal>(self, seal: T) -> ElectionConfig<T> {
        ElectionConfig {
            seal,
            has_own_thread: self.has_own_thread,
            rng: self.rng,
        }
    }

    /// Runs the election on its own thread with its own runtime. The lease is then renewed even if
    /// the executor is busy or blocked. Default: off, so the election is a task of the runtime that
    /// creates it.
    ///
    /// Each election then costs a thread. The lease store also runs on this thread. It must not
    /// depend on another runtime, for example through a connection that was opened there.
    pub const fn own_thread(mut self) -> Self {
        self.has_own_thread = true;
        self
    }

    /// Sets the random source for jitter. Default: the random source of the current thread.
    pub fn rng(mut self, rng: Rng) -> Self {
        self.rng = rng;
        self
    }
}
