//! Results of one run.

use std::time::Duration;

use super::{Call, Scenario};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Report {
    /// The number of calls that are compared, and of those that succeeded.
    pub(crate) calls: u32,
    pub(crate) answered: u32,
    /// The number of all calls, and of the requests that reached the service.
    pub(crate) offered: u32,
    pub(crate) requests: u32,
    latencies: Vec<Duration>,
    /// The numbers of calls and of successful calls for each second, by the start time of the call.
    seconds: Vec<(u32, u32)>,
    outage_ends: Option<u32>,
}

impl Report {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let seconds = scenario.callers.seconds as usize;
        Self {
            seconds: vec![(0, 0); seconds],
            outage_ends: scenario.outage_ends,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, call: &Call, at: Duration, took: Duration, answered: bool) {
        self.offered += 1;
        if !call.counts {
            return;
        }
        self.calls += 1;
        let second = usize::try_from(at.as_secs()).unwrap_or(usize::MAX);
        if let Some((calls, successes)) = self.seconds.get_mut(second) {
            *calls += 1;
            *successes += u32::from(answered);
        }
        if answered {
            self.answered += 1;
            self.latencies.push(took);
        }
    }

    /// Returns the percentage of calls that succeeded.
    pub(crate) fn answered(&self) -> f64 {
        100.0 * f64::from(self.answered) / f64::from(self.calls.max(1))
    }

    /// Returns the number of requests at the service for each call.
    pub(crate) fn load(&self) -> f64 {
        f64::from(self.requests) / f64::from(self.offered.max(1))
    }

    /// Returns the given percentile of the response times.
    pub(crate) fn latency(&self, percent: usize) -> Duration {
        let mut latencies = self.latencies.clone();
        latencies.sort_unstable();
        let index = latencies.len().saturating_sub(1) * percent / 100;
        latencies.get(index).copied().unwrap_or_default()
    }

    /// Returns the seconds between the end of the outage and the time from which at least 90 % of
    /// calls succeed in every second.
    pub(crate) fn recovery(&self) -> Option<u32> {
        let after = self.seconds.get(self.outage_ends? as usize..)?;
        let poor = after
            .iter()
            .rposition(|(calls, successes)| successes * 10 < calls * 9);
        Some(poor.map_or(0, |second| u32::try_from(second).unwrap_or(u32::MAX) + 1))
    }
}
