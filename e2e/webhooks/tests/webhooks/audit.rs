//! Compares the events with the requests that the customers have received.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::customers::{Customers, Habit, MOVED};

/// An event for a customer. Its number is its index among all events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    pub(crate) customer: usize,
    pub(crate) staged_at: Instant,
}

/// The number of each fault.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Faults {
    /// Events that no customer has accepted.
    pub(crate) lost: usize,
    /// Events that a customer has accepted again.
    pub(crate) doubled: usize,
    /// Events that were accepted before an earlier event of their customer.
    pub(crate) reordered: usize,
    /// Requests that arrived inside a `Retry-After`.
    pub(crate) early: usize,
    /// Requests that followed a redirect.
    pub(crate) redirected: usize,
}

pub(crate) struct Audit {
    pub(crate) faults: Faults,
    /// The time until each event has arrived, if it was accepted.
    pub(crate) delays: Vec<Option<Duration>>,
}

impl Audit {
    pub(crate) fn new(events: &[Event], customers: &Customers) -> Self {
        let count = customers.habits().len();
        let mut waiting = vec![BTreeSet::new(); count];
        for (number, event) in events.iter().enumerate() {
            waiting[event.customer].insert(number);
        }
        let mut faults = Faults::default();
        let mut delays = vec![None; events.len()];
        let mut last_limits: Vec<Option<(Instant, Duration)>> = vec![None; count];
        for request in customers.requests().iter() {
            let last_limit = &mut last_limits[request.customer];
            faults.early +=
                usize::from(last_limit.is_some_and(|(at, wait)| request.at - at < wait));
            if let Habit::Limits(seconds) | Habit::LimitsByDate(seconds) = request.habit {
                *last_limit = Some((request.at, Duration::from_secs(seconds)));
            }
            if request.head.contains(MOVED) {
                faults.redirected += 1;
            } else if request.is_accepted() {
                let number = request.event.expect("an event in the body");
                let waiting = &mut waiting[request.customer];
                assert_eq!(events[number].customer, request.customer);
                if waiting.remove(&number) {
                    faults.reordered += usize::from(waiting.first().is_some_and(|it| *it < number));
                    delays[number] = Some(request.at - events[number].staged_at);
                } else {
                    faults.doubled += 1;
                }
            }
        }
        faults.lost = waiting.iter().map(BTreeSet::len).sum();
        Self { faults, delays }
    }
}
