//! Tests the semaphore and the permit's cell under every interleaving of a few threads.

use std::assert_matches;
use std::sync::Arc as StdArc;
use std::task::{Wake, Waker};

use loom::cell::Cell;
use loom::sync::{Arc, Notify};
use loom::thread;

use super::semaphore::{AcquireResult, Arrival, Semaphore};
use super::shared_permit::PermitCell;
use super::waiters::Ticket;
use super::{BulkheadConfig, BulkheadLayer, SharedPermit};
use crate::context::Priority;
use crate::sync::atomic::{AtomicU32, Ordering};
use crate::time;

fn arrival() -> Arrival {
    Arrival {
        now: time::now(),
        priority: Priority::default(),
    }
}

/// A semaphore, and a separate count of the calls that hold a permit.
struct Harness {
    semaphore: Semaphore,
    in_flight: AtomicU32,
    limit: u32,
    /// Written only by the holder of the single permit. Loom fails the test if a write does not see
    /// the one before.
    writes: Cell<u32>,
}

impl Harness {
    fn new(concurrency: u32, limit: u32) -> Arc<Self> {
        let config = BulkheadConfig::default().concurrency(concurrency).queue(8);
        Arc::new(Self {
            semaphore: Semaphore::new(config),
            in_flight: AtomicU32::new(0),
            limit,
            writes: Cell::new(0),
        })
    }

    /// Takes a permit, and waits for it if necessary. Loom fails the test if the wait never ends.
    fn enter(&self) {
        match self.semaphore.acquire(arrival) {
            AcquireResult::Permit => {}
            AcquireResult::Queued(ticket, _) => self.wait(&ticket),
            AcquireResult::Full { .. } => panic!("the queue is not full"),
        }
        let before = self.in_flight.fetch_add(1, Ordering::Relaxed);
        assert!(before < self.limit, "{before} calls were in flight already");
        if self.limit == 1 {
            self.writes.set(self.writes.get() + 1);
        }
    }

    fn wait(&self, ticket: &Ticket) {
        let notify = StdArc::new(NotifyWaker(Notify::new()));
        let waker = Waker::from(StdArc::clone(&notify));
        while !self.semaphore.take_grant(ticket, &waker) {
            notify.0.wait();
        }
    }

    fn leave(&self) {
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.semaphore.release();
    }

    fn is_empty(&self) -> bool {
        let seen = self.semaphore.snapshot();
        (seen.in_flight, seen.waiting, self.semaphore.slots().0) == (0, 0, 0)
    }
}

struct NotifyWaker(Notify);

impl Wake for NotifyWaker {
    fn wake(self: StdArc<Self>) {
        self.0.notify();
    }
}

fn spawn(harness: &Arc<Harness>, run: impl FnOnce(&Harness) + 'static) -> thread::JoinHandle<()> {
    let harness = Arc::clone(harness);
    thread::spawn(move || run(&harness))
}

fn run_call(harness: &Harness) {
    harness.enter();
    harness.leave();
}

/// Asks for a permit, and gives up without polling.
fn cancel_call(harness: &Harness) {
    match harness.semaphore.acquire(arrival) {
        AcquireResult::Permit => harness.semaphore.release(),
        AcquireResult::Queued(ticket, _) => harness.semaphore.leave(ticket),
        AcquireResult::Full { .. } => panic!("the queue is not full"),
    }
}

#[test]
fn loom_waiting_calls_run_one_at_a_time() {
    loom::model(|| {
        let harness = Harness::new(1, 1);
        let others = [spawn(&harness, run_call), spawn(&harness, run_call)];
        run_call(&harness);
        for other in others {
            other.join().unwrap();
        }
        assert!(harness.is_empty());
    });
}

#[test]
fn loom_cancelled_call_passes_its_permit_on() {
    loom::model(|| {
        let harness = Harness::new(1, 1);
        let others = [spawn(&harness, cancel_call), spawn(&harness, run_call)];
        run_call(&harness);
        for other in others {
            other.join().unwrap();
        }
        assert!(harness.is_empty());
    });
}

#[test]
fn loom_raised_limit_admits_waiting_calls() {
    loom::model(|| {
        let harness = Harness::new(1, 2);
        harness.enter();
        let other = spawn(&harness, |harness| {
            harness.enter();
            harness.leave();
        });
        harness
            .semaphore
            .reconfigure(|config| config.concurrency = 2.into());
        // No permit is released before the other thread has got one.
        other.join().unwrap();
        harness.leave();
        assert!(harness.is_empty());
    });
}

#[test]
fn loom_lowered_limit_applies_immediately() {
    loom::model(|| {
        let harness = Harness::new(2, 2);
        let others = [spawn(&harness, run_call), spawn(&harness, run_call)];
        harness
            .semaphore
            .reconfigure(|config| config.concurrency = 1.into());
        for other in others {
            other.join().unwrap();
        }
        harness.enter();
        let late = spawn(&harness, |harness| {
            let entry = harness.semaphore.acquire(arrival);
            assert!(
                !matches!(entry, AcquireResult::Permit),
                "the only permit is taken"
            );
            if let AcquireResult::Queued(ticket, _) = entry {
                harness.semaphore.leave(ticket);
            }
        });
        late.join().unwrap();
        harness.leave();
        assert!(harness.is_empty());
    });
}

/// Returns a bulkhead with two calls in flight, and the cell of one, which has its response. The
/// other call makes a second release visible.
fn cell_with_response() -> (BulkheadLayer, StdArc<PermitCell>) {
    let layer = BulkheadLayer::new("loom", BulkheadConfig::default().concurrency(2)).unwrap();
    for _ in 0..2 {
        let acquired = layer.shared.semaphore.acquire(arrival);
        assert_matches!(acquired, AcquireResult::Permit);
    }
    let cell = PermitCell::new(layer.shared.hold(), None);
    cell.set_permit();
    cell.set_response();
    (layer, cell)
}

#[test]
fn loom_body_and_its_timer_release_the_permit_once() {
    loom::model(|| {
        let (layer, cell) = cell_with_response();
        let of_timer = StdArc::clone(&cell);
        let timer = thread::spawn(move || of_timer.end_call());
        cell.keep_timer(Box::pin(time::Timer::unarmed()));
        cell.end_call();
        timer.join().unwrap();
        assert_eq!(layer.shared.semaphore.in_flight(), 1);
        drop(cell);
        assert_eq!(layer.shared.semaphore.in_flight(), 1);
    });
}

#[test]
fn loom_keep_that_races_with_the_end_leaks_no_permit() {
    loom::model(|| {
        let (layer, cell) = cell_with_response();
        let permit = SharedPermit(StdArc::clone(&cell));
        let handler = thread::spawn(move || permit.keep());
        cell.end_call();
        drop(cell);
        drop(handler.join().unwrap());
        assert_eq!(layer.shared.semaphore.in_flight(), 1);
    });
}
