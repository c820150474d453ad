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
use super::flights::{Flights, JoinRequest, Role, Subscription, Ticket};

/// A model with one key. The service has a version of its value, and the store may have one.
struct Model {
    flights: Arc<Flights<(), u32>>,
    stored: Lock<Option<u32>>,
    service: Lock<u32>,
    fetches: Lock<u32>,
}

enum Reply {
    Version(u32),
    Later(Subscription<u32>),
}

impl Model {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            flights: Flights::new(),
            stored: Lock::new(None),
            service: Lock::new(0),
            fetches: Lock::new(0),
        })
    }

    fn join(&self) -> Role<(), u32> {
        let call = JoinRequest {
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
                Role::Leader(ticket, subscription) => {
                    self.fetch(ticket);
                    return Reply::Later(subscription);
                }
                Role::Waiter(subscription) => return Reply::Later(subscription),
                Role::Outdated => {}
                Role::Alone => panic!("no limit is reached"),
            }
        }
    }

    fn spawn_read(self: &Arc<Self>) -> thread::JoinHandle<Reply> {
        let model = Arc::clone(self);
        thread::spawn(move || model.read())
    }
}

impl Reply {
    fn version(self) -> u32 {
        match self {
            Self::Version(version) => version,
            Self::Later(subscription) => subscription
                .outcome()
                .now_or_never()
                .flatten()
                .expect("an outcome"),
        }
    }
}

/// Invariant 2 of `flights.rs`: an invalidated fetch stores nothing.
#[test]
fn loom_running_fetch_cannot_undo_an_invalidation() {
    for is_clear in [false, true] {
        loom::model(move || {
            let model = Model::new();
            let readers = [model.spawn_read(), model.spawn_read()];
            *model.service.lock() = 1;
            let remove = || *model.stored.lock() = None;
            if is_clear {
                model.flights.clear(remove);
            } else {
                model.flights.invalidate(&(), remove);
            }
            let after = model.read();
            // Both threads end first, because either may run the fetch of the other.
            for reply in readers.map(|reader| reader.join().unwrap()) {
                assert!(reply.version() <= 1);
            }
            assert_eq!(after.version(), 1);
            assert_eq!(*model.stored.lock(), Some(1));
            assert_eq!(model.flights.running(), 0);
        });
    }
}

/// Invariants 1 and 3 of `flights.rs`: calls share a running fetch, and cannot join it once its
/// waiters wake.
#[test]
fn loom_concurrent_misses_make_one_fetch() {
    loom::model(|| {
        let model = Model::new();
        let readers = [model.spawn_read(), model.spawn_read(), model.spawn_read()];
        let replies = readers.map(|reader| reader.join().unwrap());
        assert_eq!(replies.map(Reply::version), [0; 3]);
        assert_eq!(*model.fetches.lock(), 1);
    });
}

/// Invariant 4 of `flights.rs`: a fetch without waiters can end without losing a joining call.
#[test]
fn loom_call_never_joins_a_fetch_that_is_ending() {
    loom::model(|| {
        let model = Model::new();
        let Role::Leader(ticket, subscription) = model.join() else {
            panic!("the first call leads");
        };
        let reader = model.spawn_read();
        drop(subscription);
        if ticket.end_if_unwanted() {
            drop(ticket);
        } else {
            model.fetch(ticket);
        }
        assert_eq!(reader.join().unwrap().version(), 0);
        assert_eq!(*model.fetches.lock(), 1);
    });
}
