//! Measures the lag of replicas by recent positions of the primary.
//!
//! 1. A replica is fresh only with proof that it lacks no commit older than the limit. Without a
//!    recent position, it must have the last one that is known.
//! 2. The replicas of an idle primary have no lag.
//! 3. Wall clocks of different machines are never compared.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::position::History;
use super::status::{Progress, Status};

/// The longest time between two samples of the primary's position, while there are calls.
const INTERVAL: Duration = Duration::from_secs(1);
/// The fewest samples within `max_lag`. The limit can be too strict by up to one interval.
const SAMPLES_PER_MAX_LAG: u32 = 8;
/// The most samples that are kept: over an hour. A longer lag is underestimated.
const SAMPLES_MAX: usize = 4096;

/// The recent positions of the primary.
#[derive(Debug)]
pub(super) struct Samples {
    max_lag: Duration,
    history: History,
    /// Oldest first. Each time is from before its query.
    recent: VecDeque<(Instant, Progress)>,
}

impl Samples {
    pub(super) fn new(max_lag: Duration) -> Self {
        Self {
            max_lag,
            history: History::default(),
            recent: VecDeque::new(),
        }
    }

    /// Records the response of the primary to a query that was sent after `asked`.
    pub(super) fn record(&mut self, primary: Status, asked: Instant) {
        let history = primary.position.history;
        if std::mem::replace(&mut self.history, history) != history {
            self.recent.clear();
        }
        if self.is_due(asked) {
            if self.recent.len() == SAMPLES_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back((asked, primary.progress));
        }
    }

    pub(super) fn interval(&self) -> Duration {
        let part = self.max_lag.checked_div(SAMPLES_PER_MAX_LAG);
        part.unwrap_or(INTERVAL).min(INTERVAL)
    }

    /// Returns true if the next sample is due.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.age(now).is_none_or(|age| age >= self.interval())
    }

    /// Returns true if no sample is as recent as `max_lag`.
    pub(super) fn is_outdated(&self, now: Instant) -> bool {
        self.age(now).is_none_or(|age| age > self.max_lag)
    }

    /// Returns the age of the oldest position that a replica lacks, or `None` if the replica cannot
    /// be compared.
    pub(super) fn lag(&self, replica: Status, now: Instant) -> Option<Duration> {
        let replayed = replica.progress.lsn;
        let had = self
            .recent
            .partition_point(|(_, sample)| sample.lsn <= replayed);
        let lacked = self.recent.get(had);
        let lag = lacked.map_or(Duration::ZERO, |(at, _)| now.duration_since(*at));
        (replica.position.history == self.history).then_some(lag)
    }

    /// Returns true if a replica is known to lag by more than the limit.
    pub(super) fn is_lagging(&self, replica: Status, now: Instant) -> bool {
        self.lag(replica, now).is_some_and(|lag| lag > self.max_lag)
    }

    /// Returns true if a replica is known to lag by at most the limit, or cannot be compared.
    pub(super) fn is_fresh(&self, replica: Status, now: Instant) -> bool {
        let is_old = |(at, _): &(Instant, _)| now.duration_since(*at) > self.max_lag;
        let oldest = self.recent.get(self.recent.partition_point(is_old));
        let least = oldest.or(self.recent.back());
        let Some((at, least)) = least.filter(|_| replica.position.history == self.history) else {
            return true;
        };
        // The time of the last replayed commit also shows that the replica is fresh. After a period
        // without calls, it is the only way to show that.
        let primary_clock = least.time.saturating_add(now.duration_since(*at));
        replica.progress.lsn >= least.lsn
            || primary_clock.saturating_sub(replica.progress.time) <= self.max_lag
    }

    fn age(&self, now: Instant) -> Option<Duration> {
        self.recent.back().map(|(at, _)| now.duration_since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn primary(timeline: u32, lsn: u64, seconds: u32) -> Status {
        let text = format!("primary 7 {timeline} {lsn} 8192 16777216 8 {lsn} {seconds}000");
        Status::parse(&text).unwrap()
    }

    fn replica(lsn: u64, seconds: u32) -> Status {
        Status::parse(&format!("replica 7 1 {lsn} {lsn} {seconds}000")).unwrap()
    }

    #[test]
    fn stuck_replica_is_fresh_until_the_limit() {
        let (mut samples, start) = (Samples::new(SECOND * 10), Instant::now());
        for second in 0..5000 {
            let now = start + SECOND * second;
            samples.record(primary(1, 800 + u64::from(second) * 64, 100 + second), now);
            assert_eq!(samples.is_fresh(replica(800, 100), now), second <= 10);
            assert_eq!(samples.is_lagging(replica(800, 100), now), second > 11);
            let lag = samples.lag(replica(800, 100), now).unwrap();
            assert_eq!(lag, SECOND * second.saturating_sub(1).min(4095));
        }
    }

    #[test]
    fn replica_of_an_idle_or_lost_primary_stays_fresh() {
        let (mut samples, start) = (Samples::new(SECOND), Instant::now());
        samples.record(primary(1, 800, 5000), start);
        for now in [start, start + SECOND * 600] {
            assert!(samples.is_fresh(replica(800, 0), now), "invariant 2");
            assert!(!samples.is_fresh(replica(799, 0), now), "invariant 1");
            assert_eq!(samples.is_outdated(now), now > start);
        }
    }

    #[test]
    fn first_position_is_not_needed_after_a_recent_commit() {
        let (mut samples, now) = (Samples::new(SECOND * 10), Instant::now());
        samples.record(primary(1, 900, 100), now);
        assert!(samples.is_fresh(replica(800, 90), now));
        assert!(!samples.is_fresh(replica(800, 89), now));
    }

    #[test]
    fn positions_of_another_timeline_are_forgotten() {
        let (mut samples, now) = (Samples::new(SECOND), Instant::now());
        samples.record(primary(2, 900, 100), now);
        assert_eq!(samples.lag(replica(800, 0), now), None);
        samples.record(primary(1, 800, 100), now);
        assert_eq!(samples.lag(replica(800, 0), now), Some(Duration::ZERO));
    }
}
