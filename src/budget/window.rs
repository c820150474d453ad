//! The calls and extra attempts of the recent past. Single-threaded: [`super::WindowedBudget`] puts
//! a lock around it.
//!
//! Time is divided into slots of a tenth of the window. Calls count for 10 slots including the
//! current one, so at most for one window. Extra attempts count for 11 slots, so at least for one
//! window.
//!
//! # Invariants
//! - W1: the window that ends at an allowed extra attempt has no more of them than `ratio` of the
//!   calls that entered in it, or `floor` for each of its seconds if that is more; plus those from
//!   the reserve. Refunded attempts do not count.
//! - W2: no operation takes longer after a long idle time.

use std::time::Duration;

use crate::time::{self, Instant, nanos};

use super::WindowedConfig;
use super::retry_times::RetryTimes;

/// The number of slots for which a call counts.
const CALL_SLOTS: u64 = 10;
/// The number of slots for which an extra attempt counts.
const RETRY_SLOTS: usize = 11;
/// A service counts as congested if more than one call in this many was cut off. A queue that has
/// reached the time limit cuts off far more, and a healthy service fewer.
const CALLS_PER_CUT_OFF: u64 = 100;
/// The number of slots for which refunds pause after congestion. A full queue loses calls for about
/// a window, so this pause limits that loss to about 2 % (`tests/retry/refunds.rs`).
const PAUSE_SLOTS: u64 = 60 * CALL_SLOTS;
/// Ratios are stored in millionths.
const MILLION: u128 = 1_000_000;

#[derive(Debug)]
pub(super) struct Window {
    config: WindowedConfig,
    /// The reference point for slot numbers: an instant, and the number of the slot that starts
    /// then.
    origin: (Instant, u64),
    /// The slot of the last clock reading.
    current: u64,
    /// The total number of calls so far, including those that have left the window.
    counted: u64,
    /// The first slot in which successes are refunded again.
    refunds_resume: u64,
    retry_times: RetryTimes,
    slots: [Slot; RETRY_SLOTS],
    reserve_full_at: Instant,
}

/// The counts are small, because each key of a `PerKeyLayer` has a budget. They saturate.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    calls: u32,
    spent: u32,
    /// The part of `spent` that has succeeded, and may be refunded.
    succeeded: u32,
    cut_off: u32,
}

fn slot_count(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Window {
    pub(super) fn new(config: WindowedConfig, now: Instant) -> Self {
        Self {
            config,
            origin: (now, 0),
            current: 0,
            counted: 0,
            refunds_resume: 0,
            retry_times: RetryTimes::default(),
            slots: [Slot::default(); RETRY_SLOTS],
            reserve_full_at: now,
        }
    }

    /// Adds the calls that entered since the last update, and advances to `now`. `entered` is the
    /// total number of calls ever, read after the clock.
    ///
    /// The new calls entered at some time after the last clock reading. They are added to the slot
    /// of that reading, and so count for too short a time rather than too long (W1).
    pub(super) fn update(&mut self, entered: u64, now: Instant) {
        let new = entered.saturating_sub(self.counted);
        self.counted = self.counted.saturating_add(new);
        let slot = self.slot_mut(self.current);
        slot.calls = slot.calls.saturating_add(slot_count(new));
        self.advance(self.slot_at(now));
    }

    /// Adds the attempts that were cut off since the last update. Call it before [`Self::update`].
    pub(super) fn count_cut_off(&mut self, new: u64) {
        let slot = self.slot_mut(self.current);
        slot.cut_off = slot.cut_off.saturating_add(slot_count(new));
    }

    /// Takes an extra attempt at `now`, if one is allowed, and returns the slot in which it counts.
    /// Attempts from the reserve count in the window too.
    pub(super) fn withdraw(&mut self, now: Instant, after_pushback: bool) -> Option<u64> {
        let cut_off = self.sum(|slot| slot.cut_off);
        if cut_off.saturating_mul(CALLS_PER_CUT_OFF) > self.calls() {
            self.record_congestion();
        }
        if self.allowance() == 0 {
            if self.reserve_left(now, after_pushback) == 0 {
                return None;
            }
            let full_at = self.reserve_full_at.max(now);
            let refill = Duration::from_nanos(self.refill_interval());
            self.reserve_full_at = time::after(full_at, refill).unwrap_or(full_at);
        }
        Some(self.spend())
    }

    /// Records that an extra attempt of `slot` has succeeded, `took` after it was allowed.
    pub(super) fn record_success(&mut self, slot: u64, took: Duration) {
        if self.is_counted(slot) {
            let slot = self.slot_mut(slot);
            slot.succeeded = slot.succeeded.saturating_add(1);
        }
        if self.retry_times.record(took) {
            self.record_congestion();
        }
    }

    /// Returns the number of extra attempts that do not count, because they have succeeded.
    fn refunds(&self) -> u64 {
        let has_reserve = self.config.floor > 0 && self.config.reserve > 0;
        if has_reserve && self.current >= self.refunds_resume {
            self.sum(|slot| slot.succeeded)
        } else {
            0
        }
    }

    /// Pauses the refunds if they may have filled the queue of a busy service.
    ///
    /// The refunds in the window are withdrawn too. So the retries stop, and the queue can drain.
    fn record_congestion(&mut self) {
        let has_added_load = u128::from(self.spent()) > self.allowed() && self.refunds() > 0;
        if has_added_load {
            self.refunds_resume = self.current.saturating_add(PAUSE_SLOTS);
            // The service may have become slower for good.
            self.retry_times = RetryTimes::default();
        }
    }

    fn calls(&self) -> u64 {
        self.sum(|slot| slot.calls)
    }

    fn spent(&self) -> u64 {
        self.sum(|slot| slot.spent)
    }

    fn sum(&self, part: fn(&Slot) -> u32) -> u64 {
        self.slots.iter().map(part).map(u64::from).sum()
    }

    fn is_counted(&self, slot: u64) -> bool {
        let age = self.current.checked_sub(slot);
        age.is_some_and(|age| age <= CALL_SLOTS)
    }

    /// Returns how many extra attempts the reserve allows at `now`. After the service asked for a
    /// wait, a retry may use the whole reserve. Other retries may use only a fifth, because a
    /// failing service causes many of them.
    fn reserve_left(&self, now: Instant, after_pushback: bool) -> u64 {
        let used = nanos(self.reserve_full_at.saturating_duration_since(now));
        let used = used.div_ceil(self.refill_interval().max(1));
        match self.config.floor {
            0 => 0,
            _ if after_pushback => u64::from(self.config.reserve).saturating_sub(used),
            _ => u64::from(self.config.reserve / 5).saturating_sub(used),
        }
    }

    /// Returns the nanoseconds in which the reserve refills by one attempt.
    fn refill_interval(&self) -> u64 {
        let second = 1_000_000_000_u64;
        second.checked_div(self.config.floor.into()).unwrap_or(0)
    }

    fn spend(&mut self) -> u64 {
        let slot = self.slot_mut(self.current);
        slot.spent = slot.spent.saturating_add(1);
        self.current
    }

    /// Returns an extra attempt to `slot`, unless that slot no longer counts. The reserve refills
    /// only with time.
    pub(super) fn refund(&mut self, slot: u64) {
        if self.is_counted(slot) {
            let slot = self.slot_mut(slot);
            slot.spent = slot.spent.saturating_sub(1);
        }
    }

    /// Returns how many extra attempts are allowed at `now`.
    pub(super) fn balance(&self, now: Instant) -> u64 {
        self.allowance()
            .saturating_add(self.reserve_left(now, false))
    }

    /// Returns how many extra attempts the calls in the window allow, or the floor if that is more.
    fn allowed(&self) -> u128 {
        let share = u128::from(self.calls())
            .saturating_mul(self.config.ratio.millionths().into())
            .checked_div(MILLION)
            .unwrap_or(0);
        share.max(self.config.floor_of_window())
    }

    /// Returns how many of those are left.
    fn allowance(&self) -> u64 {
        let counted = self.spent().saturating_sub(self.refunds());
        let left = self.allowed().saturating_sub(counted.into());
        u64::try_from(left).unwrap_or(u64::MAX)
    }

    /// Applies new settings from `now` on. If the window changes, the extra attempts in it count as
    /// made at `now`, and earlier calls no longer count. W1 then holds for every period that starts
    /// later.
    pub(super) fn reconfigure(&mut self, config: WindowedConfig, now: Instant) {
        if config.window != self.config.window {
            // Skips enough slots that no earlier receipt matches a slot.
            let next = self.current.saturating_add(CALL_SLOTS).saturating_add(1);
            let spent = slot_count(self.spent());
            self.advance(next);
            self.origin = (now, next);
            self.slot_mut(next).spent = spent;
        }
        self.config = config;
    }

    fn slot_at(&self, now: Instant) -> u64 {
        let (from, number) = self.origin;
        let elapsed = nanos(now.saturating_duration_since(from));
        let width = nanos(self.config.window)
            .checked_div(CALL_SLOTS)
            .unwrap_or(0);
        let slots = elapsed.checked_div(width.max(1)).unwrap_or(0);
        number.saturating_add(slots)
    }

    fn advance(&mut self, to: u64) {
        let steps = to.saturating_sub(self.current);
        for step in 1..=steps.min(RETRY_SLOTS as u64) {
            let slot = self.current.saturating_add(step);
            // Calls stop counting after their tenth slot; extra attempts stop after their eleventh.
            if let Some(oldest) = slot.checked_sub(CALL_SLOTS) {
                self.slot_mut(oldest).calls = 0;
            }
            *self.slot_mut(slot) = Slot::default();
        }
        self.retry_times.advance(steps);
        self.current = self.current.max(to);
    }

    fn slot_mut(&mut self, number: u64) -> &mut Slot {
        let index =
            usize::try_from(number.checked_rem(RETRY_SLOTS as u64).unwrap_or(0)).unwrap_or(0);
        #[expect(clippy::indexing_slicing, reason = "a remainder of the length")]
        &mut self.slots[index]
    }
}

#[cfg(test)]
mod tests;
