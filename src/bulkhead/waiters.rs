//! The queue of waiting calls, by priority level and in order of arrival.
//!
//! # Invariants
//! - I1: the cost of each operation does not depend on the number of waiting calls.
//! - I2: slots are reused once their call has left or has taken its permit. Memory is used for the
//!   highest number of simultaneous waiting calls so far, and none before the first call waits.
//! - I3: a used ticket has no effect.
//! - I4: no call is granted a permit while a call of a higher level is waiting.
//!
//! The caller wakes or drops the wakers that the operations return, after releasing the lock. Both
//! may run user code, which may use this queue again.

use std::mem;
use std::task::Waker;
use std::time::Duration;

use crate::context::Priority;
use crate::time::Instant;

/// One linked list of waiting calls for each priority level. The nodes are reusable elements of
/// `slots`.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    slots: Vec<Slot>,
    free: Link,
    /// One list for each priority level, the lowest first.
    lists: [List; Priority::ALL.len()],
    waiting: u32,
}

/// The waiting calls of one priority level.
#[derive(Debug, Default)]
struct List {
    oldest: Link,
    newest: Link,
    /// The time since which calls of this priority or a higher one have been waiting without a
    /// break.
    backlog_since: Option<Instant>,
}

type Link = Option<u32>;

#[derive(Debug)]
struct Slot {
    generation: u32,
    state: SlotState,
}

#[derive(Debug)]
enum SlotState {
    Free {
        next: Link,
    },
    Waiting {
        level: Priority,
        older: Link,
        newer: Link,
        waker: Option<Waker>,
    },
    Granted,
}

/// Identifies one call's slot in the queue.
#[derive(Debug)]
pub(super) struct Ticket {
    index: u32,
    generation: u32,
}

impl Waiters {
    pub(super) fn waiting(&self) -> u32 {
        self.waiting
    }

    /// Returns how long calls of this priority or a higher one have been waiting without a break.
    pub(super) fn backlog_age(&mut self, level: Priority, now: Instant) -> Duration {
        let since = self.list(level).backlog_since;
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Adds a call behind all others of its priority.
    pub(super) fn push(&mut self, level: Priority, now: Instant) -> Ticket {
        let index = self.allocate_slot();
        for behind in Priority::ALL.into_iter().filter(|each| *each <= level) {
            self.list(behind).backlog_since.get_or_insert(now);
        }
        let older = self.list(level).newest.replace(index);
        let mut generation = 0;
        if let Some(slot) = self.slot(index) {
            generation = slot.generation;
            slot.state = SlotState::Waiting {
                level,
                older,
                newer: None,
                waker: None,
            };
        }
        self.link_newer(level, older, Some(index));
        self.waiting = self.waiting.saturating_add(1);
        Ticket { index, generation }
    }

    /// Grants a permit to the newest or the oldest waiting call of the highest priority. Returns
    /// its waker, if it has been polled.
    pub(super) fn grant(&mut self, newest: bool) -> Option<Waker> {
        let list = self.lists.iter().rfind(|list| list.oldest.is_some())?;
        let index = if newest { list.newest } else { list.oldest }?;
        let waker = self.unlink(index);
        if let Some(slot) = self.slot(index) {
            slot.state = SlotState::Granted;
        }
        waker
    }

    /// Returns true if the call was granted a permit, which uses up the ticket. Otherwise stores
    /// `waker`, and replaces it with the one stored before.
    pub(super) fn take_grant(&mut self, ticket: &Ticket, waker: &mut Option<Waker>) -> bool {
        match self.state_of(ticket) {
            Some(SlotState::Waiting { waker: kept, .. }) => {
                mem::swap(kept, waker);
                false
            }
            Some(SlotState::Granted) => {
                self.release_slot(ticket.index);
                true
            }
            Some(SlotState::Free { .. }) | None => false,
        }
    }

    /// Leaves the queue. Returns true if a permit had been granted but not taken. Moves the stored
    /// waker, if any, to `waker`.
    pub(super) fn leave(&mut self, ticket: &Ticket, waker: &mut Option<Waker>) -> bool {
        let granted = match self.state_of(ticket) {
            Some(SlotState::Waiting { .. }) => {
                *waker = self.unlink(ticket.index);
                false
            }
            Some(SlotState::Granted) => true,
            Some(SlotState::Free { .. }) | None => return false,
        };
        self.release_slot(ticket.index);
        granted
    }

    fn list(&mut self, level: Priority) -> &mut List {
        let [background, low, normal, critical] = &mut self.lists;
        match level {
            Priority::Background => background,
            Priority::Low => low,
            Priority::Normal => normal,
            Priority::Critical => critical,
        }
    }

    fn slot(&mut self, index: u32) -> Option<&mut Slot> {
        self.slots.get_mut(usize::try_from(index).ok()?)
    }

    /// Returns the state of the slot that `ticket` identifies, unless the ticket was used (I3).
    fn state_of(&mut self, ticket: &Ticket) -> Option<&mut SlotState> {
        let slot = self.slot(ticket.index)?;
        (slot.generation == ticket.generation).then_some(&mut slot.state)
    }

    fn allocate_slot(&mut self) -> u32 {
        let reused = self.free;
        if let Some(index) = reused {
            if let Some(SlotState::Free { next }) = self.slot(index).map(|slot| &slot.state) {
                self.free = *next;
            }
            return index;
        }
        let index = u32::try_from(self.slots.len()).unwrap_or(u32::MAX);
        self.slots.push(Slot {
            generation: 0,
            state: SlotState::Granted,
        });
        index
    }

    fn release_slot(&mut self, index: u32) {
        let next = self.free.replace(index);
        if let Some(slot) = self.slot(index) {
            slot.generation = slot.generation.wrapping_add(1);
            slot.state = SlotState::Free { next };
        }
    }

    /// Removes a waiting call from its linked list, and returns its waker. Its element of `slots`
    /// stays in use.
    fn unlink(&mut self, index: u32) -> Option<Waker> {
        let Some(SlotState::Waiting {
            level,
            older,
            newer,
            waker,
        }) = self.slot(index).map(|slot| &mut slot.state)
        else {
            return None;
        };
        let (level, older, newer, waker) = (*level, *older, *newer, waker.take());
        self.link_newer(level, older, newer);
        self.link_older(level, newer, older);
        self.waiting = self.waiting.saturating_sub(1);
        let levels = self.lists.iter_mut().rev();
        for list in levels.take_while(|list| list.oldest.is_none()) {
            list.backlog_since = None;
        }
        waker
    }

    /// Sets the newer neighbour of `index`. If `index` is not a waiting call, sets the oldest call
    /// of the level.
    fn link_newer(&mut self, level: Priority, index: Link, newer: Link) {
        match index.and_then(|index| self.slot(index)) {
            Some(Slot {
                state: SlotState::Waiting { newer: link, .. },
                ..
            }) => *link = newer,
            _ => self.list(level).oldest = newer,
        }
    }

    fn link_older(&mut self, level: Priority, index: Link, older: Link) {
        match index.and_then(|index| self.slot(index)) {
            Some(Slot {
                state: SlotState::Waiting { older: link, .. },
                ..
            }) => *link = older,
            _ => self.list(level).newest = older,
        }
    }
}

#[cfg(test)]
impl Waiters {
    /// Returns the number of queue entries in use, and the number of allocated entries.
    pub(super) fn slots(&self) -> (usize, usize) {
        let free = |slot: &&Slot| matches!(slot.state, SlotState::Free { .. });
        let unused = self.slots.iter().filter(free).count();
        (self.slots.len() - unused, self.slots.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time;

    fn push(waiters: &mut Waiters) -> Ticket {
        waiters.push(Priority::default(), time::now())
    }

    fn is_granted(waiters: &mut Waiters, ticket: &Ticket) -> bool {
        waiters.take_grant(ticket, &mut Some(Waker::noop().clone()))
    }

    #[test]
    fn any_call_can_leave_and_the_others_keep_their_order_i1() {
        for gone in 0..4 {
            let mut waiters = Waiters::default();
            let mut tickets: Vec<_> = (0..4).map(|_| push(&mut waiters)).collect();
            waiters.leave(&tickets.remove(gone), &mut None);
            assert_eq!(waiters.waiting(), 3);
            waiters.grant(true);
            assert!(is_granted(&mut waiters, &tickets.pop().unwrap()));
            for ticket in tickets {
                waiters.grant(false);
                assert!(is_granted(&mut waiters, &ticket));
            }
            assert_eq!((waiters.waiting(), waiters.slots()), (0, (0, 4)));
            let list = waiters.list(Priority::default());
            assert_eq!((list.oldest, list.newest), (None, None));
        }
    }

    #[test]
    fn slots_are_reused_i2() {
        let mut waiters = Waiters::default();
        assert_eq!(waiters.slots(), (0, 0));
        for _ in 0..100 {
            let (a, b) = (push(&mut waiters), push(&mut waiters));
            waiters.grant(false);
            assert!(waiters.leave(&a, &mut None));
            assert!(!waiters.leave(&b, &mut None));
        }
        assert_eq!(waiters.slots(), (0, 2));
    }

    #[test]
    fn old_ticket_does_not_affect_the_next_call_in_its_slot_i3() {
        let mut waiters = Waiters::default();
        let first = push(&mut waiters);
        waiters.leave(&first, &mut None);
        let second = push(&mut waiters);
        assert_eq!(second.index, first.index);
        waiters.leave(&first, &mut None);
        assert!(!is_granted(&mut waiters, &first));
        assert_eq!(waiters.waiting(), 1);
        waiters.grant(false);
        assert!(!is_granted(&mut waiters, &first));
        assert!(is_granted(&mut waiters, &second));
    }

    #[test]
    fn higher_priority_gets_a_permit_first_i4() {
        for newest in [false, true] {
            let mut waiters = Waiters::default();
            let tickets = Priority::ALL.map(|level| waiters.push(level, time::now()));
            for ticket in tickets.iter().rev() {
                waiters.grant(newest);
                assert!(is_granted(&mut waiters, ticket));
            }
            assert_eq!(waiters.waiting(), 0);
        }
    }

    #[test]
    fn backlog_ignores_calls_of_lower_priority() {
        let now = time::now();
        let at = |millis| now + Duration::from_millis(millis);
        let mut waiters = Waiters::default();
        let backlogs = |waiters: &mut Waiters, millis| {
            Priority::ALL.map(|level| waiters.backlog_age(level, at(millis)).as_millis())
        };
        let low = waiters.push(Priority::Low, at(10));
        assert_eq!(backlogs(&mut waiters, 20), [10, 10, 0, 0]);
        let critical = waiters.push(Priority::Critical, at(20));
        assert_eq!(backlogs(&mut waiters, 30), [20, 20, 10, 10]);
        assert_eq!(backlogs(&mut waiters, 0), [0; 4], "an older clock value");
        waiters.leave(&low, &mut None);
        assert_eq!(backlogs(&mut waiters, 30), [20, 20, 10, 10], "no break");
        waiters.leave(&critical, &mut None);
        assert_eq!(backlogs(&mut waiters, 30), [0; 4]);
    }
}
