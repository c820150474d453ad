//! A budget that allows a share of the recent calls, or a few retries a second.

use std::time::Duration;

use crate::classify::{Failure, Outcome, Pushback};
use crate::error::ConfigError;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::sync::{Lock, Padded, Sharded, is_unsharded, thread_number};
use crate::time::{self, Instant};
use crate::value::{IntoRatio, Ratio};

use super::window::Window;
use super::{Budget, Receipt};

/// Allows extra attempts for a share of the calls of the last seconds, or for a few a second if
/// there are few calls.
///
/// # Refunds
/// A retry that succeeds is refunded, so random failures get their retries. Hedges are not
/// refunded. Nor is a retry that may have displaced another call, because it followed one of these:
///
/// - a timeout of this crate, tower, reqwest or tonic;
/// - the status 408 or 504, or gRPC's `DEADLINE_EXCEEDED`;
/// - an [overload](Failure::overload), such as 429 or 503;
/// - a [requested wait](Pushback::After), such as `Retry-After`.
///
/// All other failures are plain errors, including gRPC's `UNAVAILABLE` and the errors of a
/// function. If such an error means overload, classify it as [`Failure::overload`].
///
/// Refunds add load, which can fill the queue of a busy service. So they pause for 60 windows, by
/// default ten minutes, if the retries exceed the limit while one of these signs appears:
///
/// - At least 16 consecutive refunded retries, over a tenth of the window or more, each took over
///   twice their usual time. That time includes the backoff.
/// - Over 1 % of the window's calls were cut off: by a timeout, a deadline, their caller, a faster
///   hedge or an inner layer.
///
/// To limit all retries, set the [`reserve`](WindowedConfig::reserve) to zero. Successes are then
/// not refunded.
///
/// # Guarantee
/// The guarantee holds for the window that ends at each extra attempt. In that window, the budget
/// allows at most `ratio` of the calls that entered in it, or `floor` for each of its seconds if
/// that is more. Refunded attempts do not count. This holds for any number of threads: each
/// decision is made and recorded under one lock.
///
/// Another period of that length can have more, if it begins between a burst and its retries.
///
/// In addition, it has a reserve for short disturbances: a script whose first calls fail, or a
/// burst that hits a rate limit. The reserve refills at `floor` retries a second.
///
/// # Accuracy
/// It may allow less than that. A call is counted without reading the clock, and gets the time of
/// the previous reading. The clock is read at every [`withdraw`](Budget::withdraw), and at every
/// 64th call of a thread. Therefore:
///
/// - The last 64 calls of each thread may count for too short a time.
/// - An extra attempt counts for up to a tenth of the window longer than the window.
///
/// **With a `floor` of zero and fewer than a few hundred calls in a window, it allows few or no
/// retries.**
///
/// # Cost
/// A call increments a counter of its own thread. An extra attempt takes a lock for a short time,
/// which does not depend on how long the budget was idle.
#[derive(Debug)]
pub struct WindowedBudget {
    entered: EnteredCalls,
    /// The attempts that have timed out, were dropped, or were rejected by an inner layer, since
    /// the window was last updated.
    cut_off: AtomicU64,
    window: Lock<Window>,
}

/// Settings of a [`WindowedBudget`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct WindowedConfig {
    pub(crate) ratio: Ratio,
    pub(crate) floor: u32,
    pub(crate) reserve: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) window: Duration,
}

impl Default for WindowedConfig {
    fn default() -> Self {
        Self {
            ratio: Ratio::hundredths(20),
            floor: 2,
            reserve: 100,
            window: Duration::from_secs(10),
        }
    }
}

impl WindowedConfig {
    crate::settings::setters! {
        /// The share of the calls in a window. Default: 20 %, as in Finagle.
        pub fn ratio(ratio: impl IntoRatio);

        /// The number of extra attempts that are always allowed in each second, so that a client
        /// with few calls can retry at all. Default: 2.
        pub const fn floor(floor: u32);

        /// The number of extra attempts kept in reserve for calls after which the service asked for
        /// a wait. Other calls may use a fifth of it. Default: 100.
        ///
        /// The reserve refills at `floor` a second. With a `floor` of zero there is no reserve.
        /// Without a reserve, retries that succeed are not [refunded](WindowedBudget#refunds).
        pub const fn reserve(reserve: u32);

        /// How long calls and extra attempts count toward the budget. Default: 10 s. Range: at
        /// least 1 ms.
        pub const fn window(window: Duration);
    }

    /// Checks the settings, as [`WindowedBudget::new`] does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.ratio.check("ratio")?;
        if self.window < Duration::from_millis(1) {
            return Err(ConfigError::duration("window", self.window, "at least 1ms"));
        }
        Ok(())
    }

    /// Returns the number of extra attempts that `floor` allows in one window, rounded down.
    pub(super) fn floor_of_window(&self) -> u128 {
        let nanos = self.window.as_nanos().saturating_mul(self.floor.into());
        nanos.checked_div(1_000_000_000).unwrap_or(0)
    }
}

impl WindowedBudget {
    /// Creates a budget with these settings.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(config: WindowedConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self::from_valid(config))
    }

    fn from_valid(config: WindowedConfig) -> Self {
        Self {
            entered: EnteredCalls::default(),
            cut_off: AtomicU64::new(0),
            window: Lock::new(Window::new(config, time::now())),
        }
    }

    /// Returns the number of extra attempts that are allowed now.
    pub fn balance(&self) -> u64 {
        let now = time::now();
        let mut window = self.window.lock();
        self.update_window(&mut window, now);
        window.balance(now)
    }

    /// Replaces the settings. If the window changes, earlier calls no longer count, and all extra
    /// attempts of the old window count as made now.
    ///
    /// # Errors
    /// If a setting is out of range. The old settings then stay.
    pub fn reconfigure(&self, config: WindowedConfig) -> Result<(), ConfigError> {
        config.validate()?;
        let now = time::now();
        let mut window = self.window.lock();
        self.update_window(&mut window, now);
        window.reconfigure(config, now);
        Ok(())
    }

    fn update_window(&self, window: &mut Window, now: Instant) {
        // Ordering: Relaxed pairs with the addition in `settle`. It publishes no other data.
        window.count_cut_off(self.cut_off.swap(0, Ordering::Relaxed));
        window.update(self.entered.total(), now);
    }

    #[cold]
    fn record_success(&self, receipt: Receipt) {
        if let Some(since) = receipt.refundable_since {
            let took = time::now().saturating_duration_since(since);
            self.window.lock().record_success(receipt.note, took);
        }
    }

    #[cold]
    fn update(&self) {
        let now = time::now();
        // If another thread holds the lock, that thread updates the window.
        if let Some(mut window) = self.window.try_lock() {
            self.update_window(&mut window, now);
        }
    }
}

impl Default for WindowedBudget {
    fn default() -> Self {
        Self::from_valid(WindowedConfig::default())
    }
}

impl Budget for WindowedBudget {
    #[inline]
    fn enter(&self) {
        if self.entered.count() {
            self.update();
        }
    }

    fn withdraw(&self, now: Instant, failure: Option<Failure>) -> Option<Receipt> {
        let mut window = self.window.lock();
        self.update_window(&mut window, now);
        let after_pushback = failure
            .is_some_and(|failure| matches!(failure.requested_pushback(), Pushback::After(_)));
        let slot = window.withdraw(now, after_pushback)?;
        let is_plain_error = |failure: Failure| !failure.is_overload() && !failure.is_timeout();
        let is_refundable = !after_pushback && failure.is_some_and(is_plain_error);
        Some(Receipt {
            note: slot,
            refundable_since: is_refundable.then_some(now),
        })
    }

    fn refund(&self, receipt: Receipt) {
        self.window.lock().refund(receipt.note);
    }

    #[inline]
    fn settle(&self, receipt: Option<Receipt>, outcome: Outcome) {
        match (outcome, receipt) {
            (Outcome::Success, Some(receipt)) => self.record_success(receipt),
            (Outcome::Success, None) => {}
            (Outcome::Failure(failure), _) if !failure.is_timeout() => {}
            (Outcome::Failure(_) | Outcome::Ignored, _) => {
                // Ordering: Relaxed pairs with the swap in `update_window`.
                self.cut_off.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Counts the calls that began.
///
/// Each of the first threads of the process has its own counter. No other thread writes to it, so
/// incrementing it needs no locked instruction. Later threads share counters.
#[derive(Debug)]
pub(super) struct EnteredCalls {
    per_thread: Box<[Padded<AtomicU64>]>,
    shared: Sharded<AtomicU64>,
}

impl Default for EnteredCalls {
    fn default() -> Self {
        Self::with_per_thread(if is_unsharded() { 0 } else { 16 })
    }
}

impl EnteredCalls {
    pub(super) fn with_per_thread(threads: usize) -> Self {
        Self {
            per_thread: (0..threads).map(|_| Padded::default()).collect(),
            shared: Sharded::new(AtomicU64::default),
        }
    }

    /// Counts a call. Returns true at every 64th call of a counter: it is then time to read the
    /// clock.
    #[inline]
    pub(super) fn count(&self) -> bool {
        // Ordering: Relaxed suffices throughout. The counters are only summed, and only their
        // growth matters. A thread that loads its own counter reads the value that it stored
        // itself.
        let before = match self.per_thread.get(thread_number()) {
            Some(Padded(count)) => {
                let before = count.load(Ordering::Relaxed);
                count.store(before.wrapping_add(1), Ordering::Relaxed);
                before
            }
            None => self.shared.mine().fetch_add(1, Ordering::Relaxed),
        };
        before & 63 == 63
    }

    /// Returns the total. It may miss concurrent calls. The next reading counts them, with a later
    /// time than their real start.
    pub(super) fn total(&self) -> u64 {
        let per_thread = self.per_thread.iter().map(|padded| &padded.0);
        per_thread.chain(self.shared.iter()).fold(0, |sum, count| {
            // Ordering: Relaxed suffices, as in `count`.
            sum.saturating_add(count.load(Ordering::Relaxed))
        })
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;

    fn budget(ratio: u8, floor: u32) -> WindowedBudget {
        let ratio = Ratio::percent(ratio).unwrap();
        WindowedBudget::new(
            WindowedConfig::default()
                .ratio(ratio)
                .floor(floor)
                .reserve(0),
        )
        .unwrap()
    }

    fn withdraw_all(budget: &WindowedBudget) -> usize {
        let now = time::now();
        let mut count = 0;
        while budget.withdraw(now, None).is_some() {
            count += 1;
        }
        count
    }

    #[test]
    fn every_ratio_allows_exactly_its_share() {
        for percent in [0, 1, 30, 40, 60, 70, 90, 100] {
            let budget = budget(percent, 0);
            (0..1000).for_each(|_| budget.enter());
            assert_eq!(withdraw_all(&budget), 10 * usize::from(percent));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn old_calls_expire_even_if_no_call_fails() {
        let budget = budget(100, 0);
        for _ in 0..20 {
            (0..64).for_each(|_| budget.enter());
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        // 9 * 64 calls entered in the last ten seconds. The oldest 64 have expired, because they
        // got the time of the previous clock reading.
        assert_eq!(budget.balance(), 8 * 64);
    }

    #[test]
    fn floor_allows_retries_without_calls() {
        assert_eq!(withdraw_all(&budget(20, 10)), 100);
        assert_eq!(withdraw_all(&budget(100, 0)), 0);
        let least = WindowedConfig::default().window(Duration::from_millis(1));
        let least = WindowedBudget::new(least.floor(999).reserve(0)).unwrap();
        assert_eq!(withdraw_all(&least), 0, "less than one in a millisecond");
    }

    #[test]
    fn reserve_adds_retries_and_refills() {
        let config = WindowedConfig::default().ratio(Ratio::ZERO).floor(1);
        let budget = WindowedBudget::new(config.reserve(50)).unwrap();
        let pushback = Failure::overload().with_pushback(Pushback::After(Duration::from_secs(1)));
        let start = time::now();
        let count_allowed = |after, failure| {
            let at = start + Duration::from_secs(after);
            let allowed = |_: &u32| budget.withdraw(at, failure).is_some();
            (0..1000).filter(allowed).count()
        };
        assert_eq!(
            count_allowed(0, None),
            10 + 10,
            "the floor, and a fifth of the reserve"
        );
        assert_eq!(count_allowed(0, Some(pushback)), 40, "the rest of it");
        assert_eq!(
            count_allowed(2, Some(pushback)),
            2,
            "refills at one a second"
        );
        assert_eq!(count_allowed(2, None), 0);
    }

    #[test]
    fn refunded_retry_can_be_used_again() {
        let budget = budget(0, 1); // 10 in a window
        let receipt = budget.withdraw(time::now(), None).unwrap();
        assert_eq!(budget.balance(), 9);
        budget.refund(receipt);
        assert_eq!(withdraw_all(&budget), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn success_is_refunded_only_after_a_plain_error() {
        let error = Failure::transient();
        let wait = Pushback::After(Duration::from_secs(1));
        for (previous, outcome, balance) in [
            (Some(error), Outcome::Success, 40),
            (Some(error), Outcome::Failure(error), 39),
            (Some(error), Outcome::Ignored, 39),
            (Some(error.with_timeout()), Outcome::Success, 39),
            (Some(error.with_pushback(wait)), Outcome::Success, 39),
            (Some(Failure::overload()), Outcome::Success, 39),
            (None, Outcome::Success, 39),
        ] {
            let budget = WindowedBudget::default();
            // The refund must find a slot other than the first.
            tokio::time::advance(Duration::from_secs(3)).await;
            budget.settle(budget.withdraw(time::now(), previous), outcome);
            assert_eq!(budget.balance(), balance, "{previous:?}, {outcome:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn success_is_not_refunded_without_a_reserve() {
        let budget = budget(0, 1);
        let receipt = budget.withdraw(time::now(), Some(Failure::transient()));
        budget.settle(receipt, Outcome::Success);
        assert_eq!(budget.balance(), 9);
    }

    #[test]
    fn concurrent_threads_do_not_exceed_the_budget() {
        let budget = budget(20, 1);
        let allowed: usize = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..8)
                .map(|_| {
                    scope.spawn(|| {
                        let spend = |_: &usize| {
                            budget.enter();
                            budget.withdraw(time::now(), None).is_some()
                        };
                        (0..1000_usize).filter(spend).count()
                    })
                })
                .collect();
            threads.into_iter().map(|each| each.join().unwrap()).sum()
        });
        assert!(allowed <= 1600 + 10, "{allowed}");
    }

    #[test]
    fn too_short_window_is_an_error_naming_the_setting() {
        let invalid = WindowedConfig::default().window(Duration::from_micros(999));
        let error = WindowedBudget::new(invalid).unwrap_err().to_string();
        assert_eq!(error, "window is 999µs, but must be at least 1ms");
        let longest = WindowedConfig::default().window(Duration::MAX);
        let budget = WindowedBudget::new(longest.floor(u32::MAX)).unwrap();
        assert!(budget.withdraw(time::now(), None).is_some());
    }

    #[test]
    fn all_threads_are_counted_and_every_64th_call_reads_clock() {
        for per_thread in [0, 1, 16, 4096] {
            let entered = &EnteredCalls::with_per_thread(per_thread);
            let count = || (0..640).filter(|_| entered.count()).count();
            let clock_reads: usize = std::thread::scope(|scope| {
                let threads: Vec<_> = (0..40).map(|_| scope.spawn(count)).collect();
                threads.into_iter().map(|each| each.join().unwrap()).sum()
            });
            assert_eq!(
                (entered.total(), clock_reads),
                (40 * 640, 400),
                "{per_thread}"
            );
        }
    }
}
