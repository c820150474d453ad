//! Chooses the fault of a call.
//!
//! 1. One random value picks at most one fault, so each fault gets exactly its share.
//! 2. No fault is picked at or after the end of the experiment.

use std::time::Duration;

use crate::time::{self, Instant};
use crate::value::{Ratio, Rng};

use super::ChaosConfig;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Fail,
    Hang,
    LoseResponse,
    Respond,
    Delay,
}

impl Fault {
    pub(super) const ALL: [Self; 5] = [
        Self::Fail,
        Self::Hang,
        Self::LoseResponse,
        Self::Respond,
        Self::Delay,
    ];

    /// Returns the name of the fault's setting.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Fail => "fail",
            Self::Hang => "hang",
            Self::LoseResponse => "lose_response",
            Self::Respond => "respond",
            Self::Delay => "delay",
        }
    }

    pub(super) const fn share(self, config: &ChaosConfig) -> Ratio {
        match self {
            Self::Fail => config.fail,
            Self::Hang => config.hang,
            Self::LoseResponse => config.lose_response,
            Self::Respond => config.respond,
            Self::Delay => config.delay,
        }
    }
}

/// One period of fault injection: its settings, its end and its random source.
#[derive(Clone, Debug)]
pub(super) struct Experiment {
    pub(super) config: ChaosConfig,
    /// `None` if the experiment never ends.
    pub(super) ends: Option<Instant>,
    rng: Rng,
}

impl Experiment {
    pub(super) fn new(config: ChaosConfig, now: Instant) -> Self {
        let seeded = config.seed.map(|seed| Rng::seeded(seed.into()));
        Self {
            ends: time::after(now, config.lasts),
            rng: seeded.unwrap_or_default(),
            config,
        }
    }

    pub(super) fn is_running(&self, now: Instant) -> bool {
        self.config.enabled && self.ends.is_none_or(|ends| now < ends)
    }

    /// Returns the faults with their shares, and the length of the experiment, for the log.
    pub(super) fn describe(&self) -> String {
        let mut parts = Vec::new();
        for fault in Fault::ALL {
            let share = fault.share(&self.config);
            if share != Ratio::ZERO {
                parts.push(format!("`{}` for {share} of the calls", fault.label()));
            }
        }
        parts.push(match self.ends {
            Some(_) => format!("the experiment lasts {:?}", self.config.lasts),
            None => "the experiment has no end".to_owned(),
        });
        parts.join("; ")
    }

    /// Chooses the fault of the next call. Also returns the length of the delay, if the fault is
    /// one.
    pub(super) fn choose_fault(&self) -> Option<(Fault, Duration)> {
        let (random, mut sum) = (self.rng.bits() % 1_000_000, 0_u64);
        let fault = Fault::ALL.into_iter().find(|fault| {
            sum = sum.saturating_add(fault.share(&self.config).millionths().into());
            random < sum
        })?;
        let longest = self.config.delay_time;
        let spread = Duration::from_nanos(self.config.delay_jitter.of(time::nanos(longest)));
        let delay = self.rng.duration(longest.saturating_sub(spread)..=longest);
        Some((fault, delay))
    }
}
