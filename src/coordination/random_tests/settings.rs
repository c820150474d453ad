//! Settings of an election that are drawn from the seed, besides the faults.

use std::time::Duration;

use crate::Ratio;
use crate::coordination::{Timing, TimingConfig};
use crate::test_util::simulator::Options;
use crate::value::Rng;

pub(super) const TTL: Duration = Duration::from_secs(1);

/// The part that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Broken {
    Nothing,
    VolatileHigh,
    NoQuarantine,
    /// An acceptor that lost its disk comes back as if it were new.
    Rejoins,
    NoDriftMargin,
    ClockStops,
    /// A proposer sends a shorter ttl than it uses, so acceptors cannot reject it.
    AnyTtl,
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
    pub(super) mixed: bool,
    /// A rejected candidate usually tries again at once.
    pub(super) retries_eagerly: bool,
    pub(super) departs: Departs,
    /// A node requests the lease without the prepare phase after a release hint.
    pub(super) seizes: bool,
    /// Leaders write to a resource behind a gate.
    pub(super) has_gate: bool,
}

/// How a leader ends its term on purpose.
#[derive(Clone, Copy, Debug)]
pub(super) enum Departs {
    Never,
    /// Resigns after a random time below this limit.
    Resigning(Duration),
    /// Resigns after one to three ttls.
    Leaving,
    /// Crashes after one to three ttls.
    Crashing,
}

struct Draw(Rng);

impl Draw {
    fn one<T: Copy>(&self, all: &[T]) -> T {
        let index = self.0.bits() % u64::try_from(all.len()).unwrap();
        all[usize::try_from(index).unwrap()]
    }
}

pub(super) const fn percent(percent: u8) -> Ratio {
    Ratio::hundredths(percent)
}

impl Settings {
    pub(super) fn drawn(seed: u64, broken: Broken) -> Self {
        let draw = Draw(Rng::seeded(seed ^ 0x5e77_1965));
        Self {
            broken,
            acceptors: draw.one(&[1, 3, 3, 5]),
            proposers: draw.one(&[2, 3]),
            drift: match broken {
                Broken::NoDriftMargin => percent(20),
                _ => percent(draw.one(&[0, 1, 5, 20])),
            },
            mixed: draw.one(&[true, false, false, false]) || broken == Broken::AnyTtl,
            retries_eagerly: draw.one(&[true, false, false, false, false]),
            departs: draw.one(&[
                Departs::Never,
                Departs::Resigning(10 * TTL),
                Departs::Resigning(2 * TTL),
                Departs::Resigning(TTL / 4),
            ]),
            seizes: draw.one(&[true, false]),
            has_gate: draw.one(&[true, false, false])
                || matches!(broken, Broken::NoGate | Broken::NoDrain),
        }
    }

    /// Returns the faults that match these settings.
    pub(super) fn options(seed: u64, broken: Broken) -> Options {
        let settings = Self::drawn(seed, broken);
        let draw = Draw(Rng::seeded(seed ^ 0x0b57_ac1e));
        let suspended = if broken == Broken::ClockStops { 50 } else { 0 };
        Options::drawn(seed)
            .length(10 * TTL)
            .calm(settings.patience())
            .lost(percent(draw.one(&[0, 0, 0, 2])))
            .suspended(percent(suspended))
            .drift(settings.drift)
    }

    /// The calm time, in true time, after which there must be a leader. It covers leases,
    /// quarantines, and some attempts that collide.
    pub(super) fn patience(&self) -> Duration {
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
        let is_longer = self.mixed && acceptor == 0 && self.acceptors > 1;
        TTL * (1 + u32::from(is_longer))
    }

    /// The first proposer uses a ttl that all acceptors accept.
    pub(super) fn proposer_ttl(&self, proposer: usize) -> Duration {
        match proposer {
            1 if self.mixed => 2 * TTL,
            2 if self.mixed => TTL / 2,
            _ => TTL,
        }
    }

    fn ttl_max(&self) -> Duration {
        let acceptors = (0..self.acceptors).map(|acceptor| self.acceptor_ttl(acceptor));
        acceptors.max().unwrap_or(TTL)
    }
}
