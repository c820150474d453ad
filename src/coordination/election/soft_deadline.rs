//! The soft deadline of a term, in one atomic integer. The leader must stop its work at this time,
//! one margin before the lease ends.

use std::time::Duration;

use crate::coordination::Moment;
use crate::sync::atomic::{AtomicU64, Ordering};

/// The value that marks a term as over. It never changes again.
const TERM_OVER: u64 = 0;

/// The soft deadline, in nanoseconds since the origin of the clock. 0 means that the term is over.
///
/// The deadline only increases until the term is over, and then never changes. The first caller
/// that finds the deadline passed ends the term. Otherwise, a late renewal could revive a term that
/// a caller has already seen end.
#[derive(Debug)]
pub(super) struct SoftDeadline(AtomicU64);

// Ordering: Relaxed is sufficient for all operations, because no other memory depends on this
// value. Each change is a read-modify-write that sees the latest value, so none can revive a term
// that is over. Where work must see that a term was given up, the lock in `Work` or the `Notify` in
// `Term` orders the two.
impl SoftDeadline {
    pub(super) fn new(deadline: Moment) -> Self {
        Self(AtomicU64::new(nanos(deadline)))
    }

    /// Returns the time until the deadline, or `None` if the term is over. `now` reads the clock.
    #[inline]
    pub(super) fn time_left(&self, now: impl Fn() -> Moment) -> Option<Duration> {
        let mut deadline = self.0.load(Ordering::Relaxed);
        while deadline != TERM_OVER {
            // Read the clock after the load. An earlier reading could be much older than the
            // deadline.
            let left = deadline.saturating_sub(nanos(now()));
            if left > 0 {
                return Some(Duration::from_nanos(left));
            }
            let ended =
                self.0
                    .compare_exchange(deadline, TERM_OVER, Ordering::Relaxed, Ordering::Relaxed);
            deadline = match ended {
                Ok(_) => TERM_OVER,
                // The term was renewed or given up in the meantime.
                Err(current) => current,
            };
        }
        None
    }

    /// Extends the deadline. Returns false if the term is over.
    #[must_use]
    pub(super) fn renew(&self, deadline: Moment) -> bool {
        let later = |current: u64| (current != TERM_OVER).then(|| current.max(nanos(deadline)));
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, later)
            .is_ok()
    }

    /// Ends the term. Returns its deadline, or `None` if the term was already over.
    pub(super) fn give_up(&self) -> Option<Moment> {
        let deadline = self.0.swap(TERM_OVER, Ordering::Relaxed);
        (deadline != TERM_OVER).then(|| Moment::from_origin(Duration::from_nanos(deadline)))
    }
}

/// Converts to nanoseconds. Saturates after 584 years, so any later moment counts as past every
/// deadline.
fn nanos(moment: Moment) -> u64 {
    u64::try_from(moment.since(Moment::ORIGIN).as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Moment {
        Moment::from_origin(Duration::from_nanos(nanos))
    }

    fn nanos_left(deadline: &SoftDeadline, now: u64) -> Option<u128> {
        deadline.time_left(|| at(now)).map(|left| left.as_nanos())
    }

    #[test]
    fn passed_deadline_ends_term_permanently() {
        let deadline = SoftDeadline::new(at(10));
        assert_eq!(
            (nanos_left(&deadline, 0), nanos_left(&deadline, 9)),
            (Some(10), Some(1))
        );
        assert_eq!(nanos_left(&deadline, 10), None);
        // A clock that goes backwards does not revive the term.
        assert_eq!(nanos_left(&deadline, 0), None);
        assert!(!deadline.renew(at(99)));
        assert_eq!(nanos_left(&deadline, 0), None);
    }

    #[test]
    fn deadline_only_increases_until_given_up() {
        let deadline = SoftDeadline::new(at(10));
        assert!(deadline.renew(at(20)) && deadline.renew(at(15)));
        assert_eq!(nanos_left(&deadline, 19), Some(1));
        assert_eq!(deadline.give_up(), Some(at(20)));
        assert!(deadline.give_up().is_none() && !deadline.renew(at(99)));
        assert_eq!(nanos_left(&deadline, 0), None);
    }

    #[test]
    fn extreme_moments_do_not_overflow() {
        assert_eq!(nanos_left(&SoftDeadline::new(at(0)), 0), None);
        assert_eq!(nanos_left(&SoftDeadline::new(at(1)), 0), Some(1));
        let last = SoftDeadline::new(Moment::from_origin(Duration::MAX));
        assert_eq!(nanos_left(&last, u64::MAX - 1), Some(1));
        assert_eq!(last.time_left(|| Moment::from_origin(Duration::MAX)), None);
    }

    #[test]
    fn renewal_between_load_and_clock_reading_counts() {
        let deadline = SoftDeadline::new(at(10));
        let late = || {
            assert!(deadline.renew(at(20)));
            at(12)
        };
        assert_eq!(deadline.time_left(late), Some(Duration::from_nanos(8)));
    }
}

#[cfg(all(test, mainstay_loom))]
mod loom_tests {
    use loom::sync::Arc;
    use loom::thread;

    use super::*;

    fn at(nanos: u64) -> Moment {
        Moment::from_origin(Duration::from_nanos(nanos))
    }

    #[test]
    fn loom_renewal_does_not_revive_given_up_term() {
        loom::model(|| {
            let deadline = Arc::new(SoftDeadline::new(at(10)));
            let (renewing, reading) = (Arc::clone(&deadline), Arc::clone(&deadline));
            let renewing = thread::spawn(move || renewing.renew(at(20)));
            let reading = thread::spawn(move || {
                let first = reading.time_left(|| at(5));
                let second = reading.time_left(|| at(5));
                assert!(
                    first.is_some() || second.is_none(),
                    "the term became valid again"
                );
                assert!(second <= first || first.map(|left| left.as_nanos()) == Some(5));
            });
            assert!(deadline.give_up().is_some());
            assert_eq!(deadline.time_left(|| at(5)), None);
            renewing.join().unwrap();
            reading.join().unwrap();
            assert_eq!(deadline.time_left(|| at(5)), None);
        });
    }

    #[test]
    fn loom_all_threads_agree_whether_term_was_renewed() {
        loom::model(|| {
            let deadline = Arc::new(SoftDeadline::new(at(10)));
            let (renewing, reading) = (Arc::clone(&deadline), Arc::clone(&deadline));
            let renewing = thread::spawn(move || renewing.renew(at(20)));
            let reading = thread::spawn(move || reading.time_left(|| at(12)).is_some());
            let here = deadline.time_left(|| at(12)).is_some();
            let (was_renewed, there) = (renewing.join().unwrap(), reading.join().unwrap());
            assert_eq!((here, there), (was_renewed, was_renewed));
        });
    }
}
