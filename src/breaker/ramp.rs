//! The growing share of calls that is admitted after the circuit closes.

use std::time::Duration;

use crate::time::{self, Instant};
use crate::value::Ratio;

const CREDIT_PER_CALL: u32 = Ratio::ONE.millionths();

/// Admits a share of calls that grows linearly from a floor to 100 %.
///
/// Each call adds the current share to a credit. It is admitted if the credit reaches 100 %. This
/// spreads the admitted calls evenly and needs no randomness. At a constant share, the number of
/// admitted calls differs from the exact share by less than one.
#[derive(Debug)]
pub(super) struct Ramp {
    started: Instant,
    length: Duration,
    floor: Ratio,
    credit: u32,
}

impl Ramp {
    /// Creates a ramp. It admits the first call, whatever the floor.
    pub(super) fn new(started: Instant, length: Duration, floor: Ratio) -> Self {
        Self {
            started,
            length,
            floor,
            credit: CREDIT_PER_CALL.saturating_sub(floor.millionths()),
        }
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.started) >= self.length
    }

    /// Admits a call, or returns the time from which all calls are admitted.
    pub(super) fn admit(&mut self, now: Instant) -> Result<(), Option<Instant>> {
        let share = self.share(now.saturating_duration_since(self.started));
        self.credit = self.credit.saturating_add(share);
        let rest = self.credit.checked_sub(CREDIT_PER_CALL);
        self.credit = rest.ok_or_else(|| time::after(self.started, self.length))?;
        Ok(())
    }

    /// Returns the current share in millionths.
    fn share(&self, elapsed: Duration) -> u32 {
        let floor = self.floor.millionths();
        let missing = u128::from(CREDIT_PER_CALL.saturating_sub(floor));
        let grown = missing
            .saturating_mul(elapsed.as_nanos())
            .checked_div(self.length.as_nanos())
            .unwrap_or(missing);
        floor.saturating_add(u32::try_from(grown).unwrap_or(CREDIT_PER_CALL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(10);

    fn admitted(ramp: &mut Ramp, now: Instant, calls: u32) -> u32 {
        let admitted = (0..calls).filter(|_| ramp.admit(now).is_ok());
        u32::try_from(admitted.count()).unwrap()
    }

    #[test]
    fn share_grows_linearly_from_the_floor() {
        let start = time::now();
        for (seconds, share) in [(0, 100), (1, 190), (5, 550), (9, 910)] {
            let mut ramp = Ramp::new(start, LENGTH, Ratio::hundredths(10));
            let now = start + Duration::from_secs(seconds);
            let admitted = admitted(&mut ramp, now, 1000);
            assert!(
                admitted.abs_diff(share) <= 1,
                "{admitted} after {seconds} s"
            );
        }
    }

    #[test]
    fn admitted_calls_are_spread_evenly() {
        let start = time::now();
        let mut ramp = Ramp::new(start, LENGTH, Ratio::hundredths(25));
        let pattern = [(); 8].map(|()| ramp.admit(start).is_ok());
        let (yes, no) = (true, false);
        assert_eq!(pattern, [yes, no, no, no, yes, no, no, no]);
    }

    #[test]
    fn rejection_carries_the_end_of_the_ramp() {
        let start = time::now();
        let mut ramp = Ramp::new(start, LENGTH, Ratio::ZERO);
        assert_eq!(ramp.admit(start), Ok(()));
        assert_eq!(ramp.admit(start), Err(Some(start + LENGTH)));
        assert!(!ramp.is_over(start) && ramp.is_over(start + LENGTH));
    }

    #[test]
    fn ramp_from_100_percent_or_without_end_keeps_its_share() {
        let start = time::now();
        let mut full = Ramp::new(start, LENGTH, Ratio::ONE);
        assert_eq!(admitted(&mut full, start, 100), 100);
        let mut long = Ramp::new(start, Duration::MAX, Ratio::hundredths(50));
        let later = start + Duration::from_secs(1_000_000_000);
        assert_eq!(admitted(&mut long, later, 100), 50);
        assert_eq!(long.admit(later), Ok(()));
        assert_eq!(long.admit(later), Err(None));
    }
}
