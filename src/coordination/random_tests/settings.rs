//! The random settings of a simulated election, which are derived from the seed.

use std::time::Duration;

use crate::Ratio;
use crate::coordination::{Timing, TimingConfig};
use crate::test_util::simulator::Options;
use crate::value::Rng;

pub(super) const TTL: Duration = Duration::from_secs(1);

/// A defect that a test adds on purpose, to check that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Broken {
    Nothing,
    VolatileToken,
    NoQuarantine,
    /// An acceptor that lost its disk comes back as if it were new.
    RejoinsWithoutDisk,
    NoDriftMargin,
    ClockStops,
    /// A proposer sends a shorter ttl than it uses, so acceptors cannot reject it.
    UnderstatedTtl,
    /// The gate does not compare tokens.
    NoGate,
    /// The gate compares tokens, but a seal does not wait for running writes.
    NoDrain,
}

/// The settings of one election.
#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each flag is drawn independently"
)]
pub(super) struct Settings {
    pub(super) broken: Broken,
    pub(super) acceptors: usize,
    pub(super) proposers: usize,
    pub(super) drift: Ratio,
    /// Nodes have different ttls.
    pub(super) has_mixed_ttls: bool,
    /// A rejected candidate usually tries again at once.
    pub(super) retries_eagerly: bool,
    pub(super) planned_end: PlannedEnd,
    /// A node requests the lease without the prepare phase after a release hint.
    pub(super) skips_prepare: bool,
    /// Leaders write to a resource behind a gate.
    pub(super) has_gate: bool,
}

/// How a leader ends its term on purpose.
#[derive(Clone, Copy, Debug)]
pub(super) enum PlannedEnd {
    Never,
    /// Resigns after a random time below this limit.
    ResigningWithin(Duration),
    /// Resigns after one to three ttls.
    ResigningLate,
    /// Crashes after one to three ttls.
    Crashing,
}

struct Picker(Rng);

impl Picker {
    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        let index = self.0.bits() % u64::try_from(choices.len()).unwrap();
        choices[usize::try_from(index).unwrap()]
    }
}

pub(super) const fn percent(percent: u8) -> Ratio {
    Ratio::hundredths(percent)
}

impl Settings {
    pub(super) fn from_seed(seed: u64, broken: Broken) -> Self {
        let picker = Picker(Rng::seeded(seed ^ 0x5e77_1965));
        Self {
            broken,
            acceptors: picker.pick(&[1, 3, 3, 5]),
            proposers: picker.pick(&[2, 3]),
            drift: match broken {
                Broken::NoDriftMargin => percent(20),
                _ => percent(picker.pick(&[0, 1, 5, 20])),
            },
            has_mixed_ttls: picker.pick(&[true, false, false, false])
                || broken == Broken::UnderstatedTtl,
            retries_eagerly: picker.pick(&[true, false, false, false, false]),
            planned_end: picker.pick(&[
                PlannedEnd::Never,
                PlannedEnd::ResigningWithin(10 * TTL),
                PlannedEnd::ResigningWithin(2 * TTL),
                PlannedEnd::ResigningWithin(TTL / 4),
            ]),
            skips_prepare: picker.pick(&[true, false]),
            has_gate: picker.pick(&[true, false, false])
                || matches!(broken, Broken::NoGate | Broken::NoDrain),
        }
    }

    /// Returns the faults that match these settings.
    pub(super) fn options(seed: u64, broken: Broken) -> Options {
        let settings = Self::from_seed(seed, broken);
        let picker = Picker(Rng::seeded(seed ^ 0x0b57_ac1e));
        let suspended = if broken == Broken::ClockStops { 50 } else { 0 };
        Options::drawn(seed)
            .length(10 * TTL)
            .calm(settings.recovery_time())
            .lost(percent(picker.pick(&[0, 0, 0, 2])))
            .suspended(percent(suspended))
            .drift(settings.drift)
    }

    /// Returns the time without faults, in true time, after which there must be a leader. It covers
    /// leases, quarantines, and some attempts that collide.
    pub(super) fn recovery_time(&self) -> Duration {
        let longest = self.timing(self.ttl_max());
        let wait = longest.held() + longest.quarantine() + 2 * TTL;
        wait.div_f64(1.0 - self.drift.as_f64())
    }

    pub(super) fn timing(&self, ttl: Duration) -> Timing {
        let config = TimingConfig::default().ttl(ttl).margin(TTL / 20);
        let config = config.tick(Duration::from_nanos(10));
        Timing::new(config.drift(self.drift.as_f64())).unwrap()
    }

    /// The durations that the acceptor uses.
    pub(super) fn acceptor_timing(&self, acceptor: usize) -> Timing {
        let ttl = self.acceptor_ttl(acceptor);
        match self.broken {
            Broken::NoDriftMargin => Self {
                drift: Ratio::ZERO,
                ..*self
            }
            .timing(ttl),
            _ => self.timing(ttl),
        }
    }

    pub(super) fn acceptor_ttl(&self, acceptor: usize) -> Duration {
        let is_longer = self.has_mixed_ttls && acceptor == 0 && self.acceptors > 1;
        TTL * (1 + u32::from(is_longer))
    }

    /// The first proposer uses a ttl that all acceptors accept.
    pub(super) fn proposer_ttl(&self, proposer: usize) -> Duration {
        match proposer {
            1 if self.has_mixed_ttls => 2 * TTL,
            2 if self.has_mixed_ttls => TTL / 2,
            _ => TTL,
        }
    }

    fn ttl_max(&self) -> Duration {
        let acceptors = (0..self.acceptors).map(|acceptor| self.acceptor_ttl(acceptor));
        acceptors.max().unwrap_or(TTL)
    }
}
