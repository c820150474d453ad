//! Counts the calls that wait, and decides which queue is next.
//!
//! Each named limit has a queue, so that a used-up limit delays only its own calls. The queues take
//! turns at the limits that they share.

use super::named::MAX_NAMES;

/// The index of the queue for calls whose named limit is unknown or uncertain. The other indices
/// are those of the named limits.
pub(super) const COMMON_QUEUE: usize = MAX_NAMES;
pub(super) const QUEUES: usize = MAX_NAMES + 1;

/// The lengths of all queues.
#[derive(Debug, Default)]
pub(super) struct Queues {
    each: [Queue; QUEUES],
    waiting: u32,
    turns: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Queue {
    waiting: u32,
    /// True if the first call waits for a named limit.
    is_held: bool,
    /// The queue with the lowest number is next.
    turn: u64,
}

impl Queues {
    /// Returns the number of calls in all queues.
    pub(super) const fn waiting(&self) -> u32 {
        self.waiting
    }

    pub(super) fn waiting_in(&self, index: usize) -> u32 {
        self.each.get(index).map_or(0, |queue| queue.waiting)
    }

    /// Returns the queue that may use the shared limits next.
    pub(super) fn next(&self) -> Option<usize> {
        if self.waiting == 0 {
            return None;
        }
        let queues = self.each.iter().enumerate();
        let ready = queues.filter(|(_, queue)| queue.waiting > 0 && !queue.is_held);
        Some(ready.min_by_key(|(_, queue)| queue.turn)?.0)
    }

    pub(super) fn join(&mut self, index: usize, is_held: bool) {
        if self.waiting_in(index) == 0 {
            self.end_turn(index);
            self.set_held(index, is_held);
        }
        self.waiting = self.waiting.saturating_add(1);
        self.change(index, |queue| {
            queue.waiting = queue.waiting.saturating_add(1);
        });
    }

    pub(super) fn leave(&mut self, index: usize) {
        self.waiting = self.waiting.saturating_sub(1);
        self.change(index, |queue| {
            queue.waiting = queue.waiting.saturating_sub(1);
        });
    }

    pub(super) fn set_held(&mut self, index: usize, is_held: bool) {
        self.change(index, |queue| queue.is_held = is_held);
    }

    /// Puts a queue behind all others.
    pub(super) fn end_turn(&mut self, index: usize) {
        let turn = self.turns.saturating_add(1);
        self.turns = turn;
        self.change(index, |queue| queue.turn = turn);
    }

    fn change(&mut self, index: usize, change: impl FnOnce(&mut Queue)) {
        self.each.get_mut(index).map(change);
    }
}
