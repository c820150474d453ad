//! The settings of a register.

use std::time::Duration;

use mainstay::{ConfigError, Rng};

use crate::clock::HybridClock;

/// The settings of a [`Register`](crate::Register).
#[derive(Clone, Debug)]
#[must_use]
pub struct RegisterConfig {
    read: Option<usize>,
    write: Option<usize>,
    /// `Some` in the eventual mode.
    pub(super) clock: Option<HybridClock>,
    pub(super) timeout: Duration,
    pub(super) repair_interval: Duration,
    pub(super) rng: Rng,
}

impl Default for RegisterConfig {
    fn default() -> Self {
        Self {
            read: None,
            write: None,
            clock: None,
            timeout: Duration::from_secs(5),
            repair_interval: Duration::from_secs(10),
            rng: Rng::thread(),
        }
    }
}

impl RegisterConfig {
    /// Sets R, the number of replicas that are read. Default: a majority. Range: 1 to N.
    pub const fn read(mut self, replicas: usize) -> Self {
        self.read = Some(replicas);
        self
    }

    /// Sets W, the number of replicas that confirm a write. Default: a majority. Range: 1 to N.
    pub const fn write(mut self, replicas: usize) -> Self {
        self.write = Some(replicas);
        self
    }

    /// Chooses the weaker mode, in which reads can go back. It allows R + W ≤ N, and a read returns
    /// before its repair. A hybrid clock orders the writes that did not see each other.
    pub fn eventual(self) -> Self {
        self.eventual_with(HybridClock::default())
    }

    /// Like [`eventual`](Self::eventual), with the hybrid clock of your service, so that a write is
    /// ordered after its causes.
    pub fn eventual_with(mut self, clock: HybridClock) -> Self {
        self.clock = Some(clock);
        self
    }

    /// Sets the longest time for a read, a write or one call of a repair. Default: 5 s. Range:
    /// above zero.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the pause between two repairs in the background. Default: 10 s. Range: above zero.
    pub const fn repair_interval(mut self, interval: Duration) -> Self {
        self.repair_interval = interval;
        self
    }

    /// Sets the source of the random part of tags, for tests. Default: [`Rng::thread`]. Two clients
    /// must not use the same seed.
    pub fn rng(mut self, rng: Rng) -> Self {
        self.rng = rng;
        self
    }

    /// Checks the settings for `members` replicas, and returns R and W.
    pub(super) fn quorums(&self, members: usize) -> Result<(usize, usize), ConfigError> {
        let majority = (members / 2).saturating_add(1);
        let (read, write) = (
            self.read.unwrap_or(majority),
            self.write.unwrap_or(majority),
        );
        for (field, quorum) in [("read", read), ("write", write)] {
            if !(1..=members).contains(&quorum) {
                let value = format!("{quorum} of {members} replicas");
                return Err(ConfigError::new(field, value, "from 1 to all replicas"));
            }
        }
        if self.clock.is_none() && read.saturating_add(write) <= members {
            let value = format!("{read} + {write} with {members} replicas");
            let allowed = "above the number of replicas, unless the register is `eventual`";
            return Err(ConfigError::new("read + write", value, allowed));
        }
        let times = [
            ("timeout", self.timeout),
            ("repair_interval", self.repair_interval),
        ];
        match times.into_iter().find(|(_, time)| time.is_zero()) {
            Some((field, time)) => Err(ConfigError::new(field, format!("{time:?}"), "above zero")),
            None => Ok((read, write)),
        }
    }
}
