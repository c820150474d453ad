//! A semaphore with a limited queue.
//!
//! # Invariants
//! - I1: a permit is granted only while fewer calls are in flight than the limit. If the limit is
//!   lowered below that number, no permit is granted until enough are released.
//! - I2: the [`FastPath`] (the lock-free path to a permit) is closed exactly while calls are
//!   waiting, so a new call cannot overtake them.
//! - I3: while calls are waiting, every free permit is granted to the next of them. The thread that
//!   releases a permit, raises the limit or drops an unused grant does so before it returns.
//! - I4: a call joins the queue only while the queue is shorter than its setting allows for the
//!   priority of the call.
//! - I5: wakers are woken and dropped without the lock. If one panics, the others are still woken,
//!   and the panic does not reach the call that released its permit.

use std::task::Waker;
use std::time::Duration;

use crate::context::Priority;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::sync::{self, Lock};
use crate::time::Instant;

use super::waiters::{Ticket, Waiters};
use super::{BulkheadConfig, BulkheadSnapshot};

/// A semaphore with a limited queue and a configurable order.
///
/// Taking a free permit needs one compare-and-swap, and releasing it one subtraction.
#[derive(Debug)]
pub(super) struct Semaphore {
    fast_path: FastPath,
    state: Lock<State>,
}

#[derive(Debug)]
struct State {
    config: BulkheadConfig,
    adaptive_limit: Option<u32>,
    waiters: Waiters,
}

impl State {
    fn limit(&self) -> u32 {
        self.adaptive_limit.unwrap_or(self.config.limit())
    }
}

/// A call that may have to wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub(super) now: Instant,
    pub(super) priority: Priority,
}

/// The result of a request for a permit.
#[derive(Debug)]
#[must_use]
pub(super) enum AcquireResult {
    Permit,
    Queued(Ticket, WaitSettings),
    Full { retry_hint: Duration },
}

/// The settings of one wait. They stay the same if the configuration changes meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitSettings {
    pub(super) max_wait: Duration,
    pub(super) retry_hint: Duration,
}

impl Semaphore {
    pub(super) fn new(config: BulkheadConfig) -> Self {
        Self {
            fast_path: FastPath::new(config.limit()),
            state: Lock::new(State {
                config,
                adaptive_limit: None,
                waiters: Waiters::default(),
            }),
        }
    }

    /// Takes a free permit, or else joins the queue if that is not full. Calls `arrival` only if
    /// there is no free permit.
    #[inline]
    pub(super) fn acquire(&self, arrival: impl FnOnce() -> Arrival) -> AcquireResult {
        if self.fast_path.enter() {
            return AcquireResult::Permit;
        }
        self.acquire_slow(arrival())
    }

    #[cold]
    fn acquire_slow(&self, Arrival { now, priority }: Arrival) -> AcquireResult {
        let mut state = self.state.lock();
        let State {
            config, waiters, ..
        } = &mut *state;
        let level = config.level(priority);
        if waiters.waiting() >= config.queue_limit_for(level) {
            return AcquireResult::Full {
                retry_hint: config.retry_hint,
            };
        }
        if self.fast_path.enter_or_close() {
            return AcquireResult::Permit;
        }
        let settings = WaitSettings {
            max_wait: config.max_wait_for(waiters.backlog_age(level, now)),
            retry_hint: config.retry_hint,
        };
        AcquireResult::Queued(waiters.push(level, now), settings)
    }

    /// Returns true if the waiting call has been granted its permit, which uses up the ticket.
    /// Otherwise registers `waker`, which is woken when the permit is granted.
    pub(super) fn take_grant(&self, ticket: &Ticket, waker: &Waker) -> bool {
        // Cloned before taking the lock. The waker that is left over is dropped after releasing it
        // (I5).
        let mut waker = Some(waker.clone());
        let mut state = self.state.lock();
        let granted = state.waiters.take_grant(ticket, &mut waker);
        drop(state);
        granted
    }

    /// Leaves the queue. Releases the permit if one was granted meanwhile.
    #[cold]
    pub(super) fn leave(&self, ticket: Ticket) {
        let mut waker = None;
        let mut state = self.state.lock();
        let granted = state.waiters.leave(&ticket, &mut waker);
        self.open_fast_path_if_queue_is_empty(&state);
        drop(state);
        if granted {
            self.release();
        }
    }

    /// Releases a permit.
    #[inline]
    pub(super) fn release(&self) {
        if self.fast_path.leave() == FastPathState::Closed {
            self.grant_free_permits();
        }
    }

    /// Changes the settings. Waiting calls keep their positions, even beyond a shorter queue.
    pub(super) fn reconfigure(&self, change: impl FnOnce(&mut BulkheadConfig)) {
        self.change(|state| change(&mut state.config));
    }

    /// Sets the limit that applies instead of `concurrency`, or removes it.
    pub(super) fn set_adaptive_limit(&self, limit: impl FnOnce(&BulkheadConfig) -> Option<u32>) {
        self.change(|state| state.adaptive_limit = limit(&state.config));
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        self.open_fast_path_if_queue_is_empty(&state);
        drop(state);
        self.grant_free_permits();
    }

    /// Returns true if the layer is on. It takes the lock, so use it only for calls that are past
    /// their deadline or have to wait.
    pub(super) fn is_enabled(&self) -> bool {
        self.state.lock().config.enabled
    }

    pub(super) fn in_flight(&self) -> u32 {
        self.fast_path.in_flight()
    }

    /// Returns true if permits are free, but reserved for calls of a priority above `level`. Calls
    /// that arrive at the same moment can exceed the share of their level, but never the limit.
    pub(super) fn is_reserved_above(&self, level: Priority) -> bool {
        let percent = match level {
            Priority::Critical => 100,
            Priority::Normal => 90,
            Priority::Low => 75,
            Priority::Background => 50,
        };
        let word = self.fast_path.read();
        let share = limit(word).saturating_mul(percent).div_ceil(100);
        (share..limit(word)).contains(&in_flight(word))
    }

    pub(super) fn snapshot(&self) -> BulkheadSnapshot {
        let state = self.state.lock();
        BulkheadSnapshot {
            in_flight: self.fast_path.in_flight(),
            limit: state.adaptive_limit.unwrap_or(state.config.permits()),
            waiting: state.waiters.waiting(),
            config: state.config.clone(),
        }
    }

    /// Grants free permits to waiting calls until there are no more of either.
    #[cold]
    fn grant_free_permits(&self) {
        while let Some(waker) = self.grant() {
            sync::wake(|| waker.wake()); // I5
        }
    }

    /// Grants permits until one goes to a call that must be woken. Returns its waker.
    fn grant(&self) -> Option<Waker> {
        let mut state = self.state.lock();
        while state.waiters.waiting() > 0 && self.fast_path.enter_closed(state.limit()) {
            let State {
                config, waiters, ..
            } = &mut *state;
            let waker = waiters.grant(config.serves_newest_first(waiters.waiting()));
            self.open_fast_path_if_queue_is_empty(&state);
            if waker.is_some() {
                return waker;
            }
        }
        None
    }

    fn open_fast_path_if_queue_is_empty(&self, state: &State) {
        if state.waiters.waiting() == 0 {
            self.fast_path.open(state.limit());
        }
    }
}

/// The lock-free fast path to a permit. It admits calls while fewer are in flight than the limit.
/// While it is closed, only the holder of the queue's lock admits calls.
///
/// The upper half of the word is the limit, or 0 if the fast path is closed. The lower half is the
/// number of calls in flight.
#[derive(Debug)]
struct FastPath(AtomicU64);

const CLOSED: u64 = 0;

fn limit(word: u64) -> u64 {
    word >> 32
}

fn in_flight(word: u64) -> u64 {
    word & u64::from(u32::MAX)
}

fn with_limit(word: u64, limit: u64) -> u64 {
    (limit << 32) | in_flight(word)
}

/// Whether the fast path was open when a call released its permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
enum FastPathState {
    /// No call is waiting, so the next new call can take the permit.
    Open,
    /// Calls are waiting, and the free permit belongs to one of them.
    Closed,
}

impl FastPath {
    fn new(limit: u32) -> Self {
        Self(AtomicU64::new(with_limit(0, limit.into())))
    }

    /// Admits a call, unless the fast path is closed or the limit is reached. Returns whether it
    /// did.
    #[inline]
    fn enter(&self) -> bool {
        // Ordering: Acquire on success pairs with the Release in `leave`, so that the call sees the
        // writes of the call whose permit it takes over. On failure, only the word itself is read.
        self.0
            .try_update(Ordering::Acquire, Ordering::Relaxed, |word| {
                let free = in_flight(word) < limit(word);
                free.then(|| word.saturating_add(1))
            })
            .is_ok()
    }

    /// Releases a permit, and returns whether the fast path was open.
    #[inline]
    fn leave(&self) -> FastPathState {
        // Ordering: Release pairs with the Acquire in `enter`. A thread that reads CLOSED here
        // takes the queue's lock next. The lock holder closed the fast path before that, so the
        // thread gets the lock only after that holder has released it.
        match limit(self.0.fetch_sub(1, Ordering::Release)) {
            CLOSED => FastPathState::Closed,
            _ => FastPathState::Open,
        }
    }

    /// Admits a call if the limit allows it, otherwise closes the fast path. Returns whether the
    /// call was admitted.
    ///
    /// The check and the change are one atomic operation, so that no permit is released unnoticed
    /// in between. Requires the queue's lock.
    fn enter_or_close(&self) -> bool {
        // Ordering: as in `enter`.
        let before = self
            .0
            .try_update(Ordering::Acquire, Ordering::Relaxed, |word| {
                Some(if in_flight(word) < limit(word) {
                    word.saturating_add(1)
                } else {
                    with_limit(word, CLOSED)
                })
            });
        before.is_ok_and(|word| in_flight(word) < limit(word))
    }

    /// Takes a permit for a queued call while the lock-free fast path is closed to new calls.
    /// Returns false if `limit` is reached. Requires the queue's lock.
    fn enter_closed(&self, limit: u32) -> bool {
        // Ordering: as in `enter`. Between the load and the addition, calls may release permits,
        // but none can take one.
        let free = in_flight(self.0.load(Ordering::Acquire)) < u64::from(limit);
        if free {
            self.0.fetch_add(1, Ordering::Acquire);
        }
        free
    }

    /// Opens the fast path, or changes the limit of an open one. Requires the queue's lock.
    fn open(&self, limit: u32) {
        // Ordering: Relaxed suffices; no other memory depends on the limit.
        let _ = self
            .0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |word| {
                Some(with_limit(word, limit.into()))
            });
    }

    fn in_flight(&self) -> u32 {
        u32::try_from(in_flight(self.read())).unwrap_or(u32::MAX)
    }

    fn read(&self) -> u64 {
        // Ordering: Relaxed suffices; no other memory depends on the limit or the count.
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
impl Semaphore {
    /// Returns the number of queue entries in use, and the number of allocated entries.
    pub(super) fn slots(&self) -> (usize, usize) {
        self.state.lock().waiters.slots()
    }
}

#[cfg(test)]
mod tests;
