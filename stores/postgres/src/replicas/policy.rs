//! Decides which server may serve a position.
//!
//! 1. A replica serves a position only in the same history, and only after it has replayed it.
//! 2. A replica on an earlier timeline than the primary, or in another cluster, serves no reads.
//! 3. A former primary is rejected only if a server has shown a later timeline. A position alone is
//!    no proof, because it may be forged.
//! 4. Every rejection and every pause expires.
//! 5. A replica serves a new user only after this process has seen the primary's cluster.

use std::time::Duration;

use tokio::time::Instant;

use super::lag::Samples;
use super::position::{History, Position};
use super::status::{Role, Status};

/// How long a replica gets no reads after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time for a check of a replica, including a new connection.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long servers on an earlier timeline than the last known primary are rejected as primary.
/// This expires, because an operator may return to an earlier timeline on purpose.
const TIMELINE_TTL: Duration = Duration::from_mins(1);
/// How long reads wait for the primary's position, if no recent one is known.
const SAMPLE_WAIT: Duration = Duration::from_secs(1);
/// After a failed query for the primary's position, reads do not wait for one for this long. It
/// includes the time of the next attempt.
const NO_WAIT_AFTER_FAILURE: Duration = CHECK_TIMEOUT.saturating_mul(2);

/// The results of the last checks of all servers.
#[derive(Debug)]
pub(super) struct Policy {
    primary: Option<(History, Instant)>,
    samples: Samples,
    /// The start of a query for the primary's position that has not ended.
    sampling: Option<Instant>,
    /// The end of the last such query, if it has failed.
    sample_failed: Option<Instant>,
    replicas: Vec<Replica>,
}

/// The state of a replica at its last check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Serves,
    Fails,
    /// It belongs to another cluster, or to a former timeline.
    Foreign,
    Lags,
}

#[derive(Clone, Debug, Default)]
struct Replica {
    history: Option<History>,
    /// The start and the length of a time without reads.
    pause: Option<(Instant, Duration)>,
    health: Health,
}

/// Why a read uses the primary. If replicas have different reasons, the latest variant counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Unavailable,
    Timeline,
    Lagging,
    Behind,
    Position,
    Interrupted,
    Unsupported,
}

impl Policy {
    pub(super) fn new(replicas: usize, max_lag: Duration) -> Self {
        Self {
            primary: None,
            samples: Samples::new(max_lag),
            sampling: None,
            sample_failed: None,
            replicas: vec![Replica::default(); replicas],
        }
    }

    /// Returns true if a server from the primary's pool is the primary. `now` is a time
    /// before its query.
    pub(super) fn admit_primary(&mut self, status: Status, seen: Position, now: Instant) -> bool {
        let history = status.position.history;
        let is_replaced = self.primary.is_some_and(|(known, checked)| {
            history.is_before(known) && now.duration_since(checked) < TIMELINE_TTL
        });
        let is_genuine = |replica: &Replica| replica.history == Some(seen.history);
        let is_behind = history.is_before(seen.history) && self.replicas.iter().any(is_genuine);
        let is_primary = status.role == Role::Primary && !is_replaced && !is_behind;
        if is_primary {
            self.primary = Some((history, now));
            self.samples.record(status, now);
        }
        is_primary
    }

    /// Returns true if the caller must ask for the primary's position.
    pub(super) fn starts_sample(&mut self, now: Instant) -> bool {
        let is_within =
            |time: Option<Instant>, span| time.is_some_and(|at| now.duration_since(at) < span);
        let starts = self.samples.is_due(now)
            && !is_within(self.sampling, CHECK_TIMEOUT)
            && !is_within(self.sample_failed, self.samples.interval());
        if starts {
            self.sampling = Some(now);
        }
        starts
    }

    /// Returns the time until which a read waits for the primary's position, if it waits.
    pub(super) fn sample_awaited_until(&self, now: Instant) -> Option<Instant> {
        let is_recent = |failed| now.duration_since(failed) < NO_WAIT_AFTER_FAILURE;
        let is_awaited =
            self.samples.is_outdated(now) && !self.sample_failed.is_some_and(is_recent);
        let end = self.sampling?.checked_add(SAMPLE_WAIT)?;
        (is_awaited && now < end).then_some(end)
    }

    /// Records the end of a query for the primary's position. Returns true if the one before it
    /// has not failed.
    pub(super) fn sampled(&mut self, has_succeeded: bool, now: Instant) -> bool {
        self.sampling = None;
        std::mem::replace(&mut self.sample_failed, (!has_succeeded).then_some(now)).is_none()
    }

    /// Returns the reason why a replica must not serve `seen`, if there is one.
    pub(super) fn admit_replica(&self, status: Status, seen: Position) -> Result<(), Reason> {
        let knows_no_cluster = self.primary.is_none() && seen.history == History::default();
        if status.role == Role::Primary || knows_no_cluster {
            Err(Reason::Unavailable)
        } else if self.is_foreign(status) || seen.is_outside(status.position.history) {
            Err(Reason::Timeline)
        } else if status.progress.lsn < seen.lsn {
            Err(Reason::Behind)
        } else {
            Ok(())
        }
    }

    /// Does the same as `admit_replica`, and also checks the lag for a read that begins at `now`.
    pub(super) fn admit_read(
        &self,
        status: Status,
        seen: Position,
        now: Instant,
    ) -> Result<(), Reason> {
        match self.admit_replica(status, seen) {
            Ok(()) | Err(Reason::Behind) if self.samples.is_lagging(status, now) => {
                Err(Reason::Lagging)
            }
            Ok(()) if !self.samples.is_fresh(status, now) => Err(Reason::Behind),
            admitted => admitted,
        }
    }

    /// Returns true if the primary's position was sampled within `max_lag`.
    pub(super) fn knows_lag(&self, now: Instant) -> bool {
        !self.samples.is_outdated(now)
    }

    pub(super) fn lag(&self, status: Status, now: Instant) -> Option<Duration> {
        let lag = self.samples.lag(status, now);
        lag.filter(|_| status.role == Role::Replica)
    }

    fn is_foreign(&self, status: Status) -> bool {
        let history = status.position.history;
        self.primary.is_some_and(|(primary, _)| {
            history.cluster != primary.cluster || history.is_before(primary)
        })
    }

    pub(super) fn is_paused(&self, index: usize, now: Instant) -> bool {
        let pause = self.replicas.get(index).and_then(|replica| replica.pause);
        pause.is_some_and(|(start, length)| now.duration_since(start) < length)
    }

    /// Pauses a replica until a check ends, so that checks do not pile up. Returns false if the
    /// replica is paused already.
    pub(super) fn overdue(&mut self, index: usize, now: Instant) -> bool {
        let is_first = !self.is_paused(index, now);
        if let Some(replica) = self.replicas.get_mut(index).filter(|_| is_first) {
            replica.pause = Some((now, CHECK_TIMEOUT));
        }
        is_first
    }

    /// Returns true if no check has ended since the replica became overdue at `since`.
    pub(super) fn is_overdue(&self, index: usize, since: Instant) -> bool {
        self.replicas.get(index).and_then(|replica| replica.pause) == Some((since, CHECK_TIMEOUT))
    }

    /// Records the end of a check. Returns the replica's health if that has changed.
    pub(super) fn checked(
        &mut self,
        index: usize,
        status: Option<Status>,
        now: Instant,
    ) -> Option<Health> {
        let health = match status.filter(|status| status.role == Role::Replica) {
            None => Health::Fails,
            Some(status) if self.is_foreign(status) => Health::Foreign,
            Some(status) if self.samples.is_lagging(status, now) => Health::Lags,
            Some(_) => Health::Serves,
        };
        let Some(replica) = self.replicas.get_mut(index) else {
            unreachable!("each pool has a replica");
        };
        replica.history = status.map(|status| status.position.history);
        replica.pause = (health == Health::Fails).then_some((now, PAUSE));
        (std::mem::replace(&mut replica.health, health) != health).then_some(health)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn primary(timeline: u32) -> Status {
        Status::parse(&format!("primary 7 {timeline} 800 8192 16777216 8 800 0")).unwrap()
    }

    fn replica(cluster: u64, timeline: u32, lsn: u64) -> Status {
        Status::parse(&format!("replica {cluster} {timeline} {lsn} {lsn} 0")).unwrap()
    }

    #[test]
    fn replica_needs_the_history_and_the_lsn() {
        let admit =
            |status| Policy::new(1, TIMELINE_TTL).admit_replica(status, primary(2).position);
        assert_eq!(admit(replica(7, 2, 799)), Err(Reason::Behind));
        assert_eq!(admit(replica(7, 2, 800)), Ok(()));
        assert_eq!(admit(replica(7, 2, u64::MAX)), Ok(()));
        for other in [replica(7, 1, 900), replica(7, 3, 900), replica(8, 2, 900)] {
            assert_eq!(admit(other), Err(Reason::Timeline), "invariant 1");
        }
        assert_eq!(admit(primary(2)), Err(Reason::Unavailable));
    }

    #[test]
    fn session_without_a_position_avoids_replica_of_old_timeline() {
        let (mut policy, new) = (Policy::new(1, TIMELINE_TTL), Position::default());
        let unknown = policy.admit_replica(replica(7, 2, 1), new);
        assert_eq!(unknown, Err(Reason::Unavailable), "invariant 5");
        assert!(policy.admit_primary(primary(2), new, Instant::now()));
        for other in [replica(7, 1, 900), replica(8, 2, 900)] {
            let admitted = policy.admit_replica(other, new);
            assert_eq!(admitted, Err(Reason::Timeline), "invariant 2");
        }
        assert_eq!(policy.admit_replica(replica(7, 2, 1), new), Ok(()));
    }

    #[test]
    fn later_timeline_counts_only_if_a_server_has_it() {
        let (mut policy, now) = (Policy::new(1, TIMELINE_TTL), Instant::now());
        let seen = primary(2).position;
        assert!(policy.admit_primary(primary(1), seen, now), "invariant 3");
        policy.checked(0, Some(primary(2)), now);
        assert!(!policy.admit_primary(primary(1), seen, now));
        assert!(policy.admit_primary(primary(1), primary(1).position, now));
        policy.checked(0, None, now);
        assert!(policy.admit_primary(primary(1), seen, now), "invariant 4");
    }

    #[test]
    fn earlier_primary_is_accepted_again_after_a_minute() {
        let (mut policy, now, new) = (
            Policy::new(0, TIMELINE_TTL),
            Instant::now(),
            Position::default(),
        );
        assert!(policy.admit_primary(primary(2), new, now));
        assert!(!policy.admit_primary(primary(1), new, now + TIMELINE_TTL / 2));
        assert!(policy.admit_primary(primary(1), new, now + TIMELINE_TTL));
    }

    #[test]
    fn primary_that_hangs_delays_reads_only_once() {
        let (mut policy, now) = (Policy::new(1, PAUSE), Instant::now());
        assert!(policy.starts_sample(now) && !policy.starts_sample(now + PAUSE));
        assert_eq!(policy.sample_awaited_until(now), Some(now + SAMPLE_WAIT));
        assert_eq!(policy.sample_awaited_until(now + SAMPLE_WAIT), None);
        let failed = now + CHECK_TIMEOUT;
        assert!(policy.sampled(false, failed) && !policy.starts_sample(failed));
        assert!(policy.starts_sample(failed + PAUSE));
        assert_eq!(policy.sample_awaited_until(failed + PAUSE), None);
        let later = failed + NO_WAIT_AFTER_FAILURE;
        assert!(policy.starts_sample(later), "invariant 4");
        assert!(policy.sample_awaited_until(later).is_some());
    }

    #[test]
    fn pause_ends_with_a_good_check_or_by_itself() {
        let (mut policy, now) = (Policy::new(2, TIMELINE_TTL), Instant::now());
        assert!(policy.overdue(0, now) && !policy.overdue(0, now + PAUSE));
        assert!(policy.is_overdue(0, now));
        assert!(policy.is_paused(0, now + PAUSE) && !policy.is_paused(1, now));
        assert!(!policy.is_paused(0, now + CHECK_TIMEOUT), "invariant 4");
        assert_eq!(policy.checked(0, None, now), Some(Health::Fails));
        assert_eq!(policy.checked(0, None, now), None);
        assert!(!policy.is_overdue(0, now));
        assert!(policy.is_paused(0, now) && !policy.is_paused(0, now + PAUSE));
        let changed = policy.checked(0, Some(replica(7, 1, 1)), now);
        assert_eq!(changed, Some(Health::Serves));
        assert!(!policy.is_paused(0, now));
    }
}
