//! Decides which operation gets the next connection, and when to ask the pool for one.
//!
//! 1. At most `places` requests to the pool are under way.
//! 2. While an operation waits, at least one request is under way.
//! 3. A higher rank goes first. Within a rank the oldest waiter goes first, until a waiter gives
//!    up. Then the newest goes first, until no waiter is left: the oldest would get its connection
//!    too late to use it, and so would each waiter after it.

use std::collections::BTreeMap;

/// The order in which operations get connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// Keeps or ends work that has begun.
    First,
    Normal,
    /// Cleans up, and can wait.
    Last,
}

/// The place of a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    rank: Rank,
    number: u64,
}

/// A request to the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Asked {
    /// The number of the newest waiter when the request began.
    newest: u64,
}

pub(super) struct Waiters<W> {
    waiting: BTreeMap<Ticket, W>,
    arrivals: u64,
    /// The number of requests that are under way.
    requests: usize,
    /// The number of waiters for which no request has begun. Each waiter gets a request of its
    /// own, because the earlier ones may hang on dead connections.
    unasked: usize,
    is_overloaded: bool,
}

impl<W> Waiters<W> {
    pub(super) const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            arrivals: 0,
            requests: 0,
            unasked: 0,
            is_overloaded: false,
        }
    }

    pub(super) fn enter(&mut self, rank: Rank, waiter: W) -> Ticket {
        if self.waiting.is_empty() {
            self.is_overloaded = false;
        }
        self.arrivals = self.arrivals.saturating_add(1);
        self.unasked = self.unasked.min(self.waiting.len()).saturating_add(1);
        let number = self.arrivals;
        let ticket = Ticket { rank, number };
        self.waiting.insert(ticket, waiter);
        ticket
    }

    /// Removes a waiter that has given up. Does nothing if the waiter was served.
    pub(super) fn leave(&mut self, ticket: Ticket) {
        self.is_overloaded |= self.waiting.remove(&ticket).is_some();
    }

    /// Begins a request if one is needed and allowed. Also returns the newest waiter.
    pub(super) fn ask(&mut self, places: usize) -> Option<(Asked, &W)> {
        let newest = self.newest_of(self.next_rank()?)?;
        let is_needed = self.unasked > 0 || self.requests < self.waiting.len();
        if !is_needed || self.requests >= places.max(1) {
            return None;
        }
        self.requests = self.requests.saturating_add(1);
        self.unasked = self.unasked.saturating_sub(1);
        let asked = Asked {
            newest: self.arrivals,
        };
        Some((asked, self.waiting.get(&newest)?))
    }

    /// Records the end of a request.
    pub(super) const fn answered(&mut self) {
        self.requests = self.requests.saturating_sub(1);
    }

    /// Removes the waiter that gets the next connection.
    pub(super) fn next(&mut self) -> Option<W> {
        let (&oldest, _) = self.waiting.first_key_value()?;
        let chosen = if self.is_overloaded {
            self.newest_of(oldest.rank)?
        } else {
            oldest
        };
        self.waiting.remove(&chosen)
    }

    /// Removes the waiter that gets the error of a request. A waiter that came later does not get it,
    /// because the server may be back.
    pub(super) fn next_to_fail(&mut self, asked: Asked) -> Option<W> {
        let ranks = [Rank::Last, Rank::Normal, Rank::First];
        let chosen = ranks.into_iter().find_map(|rank| {
            let number = asked.newest;
            let earlier = Ticket { rank, number: 0 }..=Ticket { rank, number };
            self.waiting.range(earlier).next()
        });
        let (&chosen, _) = chosen?;
        self.waiting.remove(&chosen)
    }

    fn next_rank(&self) -> Option<Rank> {
        let (first, _) = self.waiting.first_key_value()?;
        Some(first.rank)
    }

    fn newest_of(&self, rank: Rank) -> Option<Ticket> {
        let number = u64::MAX;
        let (&newest, _) = self.waiting.range(..=Ticket { rank, number }).next_back()?;
        Some(newest)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;

    fn order(waiters: &mut Waiters<char>) -> String {
        from_fn(|| waiters.next()).collect()
    }

    #[test]
    fn ranks_go_in_order_and_the_oldest_first() {
        let mut waiters = Waiters::new();
        waiters.enter(Rank::Last, 'd');
        waiters.enter(Rank::Normal, 'b');
        waiters.enter(Rank::Normal, 'c');
        waiters.enter(Rank::First, 'a');
        assert_eq!(order(&mut waiters), "abcd");
    }

    #[test]
    fn newest_goes_first_until_the_overload_has_ended() {
        let mut waiters = Waiters::new();
        let tickets = ['a', 'b', 'c'].map(|name| waiters.enter(Rank::Normal, name));
        waiters.enter(Rank::Last, 'd');
        waiters.leave(tickets[0]);
        assert_eq!(order(&mut waiters), "cbd");

        waiters.enter(Rank::Normal, 'e');
        waiters.leave(tickets[1]);
        waiters.enter(Rank::Normal, 'f');
        assert_eq!(order(&mut waiters), "ef");
    }

    #[test]
    fn each_waiter_gets_a_request_within_the_places() {
        let mut waiters = Waiters::new();
        assert!(waiters.ask(2).is_none());
        for expected in [true, true, false] {
            let ticket = waiters.enter(Rank::Normal, 'a');
            assert_eq!(waiters.ask(2).is_some(), expected, "invariant 1");
            assert!(waiters.ask(2).is_none());
            waiters.leave(ticket);
        }
        waiters.enter(Rank::Normal, 'b');
        waiters.answered();
        assert!(waiters.ask(2).is_some(), "the other request may hang");
        waiters.answered();
        assert!(waiters.ask(2).is_none());
        waiters.answered();
        assert!(waiters.ask(0).is_some(), "invariant 2");
    }

    #[test]
    fn error_reaches_no_waiter_that_came_after_its_request() {
        let mut waiters = Waiters::new();
        waiters.enter(Rank::Normal, 'a');
        let (asked, _) = waiters.ask(1).unwrap();
        waiters.enter(Rank::Last, 'b');
        assert_eq!(waiters.next_to_fail(asked), Some('a'));
        assert_eq!(waiters.next_to_fail(asked), None);
    }
}
