//! Checks every interleaving of fetches, invalidations and waiters with loom.
//!
//! The store is one value here, because loom cannot see inside moka.

use std::sync::Arc;

use futures::FutureExt;
use loom::thread;

use crate::context::Priority;
use crate::sync::Lock;
use crate::time;

use super::CacheConfig;
use super::flights::{Applicant, Flights, Role, Seat, Ticket};

/// A model with one key. The service has a version of its value, and the store may have one.
struct World {
    flights: Arc<Flights<(), u32>>,
    stored: Lock<Option<u32>>,
    service: Lock<u32>,
    fetches: Lock<u32>,
}

enum Reply {
    Version(u32),
    Later(Seat<u32>),
}

impl World {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            flights: Flights::new(),
            stored: Lock::new(None),
            service: Lock::new(0),
            fetches: Lock::new(0),
        })
    }

    fn join(&self) -> Role<(), u32> {
        let call = Applicant {
            key: &(),
            variant: Vec::new(),
            priority: Priority::Normal,
            may_wait: true,
        };
        let is_current = || self.stored.lock().is_none();
        (self.flights).join(call, is_current, &CacheConfig::default(), time::now())
    }

    fn fetch(&self, ticket: Ticket<(), u32>) {
        *self.fetches.lock() += 1;
        let version = *self.service.lock();
        let store = || {
            *self.stored.lock() = Some(version);
            true
        };
        ticket.finish(version, true, store, time::now());
    }

    fn read(&self) -> Reply {
        loop {
            if let Some(version) = *self.stored.lock() {
                return Reply::Version(version);
            }
            match self.join() {
                Role::Leader(ticket, seat) => {
                    self.fetch(ticket);
                    return Reply::Later(seat);
                }
                Role::Waiter(seat) => return Reply::Later(seat),
                Role::Outdated => {}
                Role::Alone => panic!("no limit is reached"),
            }
        }
    }

    fn spawn_read(self: &Arc<Self>) -> thread::JoinHandle<Reply> {
        let world = Arc::clone(self);
        thread::spawn(move || world.read())
    }
}

impl Reply {
    fn version(self) -> u32 {
        match self {
            Self::Version(version) => version,
            Self::Later(seat) => seat.outcome().now_or_never().flatten().expect("an outcome"),
        }
    }
}

/// Invariant 2.
#[test]
fn loom_running_fetch_cannot_undo_an_invalidation() {
    for is_clear in [false, true] {
        loom::model(move || {
            let world = World::new();
            let readers = [world.spawn_read(), world.spawn_read()];
            *world.service.lock() = 1;
            let remove = || *world.stored.lock() = None;
            if is_clear {
                world.flights.clear(remove);
            } else {
                world.flights.invalidate(&(), remove);
            }
            let after = world.read();
            // Both threads end first, because either may run the fetch of the other.
            for reply in readers.map(|reader| reader.join().unwrap()) {
                assert!(reply.version() <= 1);
            }
            assert_eq!(after.version(), 1);
            assert_eq!(*world.stored.lock(), Some(1));
            assert_eq!(world.flights.running(), 0);
        });
    }
}

/// Invariants 1 and 3.
#[test]
fn loom_concurrent_misses_make_one_fetch() {
    loom::model(|| {
        let world = World::new();
        let readers = [world.spawn_read(), world.spawn_read(), world.spawn_read()];
        let replies = readers.map(|reader| reader.join().unwrap());
        assert_eq!(replies.map(Reply::version), [0; 3]);
        assert_eq!(*world.fetches.lock(), 1);
    });
}

/// Invariant 4.
#[test]
fn loom_call_never_joins_a_fetch_that_is_ending() {
    loom::model(|| {
        let world = World::new();
        let Role::Leader(ticket, seat) = world.join() else {
            panic!("the first call leads");
        };
        let reader = world.spawn_read();
        drop(seat);
        if ticket.end_if_deserted() {
            drop(ticket);
        } else {
            world.fetch(ticket);
        }
        assert_eq!(reader.join().unwrap().version(), 0);
        assert_eq!(*world.fetches.lock(), 1);
    });
}
