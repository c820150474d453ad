//! The schedule of one term, as seen by its holder.
//!
//! - I1: events come in the order renew, at risk, expiring, ended. Each comes once, except
//!   renewals.
//! - I2: there are no renewals in the margin, and a renewal that completes there does not count.
//! - I3: a renewal never shortens a lease.

use super::timing::{divide, with_jitter};
use super::{Grant, Moment, Timing};

/// Schedules the renewals and the end of a lease, for any kind of store. It has no clock and does
/// no I/O.
///
/// Every `jitter` is 64 uniform random bits.
#[derive(Clone, Copy, Debug)]
pub struct Tenure {
    timing: Timing,
    grant: Grant,
    last_event: LastEvent,
    renew_at: Moment,
}

/// The last event that was returned for this lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LastEvent {
    None,
    AtRisk,
    Expiring,
    Ended,
}

/// An event that the holder must act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Due {
    /// Renew the lease.
    Renew,
    /// Half of the lease has passed without a renewal. The lease is still usable, and renewals
    /// continue.
    AtRisk,
    /// The margin has begun. Stop all work that depends on the lease.
    Expiring,
    /// The lease has ended. Another node may hold it.
    Ended,
}

impl Tenure {
    /// Starts with the first grant of a new term.
    pub fn new(timing: Timing, grant: Grant, jitter: u64) -> Self {
        Self {
            timing,
            grant,
            last_event: LastEvent::None,
            renew_at: first_renewal(&timing, &grant, jitter),
        }
    }

    /// The latest grant of the term.
    pub const fn grant(&self) -> Grant {
        self.grant
    }

    /// Continues the term with `grant`, which arrived at `now`. Returns false and ignores the grant
    /// if:
    ///
    /// - the current lease is in its margin or has ended,
    /// - the token differs, or
    /// - the new lease would end earlier.
    pub fn renew(&mut self, grant: Grant, now: Moment, jitter: u64) -> bool {
        // I2, I3.
        let is_accepted = now < self.grant.usable_until
            && self.last_event < LastEvent::Expiring
            && grant.token == self.grant.token
            && grant.ends >= self.grant.ends;
        if is_accepted {
            self.grant = grant;
            self.last_event = LastEvent::None;
            self.renew_at = first_renewal(&self.timing, &grant, jitter);
        }
        is_accepted
    }

    /// Returns the event that is due at `now`. Call it again until it returns `None`.
    ///
    /// The first renewal is due after a third of the ttl, or after half of the usable time if that
    /// is shorter. Jitter changes this by up to 10 %. Further renewals follow every tenth of the
    /// ttl until one succeeds.
    pub fn due(&mut self, now: Moment, jitter: u64) -> Option<Due> {
        let Grant {
            usable_until, ends, ..
        } = self.grant;
        if now >= ends {
            return self.emit_once(LastEvent::Ended, Due::Ended);
        }
        if now >= usable_until {
            return self.emit_once(LastEvent::Expiring, Due::Expiring);
        }
        if now >= self.at_risk() && self.last_event == LastEvent::None {
            return self.emit_once(LastEvent::AtRisk, Due::AtRisk);
        }
        if now >= self.renew_at && self.last_event < LastEvent::Expiring {
            self.renew_at = now.after(self.timing.retry_interval(jitter));
            return Some(Due::Renew);
        }
        None
    }

    /// Returns when the next event is due. `None` after [`Due::Ended`] was returned.
    pub fn wakes(&self) -> Option<Moment> {
        let Grant {
            usable_until, ends, ..
        } = self.grant;
        match self.last_event {
            LastEvent::None => Some(self.at_risk().min(usable_until).min(self.renew_at)),
            LastEvent::AtRisk => Some(usable_until.min(self.renew_at)),
            LastEvent::Expiring => Some(ends),
            LastEvent::Ended => None,
        }
    }

    fn at_risk(&self) -> Moment {
        self.grant.ends.before(divide(self.timing.ttl(), 2))
    }

    /// I1: returns `due`, unless this event or a later one was already returned.
    fn emit_once(&mut self, event: LastEvent, due: Due) -> Option<Due> {
        if self.last_event >= event {
            return None;
        }
        self.last_event = event;
        Some(due)
    }
}

fn first_renewal(timing: &Timing, grant: &Grant, jitter: u64) -> Moment {
    let start = grant.ends.before(timing.ttl());
    // With a large margin, the lease may no longer be usable after a third of the ttl.
    let middle = divide(grant.usable_until.since(start), 2);
    start.after(with_jitter(divide(timing.ttl(), 3).min(middle), jitter))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::coordination::{FencingToken, TimingConfig};

    const MS: Duration = Duration::from_millis(1);
    /// The jitter value in the middle of the range, which leaves a duration unchanged.
    const NO_JITTER: u64 = 1 << 63;

    fn at(ms: u32) -> Moment {
        Moment::from_origin(MS * ms)
    }

    fn grant(ends: u32) -> Grant {
        Grant {
            token: FencingToken::FIRST,
            usable_until: at(ends - 100),
            ends: at(ends),
        }
    }

    /// A lease that ends 1 s after the origin, with a margin of 100 ms.
    fn tenure() -> Tenure {
        let config = TimingConfig::default().ttl(1000 * MS).margin(100 * MS);
        Tenure::new(Timing::new(config).unwrap(), grant(1000), NO_JITTER)
    }

    #[test]
    fn i1_lease_events_come_on_time_and_once() {
        let mut tenure = tenure();
        let mut seen = Vec::new();
        while let Some(wakes) = tenure.wakes() {
            assert_eq!(
                tenure.due(wakes.before(Duration::from_nanos(1)), NO_JITTER),
                None
            );
            let due = tenure.due(wakes, NO_JITTER).unwrap();
            seen.push((wakes.since(Moment::ORIGIN).as_millis(), due));
        }
        let expected = [
            (333, Due::Renew),
            (433, Due::Renew),
            (500, Due::AtRisk),
            (533, Due::Renew),
            (633, Due::Renew),
            (733, Due::Renew),
            (833, Due::Renew),
            (900, Due::Expiring),
            (1000, Due::Ended),
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn renewal_comes_before_a_safety_margin_of_any_length() {
        for margin in (0..1000).step_by(50).chain([333, 667, 999]) {
            let config = TimingConfig::default().ttl(1000 * MS).margin(margin * MS);
            let timing = Timing::new(config).unwrap();
            let grant = Grant {
                usable_until: at(1000 - margin),
                ..grant(1000)
            };
            for jitter in [0, NO_JITTER, u64::MAX] {
                let mut tenure = Tenure::new(timing, grant, jitter);
                let first = tenure.wakes().unwrap();
                assert_eq!(tenure.due(first, jitter), Some(Due::Renew), "{margin}");
            }
        }
    }

    #[test]
    fn i1_clock_jump_returns_only_the_last_event() {
        let mut one = tenure();
        assert_eq!(one.due(at(5000), 0), Some(Due::Ended));
        assert_eq!((one.due(at(5000), 0), one.wakes()), (None, None));
        assert!(!one.renew(grant(9000), at(5000), 0));
        let mut two = tenure();
        assert_eq!(two.due(at(950), 0), Some(Due::Expiring));
        assert_eq!(two.due(at(950), 0), None);
    }

    #[test]
    fn i2_renewal_in_the_safety_margin_is_ignored() {
        let mut late = tenure();
        assert!(
            !late.renew(grant(1900), at(900), NO_JITTER),
            "the margin begins at 900 ms"
        );
        let mut expiring = tenure();
        assert_eq!(expiring.due(at(900), 0), Some(Due::Expiring));
        // The clock must not go back. If it does, the margin still applies.
        assert!(!expiring.renew(grant(1800), at(899), NO_JITTER));
        assert_eq!(expiring.grant(), grant(1000));
    }

    #[test]
    fn i3_renewal_with_other_token_or_earlier_end_is_ignored() {
        let mut tenure = tenure();
        assert_eq!(tenure.due(at(500), 0), Some(Due::AtRisk));
        let other = FencingToken::FIRST.next().unwrap();
        let foreign = Grant {
            token: other,
            ..grant(1400)
        };
        assert!(!tenure.renew(foreign, at(500), NO_JITTER));
        assert!(!tenure.renew(grant(999), at(500), NO_JITTER));
        assert!(tenure.renew(grant(1400), at(899), NO_JITTER));
        assert_eq!(tenure.due(at(733), NO_JITTER), None, "too early");
        assert_eq!(tenure.due(at(734), NO_JITTER), Some(Due::Renew));
        assert_eq!(tenure.due(at(900), 0), Some(Due::AtRisk), "again");
    }
}
