use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use proptest::prelude::*;

use super::*;
use crate::coordination::EphemeralTokenStore;

fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).unwrap()
}

fn enter(gate: &FencingGate, number: u64) -> Permit {
    gate.try_enter(token(number)).unwrap()
}

fn enter_without_overlap(gate: &FencingGate, number: u64) -> Result<Permit, GateError> {
    gate.try_enter_with(token(number), Overlap::Forbidden)
}

fn poll(entry: &mut PendingEntry) -> Poll<Result<Permit, GateError>> {
    entry.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn new_term_waits_for_older_permits_and_blocks_new_ones() {
    let gate = FencingGate::in_memory(None);
    let old = enter(&gate, 1);
    assert_matches!(enter_without_overlap(&gate, 2), Err(GateError::Unrecorded));
    assert_eq!(
        gate.snapshot().high(),
        Some(token(1)),
        "a failed try must not raise the floor"
    );
    let mut entry = gate.pending_entry(token(2), Overlap::Forbidden);
    for _ in 0..3 {
        assert!(poll(&mut entry).is_pending());
    }
    assert_eq!(gate.snapshot().waiting(), 1);
    assert_matches!(gate.try_enter(token(1)), Err(GateError::Stale(_)));
    drop(old);
    let Poll::Ready(Ok(first)) = poll(&mut entry) else {
        panic!("no older permit is held");
    };
    let second =
        enter_without_overlap(&gate, 2).expect("permits of the same term do not block each other");
    drop(entry);
    let snapshot = gate.snapshot();
    assert_eq!((snapshot.in_flight(), snapshot.older()), (2, 0));
    assert_eq!(snapshot.waiting(), 0);
    drop((first, second));
}

#[test]
fn new_term_enters_at_once_if_overlap_is_allowed() {
    let gate = FencingGate::in_memory(None);
    let _old = enter(&gate, 1);
    let new = gate.try_enter_with(token(2), Overlap::Allowed);
    assert_eq!(new.unwrap().token(), token(2));
    let mut entry = gate.pending_entry(token(3), Overlap::Allowed);
    assert_matches!(poll(&mut entry), Poll::Ready(Ok(_)));
}

#[test]
fn waiting_entry_is_rejected_when_later_term_begins() {
    let gate = FencingGate::in_memory(None);
    let _old = enter(&gate, 1);
    let mut entry = gate.pending_entry(token(2), Overlap::Forbidden);
    assert!(poll(&mut entry).is_pending());
    let mut later = gate.pending_entry(token(3), Overlap::Forbidden);
    assert!(poll(&mut later).is_pending());
    let rejected = poll(&mut entry);
    assert_matches!(rejected, Poll::Ready(Err(error)) if error.high() == Some(token(3)), "rejected although older permits are held");
    let rejected = enter_without_overlap(&gate, 2);
    assert!(rejected.is_err_and(|error| error.high() == Some(token(3))));
}

#[test]
fn dropped_entry_leaves_no_waiter() {
    let gate = FencingGate::in_memory(None);
    let old = enter(&gate, 1);
    drop(gate.pending_entry(token(2), Overlap::Forbidden));
    assert_eq!(gate.snapshot().high(), Some(token(1)));
    for _ in 0..100 {
        let mut entry = gate.pending_entry(token(2), Overlap::Forbidden);
        assert!(poll(&mut entry).is_pending());
    }
    assert_eq!(gate.snapshot().waiting(), 0);
    drop(old);
    assert!(enter_without_overlap(&gate, 2).is_ok());
    assert_eq!(gate.snapshot().in_flight(), 0);
}

#[tokio::test]
async fn entry_without_overlap_waits_until_its_term_is_stored() {
    let gate = FencingGate::durable(EphemeralTokenStore::new("ledger"));
    assert_matches!(enter_without_overlap(&gate, 1), Err(GateError::Unrecorded));
    let mut entry = gate.pending_entry(token(1), Overlap::Forbidden);
    let permit = entry.as_mut().await.unwrap();
    assert_eq!(gate.snapshot().recorded(), Some(token(1)));
    drop((permit, entry));
    assert!(enter_without_overlap(&gate, 1).is_ok());
}

#[test]
fn seal_waits_for_permit_clones_made_during_it() {
    let gate = FencingGate::in_memory(None);
    let permit = enter(&gate, 1);
    let early = permit.clone();
    let mut seal = Box::pin(gate.seal(token(2)));
    assert!(seal.as_mut().now_or_never().is_none());
    let late = early.clone();
    assert_eq!(late.token(), token(1));
    assert_eq!(gate.snapshot().older(), 3);
    for held in [permit, early, late] {
        assert!(seal.as_mut().now_or_never().is_none());
        drop(held);
    }
    assert_matches!(seal.as_mut().now_or_never(), Some(Ok(())));
    assert_eq!(gate.snapshot().in_flight(), 0);
}

#[test]
fn entry_and_permit_are_send_and_sync() {
    fn assert_send_and_sync<T: Send + Sync + 'static>() {}
    assert_send_and_sync::<PendingEntry>();
    assert_send_and_sync::<Permit>();
}

proptest! {
    #[test]
    fn entries_match_model(
        steps in prop::collection::vec((0u8..5, 1u64..5, 0usize..8), 0..60)
    ) {
        let gate = FencingGate::in_memory(None);
        let mut permits: Vec<Permit> = Vec::new();
        let mut high = 0;
        for (step, number, index) in steps {
            let index = index.checked_rem(permits.len()).unwrap_or(0);
            let has_no_older_permits = permits.iter().all(|permit| permit.token().number() >= number);
            match step {
                0 => {
                    let entered = gate.try_enter(token(number));
                    prop_assert_eq!(entered.is_ok(), number >= high);
                    permits.extend(entered);
                    high = high.max(number);
                }
                1 => {
                    let entered = enter_without_overlap(&gate, number);
                    let must_wait = matches!(entered, Err(GateError::Unrecorded));
                    prop_assert_eq!(must_wait, number >= high && !has_no_older_permits);
                    prop_assert_eq!(entered.is_ok(), number >= high && has_no_older_permits);
                    if entered.is_ok() {
                        high = high.max(number);
                    }
                    permits.extend(entered);
                }
                2 => {
                    let mut entry = gate.pending_entry(token(number), Overlap::Forbidden);
                    let entered = poll(&mut entry);
                    prop_assert_eq!(entered.is_pending(), number >= high && !has_no_older_permits);
                    high = high.max(number);
                    if let Poll::Ready(entered) = entered {
                        permits.extend(entered);
                    }
                }
                3 if !permits.is_empty() => permits.push(permits[index].clone()),
                4 if !permits.is_empty() => drop(permits.swap_remove(index)),
                _ => {}
            }
            let older = permits.iter().filter(|permit| permit.token().number() < high).count();
            let snapshot = gate.snapshot();
            prop_assert_eq!((snapshot.in_flight(), snapshot.older()), (permits.len(), older));
            prop_assert_eq!(snapshot.waiting(), 0);
        }
    }
}

#[test]
fn panicking_waker_does_not_stop_the_other_waiters() {
    struct Panics;
    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("must not affect the other waiters");
        }
    }
    #[derive(Default)]
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let gate = FencingGate::in_memory(None);
    let old = enter(&gate, 1);
    let woken = [(); 2].map(|()| Arc::new(Woken::default()));
    let [first, last] = woken.clone().map(Waker::from);
    let entries = [first, Waker::from(Arc::new(Panics)), last].map(|waker| {
        let mut entry = gate.pending_entry(token(2), Overlap::Forbidden);
        let mut cx = Context::from_waker(&waker);
        assert!(entry.as_mut().poll(&mut cx).is_pending());
        entry
    });
    drop(old);
    assert!(woken.iter().all(|woken| woken.0.load(Ordering::Relaxed)));
    drop(entries);
}
