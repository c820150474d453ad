//! The state of a gate: the highest term, the permits in use and the waiting callers.
//!
//! # Invariants
//! - F1: `high` never decreases, and no token below it is admitted.
//! - F2: No permit of a term is granted before the term is recorded.
//! - F3: `in_use` is ordered from the oldest to the newest token, with one entry for each term that
//!   has a permit. So memory is bounded by the largest number of terms with permits at once.
//! - F4: At most one write to the store runs at a time. The first caller that finds none running
//!   starts it.
//! - F5: Every change that affects waiting callers wakes all of them.
//!
//! `admit`, `raise` and `remove_permit` return true if the waiting callers must be woken (F5). They
//! are woken after the gate's lock is released, because a waker can run user code that uses the
//! gate again.

use std::collections::VecDeque;

use crate::coordination::{FencingToken, StoreError};

use super::{GateError, Stale};

#[derive(Debug)]
pub(super) struct GateState {
    high: Option<FencingToken>,
    /// The highest term that is known to be in the store. Equals `high` if there is no store.
    recorded: Option<FencingToken>,
    has_store: bool,
    is_writing: bool,
    /// Number of failed writes to the store. `failure` is the error of the last one.
    pub(super) failures: u64,
    failure: Option<StoreError>,
    in_use: VecDeque<(FencingToken, usize)>,
    /// Number of waiting callers.
    pub(super) waiting: usize,
}

/// A caller's next action to get its term written to the token store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordStep {
    Done,
    /// Another caller is writing a term to the store.
    Wait,
    /// This caller has to write its term to the store.
    Write,
}

impl GateState {
    pub(super) fn new(high: Option<FencingToken>, has_store: bool) -> Self {
        Self {
            high,
            recorded: high,
            has_store,
            is_writing: false,
            failures: 0,
            failure: None,
            in_use: VecDeque::new(),
            waiting: 0,
        }
    }

    /// Adds a permit for `token` if no wait is needed. Returns true if this raised `high`, the
    /// highest token seen.
    #[inline]
    pub(super) fn admit(&mut self, token: FencingToken) -> Result<bool, GateError> {
        self.check(token)?;
        if self.has_store && self.recorded < Some(token) {
            return Err(GateError::Unrecorded);
        }
        let is_raised = self.raise(token)?;
        self.add_permit(token);
        Ok(is_raised)
    }

    /// Raises `high` to `token`, so that older tokens are rejected. Returns true if `high` changed.
    #[inline]
    pub(super) fn raise(&mut self, token: FencingToken) -> Result<bool, Stale> {
        self.check(token)?;
        if self.high == Some(token) {
            return Ok(false);
        }
        self.high = Some(token);
        if !self.has_store {
            self.recorded = self.high;
        }
        Ok(true)
    }

    /// Returns the caller's next action to get the term of `token` into the store. `high` must have
    /// been raised to `token`. `failures` is the number of failed writes when the caller began to
    /// wait.
    pub(super) fn next_record_step(
        &mut self,
        token: FencingToken,
        failures: u64,
    ) -> Result<RecordStep, GateError> {
        self.check(token)?;
        if self.recorded >= Some(token) {
            return Ok(RecordStep::Done);
        }
        if self.is_writing {
            return Ok(RecordStep::Wait);
        }
        match &self.failure {
            Some(failure) if failures != self.failures => Err(GateError::Store(failure.clone())),
            Some(_) | None => {
                self.is_writing = true;
                Ok(RecordStep::Write)
            }
        }
    }

    /// Stores the result of writing `token`. The waiting callers must always be woken after this.
    pub(super) fn finish_write(&mut self, token: FencingToken, result: Result<(), StoreError>) {
        self.is_writing = false;
        match result {
            Ok(()) => self.recorded = self.recorded.max(Some(token)),
            Err(failure) => {
                self.failures = self.failures.wrapping_add(1);
                self.failure = Some(failure);
            }
        }
    }

    /// Counts a new permit of the highest term.
    #[inline]
    pub(super) fn add_permit(&mut self, token: FencingToken) {
        debug_assert!(self.high == Some(token), "F1");
        match self.in_use.back_mut() {
            Some((newest, permits)) if *newest == token => *permits = permits.saturating_add(1),
            _ => self.in_use.push_back((token, 1)),
        }
    }

    /// Adds a permit to a term that already has one, even if that term has ended.
    #[inline]
    pub(super) fn clone_permit(&mut self, token: FencingToken) {
        let position = self
            .in_use
            .binary_search_by_key(&token, |(token, _)| *token);
        debug_assert!(position.is_ok(), "only a held permit can be cloned");
        if let Some((_, permits)) = position.ok().and_then(|index| self.in_use.get_mut(index)) {
            *permits = permits.saturating_add(1);
        }
    }

    /// Removes one permit of the term of `token`. Returns true if the waiting callers must be
    /// woken.
    #[inline]
    pub(super) fn remove_permit(&mut self, token: FencingToken) -> bool {
        let Ok(index) = self
            .in_use
            .binary_search_by_key(&token, |(token, _)| *token)
        else {
            return false;
        };
        let last = match self.in_use.get_mut(index) {
            Some((_, permits)) if *permits > 1 => {
                *permits = permits.saturating_sub(1);
                false
            }
            _ => true,
        };
        if last {
            self.in_use.remove(index);
        }
        last && self.waiting > 0 && self.is_drained()
    }

    /// Returns true if no permit is held for a token below the highest token seen.
    pub(super) fn is_drained(&self) -> bool {
        self.in_use
            .front()
            .is_none_or(|(oldest, _)| Some(*oldest) >= self.high)
    }

    /// Returns true if no permit older than `token` is held.
    #[inline]
    pub(super) fn has_no_older_permits(&self, token: FencingToken) -> bool {
        self.in_use
            .front()
            .is_none_or(|(oldest, _)| *oldest >= token)
    }

    pub(super) fn snapshot(&self) -> GateSnapshot {
        let total = |entries: &mut dyn Iterator<Item = &(FencingToken, usize)>| {
            entries.fold(0, |sum: usize, (_, permits)| sum.saturating_add(*permits))
        };
        GateSnapshot {
            high: self.high,
            recorded: self.recorded.filter(|_| self.has_store),
            in_flight: total(&mut self.in_use.iter()),
            older: total(
                &mut self
                    .in_use
                    .iter()
                    .filter(|(token, _)| Some(*token) < self.high),
            ),
            waiting: self.waiting,
        }
    }

    #[inline]
    pub(super) fn check(&self, token: FencingToken) -> Result<(), Stale> {
        match self.high {
            Some(high) if token < high => Err(Stale::new(token, high)),
            Some(_) | None => Ok(()),
        }
    }
}

/// The state of a gate at one point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GateSnapshot {
    high: Option<FencingToken>,
    recorded: Option<FencingToken>,
    in_flight: usize,
    older: usize,
    waiting: usize,
}

impl GateSnapshot {
    /// Returns the floor: the highest token that the gate has seen.
    pub const fn high(&self) -> Option<FencingToken> {
        self.high
    }

    /// Returns the highest token that is stored durably, or `None` if the gate is in memory.
    pub const fn recorded(&self) -> Option<FencingToken> {
        self.recorded
    }

    /// Returns the number of permits in use.
    pub const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns the number of permits in use whose token is below the highest token seen.
    pub const fn older(&self) -> usize {
        self.older
    }

    /// Returns the number of callers that wait for a term to be recorded or for older permits to be
    /// released.
    pub const fn waiting(&self) -> usize {
        self.waiting
    }
}
