//! A budget that allows a share of the calls in flight.

use crate::classify::{Failure, Outcome};
use crate::error::ConfigError;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::time::Instant;
use crate::value::{IntoRatio, Ratio};

use super::{Budget, Receipt};

/// Limits the extra attempts in flight to a share of the calls in flight, or to a minimum if that
/// is more.
///
/// An extra attempt counts from the moment it is allowed, including its wait, until it ends. This
/// is the retry budget of Envoy and of failsafe-go. It needs no clock and adapts to the load
/// immediately. But calls that fail quickly are rarely in flight, so it then allows little more
/// than the minimum.
#[derive(Debug)]
pub struct ConcurrencyBudget {
    in_flight: InFlightCounts,
    config: ConcurrencyConfig,
}

/// Settings of a [`ConcurrencyBudget`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct ConcurrencyConfig {
    ratio: Ratio,
    minimum: u32,
}

impl Default for ConcurrencyConfig {
    fn default() -> Self {
        Self {
            ratio: Ratio::hundredths(20),
            minimum: 3,
        }
    }
}

impl ConcurrencyConfig {
    crate::settings::setters! {
        /// The share of the calls in flight. Default: 20 %.
        pub fn ratio(ratio: impl IntoRatio);

        /// The number of simultaneous extra attempts that are always allowed. Default: 3.
        pub const fn minimum(minimum: u32);
    }

    /// Checks the settings, as [`ConcurrencyBudget::new`] does.
    ///
    /// # Errors
    /// If `ratio` is out of range, or if `ratio` and `minimum` are both zero: the budget would
    /// never allow a retry.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.ratio.check("ratio")?;
        if self.minimum == 0 && self.ratio == Ratio::ZERO {
            return Err(ConfigError::new(
                "minimum",
                0,
                "at least 1 when `ratio` is 0",
            ));
        }
        Ok(())
    }
}

/// The number of calls in flight and of extra attempts among them. Both are in one atomic word, so
/// that they are always read together.
///
/// # Invariants
/// - F1: an extra attempt starts only while the extra attempts in flight are below the limit for
///   the calls in flight at that moment.
// Ordering: Relaxed suffices throughout. Each step is one read-modify-write of a single word, and
// no other memory depends on it.
#[derive(Debug, Default)]
struct InFlightCounts(AtomicU64);

const ONE_CALL: u64 = 1 << 32;
const ONE_EXTRA_ATTEMPT: u64 = 1;

impl InFlightCounts {
    fn unpack(word: u64) -> (u64, u64) {
        (word >> 32, word & (ONE_CALL - 1))
    }

    fn get(&self) -> (u64, u64) {
        Self::unpack(self.0.load(Ordering::Relaxed))
    }

    fn enter(&self) {
        self.0.fetch_add(ONE_CALL, Ordering::Relaxed);
    }

    fn leave(&self) {
        self.0.fetch_sub(ONE_CALL, Ordering::Relaxed);
    }

    /// Counts an extra attempt if fewer than `bound(calls)` are in flight. Returns whether it did.
    #[must_use]
    fn try_start_extra(&self, bound: impl Fn(u64) -> u64) -> bool {
        let next = |word| {
            let (calls, extras) = Self::unpack(word);
            (extras < bound(calls).min(ONE_CALL - 1))
                .then(|| word.saturating_add(ONE_EXTRA_ATTEMPT))
        };
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next)
            .is_ok()
    }

    fn end_extra(&self) {
        self.0.fetch_sub(ONE_EXTRA_ATTEMPT, Ordering::Relaxed);
    }
}

impl ConcurrencyBudget {
    /// Creates a budget with these settings.
    ///
    /// # Errors
    /// If `ratio` is out of range, or if `ratio` and `minimum` are both zero: the budget would
    /// never allow a retry.
    pub fn new(config: ConcurrencyConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self::empty(config))
    }

    fn empty(config: ConcurrencyConfig) -> Self {
        Self {
            in_flight: InFlightCounts::default(),
            config,
        }
    }

    /// Returns the number of calls in flight.
    pub fn calls(&self) -> u64 {
        self.in_flight.get().0
    }

    /// Returns the number of extra attempts that were allowed and have not ended.
    pub fn extras(&self) -> u64 {
        self.in_flight.get().1
    }
}

impl Default for ConcurrencyBudget {
    fn default() -> Self {
        Self::empty(ConcurrencyConfig::default())
    }
}

impl Budget for ConcurrencyBudget {
    fn enter(&self) {
        self.in_flight.enter();
    }

    fn withdraw(&self, _now: Instant, _failure: Option<Failure>) -> Option<Receipt> {
        let config = &self.config;
        let bound = |calls| config.ratio.of(calls).max(config.minimum.into());
        self.in_flight
            .try_start_extra(bound)
            .then(|| Receipt::new(0))
    }

    fn refund(&self, _receipt: Receipt) {
        self.in_flight.end_extra();
    }

    fn settle(&self, receipt: Option<Receipt>, _outcome: Outcome) {
        if receipt.is_some() {
            self.in_flight.end_extra();
        }
    }

    fn leave(&self) {
        self.in_flight.leave();
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;
    use crate::time;

    fn withdraw(budget: &ConcurrencyBudget) -> bool {
        budget.withdraw(time::now(), None).is_some()
    }

    #[test]
    fn limit_is_a_fifth_of_calls_in_flight_or_three_f1() {
        for (calls, bound) in [(0, 3), (15, 3), (19, 3), (20, 4), (1000, 200)] {
            let budget = ConcurrencyBudget::default();
            (0..calls).for_each(|_| budget.enter());
            let allowed = (0..2000).filter(|_| withdraw(&budget)).count();
            assert_eq!(allowed, bound, "{calls} calls");
            assert_eq!((budget.calls(), budget.extras()), (calls, bound as u64));
        }
    }

    #[test]
    fn ended_retry_frees_capacity_and_ended_call_lowers_it() {
        let budget = ConcurrencyBudget::default();
        (0..20).for_each(|_| budget.enter());
        while withdraw(&budget) {}
        budget.settle(None, Outcome::Success);
        assert!(!withdraw(&budget), "a first attempt uses no capacity");
        budget.settle(Some(Receipt::new(0)), Outcome::Ignored);
        assert!(withdraw(&budget) && !withdraw(&budget));
        budget.refund(Receipt::new(0));
        budget.leave();
        assert!(!withdraw(&budget), "three for nineteen calls");
    }

    #[test]
    fn budget_that_never_allows_a_retry_is_rejected() {
        let none = ConcurrencyConfig::default().ratio(Ratio::ZERO).minimum(0);
        let error = ConcurrencyBudget::new(none).unwrap_err();
        assert_eq!(error.field(), "minimum");
        let most = ConcurrencyConfig::default().ratio(Ratio::ONE);
        assert!(withdraw(
            &ConcurrencyBudget::new(most.minimum(u32::MAX)).unwrap()
        ));
    }
}
