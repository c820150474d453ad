//! The probes of a half-open circuit.
//!
//! # Invariants
//! - P1: the probes in flight and the settled probes together never exceed `probes`. A probe that
//!   has run for as long as the circuit was open no longer counts, so hung probes do not block
//!   others.
//! - P2: a probe is settled once, by its result or by the end of its lease. A result after that is
//!   late.
//! - P3: only the probe in a slot can free it. So two running probes never have the same id, and a
//!   late result is never attributed to another probe.
//! - P4: the half-open state ends with the success or failure that decides it, not later.

use std::time::Duration;

use crate::time::{self, Instant};

pub(super) const PROBES_MAX: u8 = 64;

/// Limits the slots, because hung probes keep theirs while new probes are admitted.
const SLOTS_MAX: usize = 255;

/// Above this number of probes in flight, the time between probes doubles with every 16 of them.
/// So the slots last for half an hour of a hang, and not only for a minute.
const CROWDED: usize = 112;

/// Waits for `needed` successes among `allowed` probes.
#[derive(Debug)]
pub(super) struct HalfOpen {
    slots: Vec<Slot>,
    allowed: u8,
    needed: u8,
    /// The age at which a running probe stops blocking others.
    hang_after: Duration,
    successes: u8,
    failures: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    Free,
    InFlight(Running),
    Settled,
}

/// A probe in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Running {
    pub(super) id: ProbeId,
    started: Instant,
    /// The probe blocks others until then, and fails at `lease_ends`. `None` means no limit.
    blocks_until: Option<Instant>,
    lease_ends: Option<Instant>,
}

impl Running {
    /// Returns the age of the probe, or `None` if its lease has ended.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        let has_lease = self.lease_ends.is_none_or(|ends| now < ends);
        has_lease.then(|| now.saturating_duration_since(self.started))
    }
}

/// The index of a probe's slot. It is reused after the slot was released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProbeId(pub(super) u8);

/// No slot is free. Holds the time at which the first slot stops blocking, if known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Full(pub(super) Option<Instant>);

/// The effect of a probe's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum ProbeResult {
    /// The result was counted, and more results are needed.
    Undecided,
    Passed,
    Failed,
    /// The lease had ended before the result arrived.
    Late,
}

impl HalfOpen {
    pub(super) fn new(probes: u8, needed: u8, hang_after: Duration) -> Self {
        Self {
            slots: vec![Slot::Free; usize::from(probes)],
            allowed: probes,
            needed,
            hang_after,
            successes: 0,
            failures: 0,
        }
    }

    /// Admits a call as a probe.
    pub(super) fn admit(&mut self, now: Instant, lease: Duration) -> Result<ProbeId, Full> {
        self.would_admit(now)?;
        let free = self.slots.iter().position(|slot| *slot == Slot::Free);
        let number = free.unwrap_or(self.slots.len());
        let id = u8::try_from(number).map(ProbeId).map_err(|_| Full(None))?;
        let in_flight = Slot::InFlight(Running {
            id,
            started: now,
            blocks_until: time::after(now, self.blocks().min(lease)),
            lease_ends: time::after(now, lease),
        });
        match self.slots.get_mut(number) {
            Some(slot) => *slot = in_flight,
            None => self.slots.push(in_flight),
        }
        Ok(id)
    }

    /// Returns whether a call would be admitted as a probe.
    pub(super) fn would_admit(&self, now: Instant) -> Result<(), Full> {
        let blocks_until = |slot: &Slot| match slot {
            Slot::Free => None,
            Slot::Settled => Some(None),
            Slot::InFlight(probe) => {
                let until = probe.blocks_until;
                until.is_none_or(|until| now < until).then_some(until)
            }
        };
        let taken = self.slots.iter().filter_map(blocks_until);
        let (count, earliest) = taken.fold((0, None), |(count, earliest), until| {
            (u8::saturating_add(count, 1), time::sooner(earliest, until))
        });
        let has_slot = self.slots.len() < SLOTS_MAX || self.slots.contains(&Slot::Free);
        if count < self.allowed && has_slot {
            return Ok(());
        }
        Err(Full(earliest))
    }

    /// Records the result of a probe.
    pub(super) fn settle(&mut self, probe: ProbeId, success: bool) -> ProbeResult {
        let Some(slot @ Slot::InFlight(_)) = self.slots.get_mut(usize::from(probe.0)) else {
            return ProbeResult::Late;
        };
        *slot = Slot::Settled;
        self.count(success)
    }

    /// Ends a probe without a result. Returns true if this released its slot.
    #[must_use]
    pub(super) fn release(&mut self, probe: ProbeId) -> bool {
        match self.slots.get_mut(usize::from(probe.0)) {
            Some(slot @ Slot::InFlight(_)) => {
                *slot = Slot::Free;
                true
            }
            _ => false,
        }
    }

    /// Counts probes as failed if their lease has ended. If this fails the half-open state, returns
    /// the end of the last of these leases.
    #[must_use]
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        let mut last = None;
        let mut expired = 0_u8;
        for slot in &mut self.slots {
            match *slot {
                Slot::InFlight(Running {
                    lease_ends: Some(lease_ends),
                    ..
                }) if lease_ends <= now => {
                    *slot = Slot::Settled;
                    expired = expired.saturating_add(1);
                    last = last.max(Some(lease_ends));
                }
                _ => {}
            }
        }
        let mut failed = false;
        for _ in 0..expired {
            failed |= self.count(false) == ProbeResult::Failed;
        }
        last.filter(|_| failed)
    }

    /// Returns the number of probes in flight.
    pub(super) fn in_flight(&self) -> usize {
        self.running().count()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = Running> {
        self.slots.iter().filter_map(|slot| match slot {
            Slot::InFlight(probe) => Some(*probe),
            Slot::Free | Slot::Settled => None,
        })
    }

    /// Returns the time for which a new probe blocks others.
    pub(super) fn blocks(&self) -> Duration {
        let doublings = self.in_flight().saturating_sub(CROWDED) / 16;
        self.hang_after.saturating_mul(1 << doublings)
    }

    pub(super) const fn successes(&self) -> u8 {
        self.successes
    }

    fn count(&mut self, success: bool) -> ProbeResult {
        if success {
            self.successes = self.successes.saturating_add(1);
        } else {
            self.failures = self.failures.saturating_add(1);
        }
        let spare = self.allowed.saturating_sub(self.needed);
        if self.successes >= self.needed {
            ProbeResult::Passed
        } else if self.failures > spare {
            ProbeResult::Failed
        } else {
            ProbeResult::Undecided
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    fn admit(half_open: &mut HalfOpen, now: Instant) -> ProbeId {
        half_open.admit(now, LEASE).expect("a free slot")
    }

    #[test]
    fn closes_with_the_last_required_success_p4() {
        let now = time::now();
        let mut half_open = HalfOpen::new(5, 3, Duration::MAX);
        let probes = [(); 5].map(|()| admit(&mut half_open, now));
        assert_eq!(half_open.settle(probes[0], true), ProbeResult::Undecided);
        assert_eq!(half_open.settle(probes[1], false), ProbeResult::Undecided);
        assert_eq!(half_open.settle(probes[2], true), ProbeResult::Undecided);
        assert_eq!(half_open.settle(probes[4], true), ProbeResult::Passed);
    }

    #[test]
    fn fails_once_required_successes_are_impossible_p4() {
        let now = time::now();
        for (probes, needed, failures) in [(5, 3, 3), (1, 1, 1), (64, 64, 1), (64, 1, 64)] {
            let mut half_open = HalfOpen::new(probes, needed, Duration::MAX);
            for nth in 1..=failures {
                let probe = admit(&mut half_open, now);
                let result = half_open.settle(probe, false);
                assert_eq!(
                    result == ProbeResult::Failed,
                    nth == failures,
                    "{probes} {needed}"
                );
            }
        }
    }

    #[test]
    fn settled_and_running_probes_share_one_limit_p1() {
        let now = time::now();
        let mut half_open = HalfOpen::new(2, 2, Duration::MAX);
        let first = admit(&mut half_open, now);
        assert_eq!(half_open.settle(first, true), ProbeResult::Undecided);
        admit(&mut half_open, now);
        let lease_ends = time::after(now, LEASE);
        assert_eq!(half_open.admit(now, LEASE), Err(Full(lease_ends)));
    }

    #[test]
    fn released_probe_frees_its_slot_once_p3() {
        let now = time::now();
        let mut half_open = HalfOpen::new(1, 1, Duration::MAX);
        let first = admit(&mut half_open, now);
        assert!(half_open.release(first));
        let second = admit(&mut half_open, now);
        assert_eq!(half_open.settle(second, true), ProbeResult::Passed);
        assert!(!half_open.release(second));
    }

    #[test]
    fn result_after_the_lease_is_late_p2() {
        let now = time::now();
        let mut half_open = HalfOpen::new(1, 1, Duration::MAX);
        let probe = admit(&mut half_open, now);
        let nano = Duration::from_nanos(1);
        assert_eq!(half_open.expire(now + LEASE - nano), None);
        assert_eq!(half_open.expire(now + LEASE + nano), Some(now + LEASE));
        assert_eq!(half_open.settle(probe, true), ProbeResult::Late);
        assert!(!half_open.release(probe));
        assert_eq!(half_open.in_flight(), 0);
    }

    #[test]
    fn hung_probe_blocks_its_slot_for_limited_time_p1() {
        let now = time::now();
        let hang_after = Duration::from_secs(1);
        let mut half_open = HalfOpen::new(1, 1, hang_after);
        let first = admit(&mut half_open, now);
        assert_eq!(
            half_open.admit(now, LEASE),
            Err(Full(Some(now + hang_after)))
        );
        let second = admit(&mut half_open, now + hang_after);
        assert!(half_open.would_admit(now + hang_after).is_err());
        assert_ne!(first, second);
        assert_eq!(
            half_open.settle(first, true),
            ProbeResult::Passed,
            "a late success still counts"
        );
    }

    #[test]
    fn slots_of_hung_probes_last_long_and_are_used_again() {
        let start = time::now();
        let mut now = start;
        let mut half_open = HalfOpen::new(1, 1, Duration::from_millis(250));
        while half_open.admit(now, Duration::MAX).is_ok() {
            now = half_open.would_admit(now).unwrap_err().0.unwrap();
        }
        assert_eq!(half_open.in_flight(), SLOTS_MAX);
        assert!(now - start > Duration::from_secs(1800));
        assert!(half_open.release(ProbeId(7)));
        assert_eq!(half_open.admit(now, Duration::MAX), Ok(ProbeId(7)));
    }

    #[test]
    fn lease_of_max_duration_never_ends() {
        let now = time::now();
        let mut half_open = HalfOpen::new(1, 1, Duration::MAX);
        assert!(half_open.admit(now, Duration::MAX).is_ok());
        assert_eq!(half_open.admit(now, Duration::MAX), Err(Full(None)));
        let ages = Duration::from_secs(10_000_000_000);
        assert_eq!(half_open.expire(now + ages), None);
    }

    proptest! {
        #[test]
        fn random_probes_respect_limit_and_always_decide(
            (probes, needed) in (1_u8..=PROBES_MAX).prop_flat_map(|n| (Just(n), 1..=n)),
            steps in proptest::collection::vec((0_u8..5, any::<usize>()), 1..200),
        ) {
            let mut now = time::now();
            let mut half_open = HalfOpen::new(probes, needed, Duration::MAX);
            let mut held = Vec::new();
            for (step, pick) in steps {
                let taken = (!held.is_empty()).then(|| pick % held.len().max(1));
                let decided = match (step, taken) {
                    (0 | 1, _) => {
                        held.extend(half_open.admit(now, LEASE));
                        false
                    }
                    (2, Some(index)) => {
                        let result = half_open.settle(held.swap_remove(index), pick % 2 == 0);
                        matches!(result, ProbeResult::Passed | ProbeResult::Failed)
                    }
                    (3, Some(index)) => {
                        let _ = half_open.release(held.swap_remove(index));
                        false
                    }
                    _ => {
                        now += LEASE / 3;
                        half_open.expire(now).is_some()
                    }
                };
                let settled = usize::from(half_open.successes) + usize::from(half_open.failures);
                prop_assert!(half_open.in_flight() + settled <= usize::from(probes));
                if decided {
                    return Ok(());
                }
            }
            // The remaining probes hang. The end of their leases must decide, or leave a free slot.
            let over = half_open.expire(now + LEASE).is_some();
            prop_assert!(over || half_open.would_admit(now + LEASE).is_ok());
        }
    }
}
