use std::assert_matches;
use std::sync::Arc;
use std::task::Wake;

use super::*;
use crate::time;

fn arrival() -> Arrival {
    Arrival {
        now: time::now(),
        priority: Priority::default(),
    }
}

fn config(concurrency: u32, queue: u32) -> BulkheadConfig {
    BulkheadConfig::default()
        .concurrency(concurrency)
        .queue(queue)
}

fn queued(semaphore: &Semaphore) -> Ticket {
    match semaphore.acquire(arrival) {
        AcquireResult::Queued(ticket, _) => ticket,
        other => panic!("{other:?}"),
    }
}

fn is_granted(semaphore: &Semaphore, ticket: &Ticket) -> bool {
    semaphore.take_grant(ticket, Waker::noop())
}

#[test]
fn released_permit_goes_to_waiting_call_not_new_one_i2() {
    let semaphore = Semaphore::new(config(1, 1));
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    let first = queued(&semaphore);
    semaphore.release();
    assert_matches!(
        semaphore.acquire(arrival),
        AcquireResult::Queued(..),
        "granted, so no longer waiting"
    );
    assert!(is_granted(&semaphore, &first));
    assert_eq!(semaphore.snapshot().in_flight, 1);
}

#[test]
fn granted_but_unused_permit_goes_to_the_next_call_i3() {
    let semaphore = Semaphore::new(config(1, 2));
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    let (first, second) = (queued(&semaphore), queued(&semaphore));
    semaphore.release();
    semaphore.leave(first);
    assert!(is_granted(&semaphore, &second));
    semaphore.release();
    assert_eq!(
        (semaphore.snapshot().in_flight, semaphore.slots().0),
        (0, 0)
    );
}

#[test]
fn no_permit_is_granted_above_a_lowered_limit_i1() {
    let semaphore = Semaphore::new(config(3, 9));
    for _ in 0..3 {
        assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    }
    semaphore.reconfigure(|config| config.concurrency = 1.into());
    let (first, second) = (queued(&semaphore), queued(&semaphore));
    semaphore.release();
    semaphore.release();
    assert!(!is_granted(&semaphore, &first), "one is in flight, of one");
    semaphore.release();
    assert!(is_granted(&semaphore, &first) && !is_granted(&semaphore, &second));
    semaphore.reconfigure(|config| config.concurrency = u32::MAX.into());
    assert!(is_granted(&semaphore, &second), "raised");
}

#[test]
fn shorter_queue_keeps_its_calls_but_takes_no_more_i4() {
    let semaphore = Semaphore::new(config(1, 2));
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    let (first, second) = (queued(&semaphore), queued(&semaphore));
    assert_matches!(
        semaphore.acquire(arrival),
        AcquireResult::Full { .. },
        "one above the limit"
    );
    semaphore.reconfigure(|config| config.queue = 1.into());
    semaphore.leave(first);
    assert_matches!(
        semaphore.acquire(arrival),
        AcquireResult::Full { .. },
        "still one"
    );
    semaphore.release();
    assert!(is_granted(&semaphore, &second));
    let _third = queued(&semaphore);
}

/// A waker that uses the semaphore again when it is woken or dropped, as user code may.
struct ReentrantWaker(Arc<Semaphore>);

impl Wake for ReentrantWaker {
    fn wake(self: Arc<Self>) {
        assert_eq!(self.0.snapshot().waiting, 0);
        panic!("must not reach the call that releases its permit");
    }
}

impl Drop for ReentrantWaker {
    fn drop(&mut self) {
        self.0.reconfigure(|config| config.queue = 7.into());
    }
}

#[test]
fn wakers_may_reenter_and_panic_i5() {
    let semaphore = Arc::new(Semaphore::new(config(2, 9)));
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    let (first, second) = (queued(&semaphore), queued(&semaphore));
    let reentrant_waker = || Waker::from(Arc::new(ReentrantWaker(Arc::clone(&semaphore))));
    for ticket in [&first, &second] {
        assert!(!semaphore.take_grant(ticket, &reentrant_waker()));
        assert!(
            !semaphore.take_grant(ticket, &reentrant_waker()),
            "the first is dropped"
        );
    }
    semaphore.reconfigure(|config| config.concurrency = 4.into());
    assert!(is_granted(&semaphore, &first) && is_granted(&semaphore, &second));
    assert_eq!(
        *semaphore.snapshot().config.queue,
        7,
        "changed when the waker was dropped"
    );

    for _ in 0..4 {
        semaphore.release();
    }
    semaphore.reconfigure(|config| config.concurrency = 1.into());
    assert_matches!(semaphore.acquire(arrival), AcquireResult::Permit);
    let third = queued(&semaphore);
    assert!(!semaphore.take_grant(&third, &reentrant_waker()));
    semaphore.leave(third);
    assert_eq!(semaphore.slots().0, 0);
}

#[test]
fn open_fast_path_admits_up_to_its_limit() {
    let fast_path = FastPath::new(2);
    assert_eq!(
        [(); 4].map(|()| fast_path.enter()),
        [true, true, false, false]
    );
    assert_eq!(fast_path.leave(), FastPathState::Open);
    assert!(fast_path.enter() && !fast_path.enter());
}

#[test]
fn closed_fast_path_admits_only_through_the_lock_holder() {
    let fast_path = FastPath::new(1);
    assert!(fast_path.enter_or_close(), "below the limit");
    assert!(!fast_path.enter_or_close(), "the gate is now closed");
    assert_eq!(fast_path.leave(), FastPathState::Closed);
    assert!(!fast_path.enter() && !fast_path.enter_or_close());
    assert!(fast_path.enter_closed(1) && !fast_path.enter_closed(1));
    fast_path.open(2);
    assert!(fast_path.enter() && !fast_path.enter());
    assert_eq!(fast_path.in_flight(), 2);
}

#[test]
fn lowered_limit_blocks_until_enough_calls_left() {
    let fast_path = FastPath::new(u32::MAX);
    assert!(fast_path.enter() && fast_path.enter() && fast_path.enter());
    fast_path.open(2);
    assert!(!fast_path.enter());
    let _ = fast_path.leave();
    assert!(!fast_path.enter(), "two of two");
    let _ = fast_path.leave();
    assert!(fast_path.enter() && !fast_path.enter());
}
