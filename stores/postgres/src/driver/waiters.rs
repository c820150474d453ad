//! Decides which operation gets the next connection, and when to ask the pool for one.
//!
//! 1. A request to the pool begins only while the surplus of requests over waiters stays below the
//!    pool's places. So the requests of waiters that have left do not pile up.
//! 2. While an operation waits, at least one request is under way.
//! 3. A higher rank goes first. But claims leave one of [`TURNS`] connections to normal operations,
//!    so that a flood of requests does not stop a relay.
//! 4. Within a rank the oldest waiter goes first, until an operation is given up. Then the newest
//!    goes first, until no waiter is left. The oldest would get its connection too late to use it,
//!    and so would each waiter after it.

use std::collections::BTreeMap;

/// A request with a key makes two operations, and its message about one more.
const TURNS: u8 = 3;

/// The order in which operations get connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// Keeps or ends work that has begun.
    First,
    /// Begins a request, whose timeout is shorter than that of the other operations.
    Claim,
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
    /// The claims that were served since the last normal operation.
    claims: u8,
}

impl<W> Waiters<W> {
    pub(super) const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            arrivals: 0,
            requests: 0,
            unasked: 0,
            is_overloaded: false,
            claims: 0,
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

    /// Records that an operation was given up after it had got its connection.
    pub(super) const fn given_up(&mut self) {
        self.is_overloaded = true;
    }

    /// Begins a request if one is needed and allowed. Also returns the newest waiter.
    pub(super) fn ask(&mut self, places: usize) -> Option<(Asked, &W)> {
        let newest = self.tickets(self.next_rank()?, u64::MAX).next_back()?;
        let is_needed = self.unasked > 0 || self.requests < self.waiting.len();
        let surplus = self
            .requests
            .saturating_add(1)
            .saturating_sub(self.waiting.len());
        if !is_needed || surplus >= places.max(1) {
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
        let rank = self.next_rank()?;
        match rank {
            Rank::Claim => self.claims = self.claims.saturating_add(1),
            Rank::Normal => self.claims = 0,
            Rank::First | Rank::Last => {}
        }
        let mut tickets = self.tickets(rank, u64::MAX);
        let chosen = if self.is_overloaded {
            tickets.next_back()?
        } else {
            tickets.next()?
        };
        drop(tickets);
        self.waiting.remove(&chosen)
    }

    /// Removes the waiter that gets the error of a request. A later waiter does not get it,
    /// because the server may be back.
    pub(super) fn next_to_fail(&mut self, asked: Asked) -> Option<W> {
        let ranks = [Rank::Last, Rank::Normal, Rank::Claim, Rank::First];
        let oldest = |rank| self.tickets(rank, asked.newest).next();
        let chosen = ranks.into_iter().find_map(oldest)?;
        self.waiting.remove(&chosen)
    }

    fn next_rank(&self) -> Option<Rank> {
        let (first, _) = self.waiting.first_key_value()?;
        let is_normals_turn = first.rank == Rank::Claim
            && self.claims.saturating_add(1) >= TURNS
            && self.tickets(Rank::Normal, u64::MAX).next().is_some();
        Some(if is_normals_turn {
            Rank::Normal
        } else {
            first.rank
        })
    }

    /// Returns the tickets of a rank up to the number `newest`, the oldest first.
    fn tickets(&self, rank: Rank, newest: u64) -> impl DoubleEndedIterator<Item = Ticket> {
        let ticket = |number| Ticket { rank, number };
        let waiting = self.waiting.range(ticket(0)..=ticket(newest));
        waiting.map(|(ticket, _)| *ticket)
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
    fn claims_go_first_and_leave_room_for_other_operations() {
        let mut waiters = Waiters::new();
        for _ in 0..5 {
            waiters.enter(Rank::Normal, 'n');
            waiters.enter(Rank::Claim, 'c');
        }
        assert_eq!(order(&mut waiters), "ccnccncnnn");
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
    fn each_waiter_gets_a_request_until_too_many_are_left() {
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
