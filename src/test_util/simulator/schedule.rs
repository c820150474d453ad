//! The queue of future events.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

#[derive(Debug)]
pub(super) enum Event<M> {
    Arrive { to: usize, from: usize, message: M },
    Wake { node: usize },
    Boot { node: usize, life: u64 },
    CrashFault { node: usize },
    PauseFault { node: usize },
    PartitionFault,
}

/// The heap contains only times and indices, which are small; `events` holds the events.
#[derive(Debug)]
pub(super) struct Schedule<M> {
    heap: BinaryHeap<Reverse<(u64, u64, usize)>>,
    order: u64,
    events: Vec<Option<Event<M>>>,
    free: Vec<usize>,
}

impl<M> Schedule<M> {
    pub(super) const fn new() -> Self {
        Self {
            heap: BinaryHeap::new(),
            order: 0,
            events: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Adds an event. Events of the same instant happen in the order in which they were added.
    pub(super) fn add(&mut self, at: u64, event: Event<M>) {
        let free = self.free.pop();
        let free = free.and_then(|index| Some((index, self.events.get_mut(index)?)));
        let index = if let Some((index, empty)) = free {
            *empty = Some(event);
            index
        } else {
            self.events.push(Some(event));
            self.events.len().saturating_sub(1)
        };
        self.heap.push(Reverse((at, self.order, index)));
        self.order = self.order.saturating_add(1);
    }

    pub(super) fn next(&mut self) -> Option<(u64, Event<M>)> {
        let Reverse((at, _, index)) = self.heap.pop()?;
        let event = self.events.get_mut(index)?.take()?;
        self.free.push(index);
        Some((at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_insertion() {
        let mut schedule = Schedule::<()>::new();
        for (at, node) in [(7, 0), (3, 1), (7, 2), (0, 3)] {
            schedule.add(at, Event::CrashFault { node });
        }
        let mut seen = Vec::new();
        while let Some((_, event)) = schedule.next() {
            let Event::CrashFault { node } = event else {
                unreachable!()
            };
            seen.push(node);
            assert!(seen.len() < 9);
            if node == 1 {
                schedule.add(3, Event::CrashFault { node: 4 });
            }
        }
        assert_eq!(seen, [3, 1, 4, 0, 2]);
        assert_eq!(schedule.events.len(), 4);
    }
}
