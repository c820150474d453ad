//! The gate under every interleaving of a few threads. loom does not model tokio's `Notify`:
//! registering and notifying are one step each.

use std::assert_matches;
use std::sync::Mutex;
use std::task::{Context, Poll, Wake};

use loom::thread;

use super::*;
use crate::coordination::{StoreError, TokenRecord};

const OLD: FencingToken = FencingToken::FIRST;

fn new_token() -> FencingToken {
    OLD.next().unwrap()
}

/// A waker that only sets a flag. Under loom, the test polls its futures itself.
#[derive(Default)]
struct Flag(loom::sync::atomic::AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, loom::sync::atomic::Ordering::SeqCst);
    }
}

impl Flag {
    fn is_set(&self) -> bool {
        self.0.load(loom::sync::atomic::Ordering::SeqCst)
    }
}

#[derive(Debug, Default)]
struct MemoryStore(Mutex<Option<TokenRecord>>);

impl TokenStore for MemoryStore {
    fn load(&self) -> Option<TokenRecord> {
        *self.0.lock().unwrap()
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        *self.0.lock().unwrap() = Some(record);
        Ok(())
    }
}

fn poll<T>(flag: &Arc<Flag>, future: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> Poll<T> {
    let waker = Arc::clone(flag).into();
    future.poll(&mut Context::from_waker(&waker))
}

#[test]
fn loom_seal_waits_for_older_permits_and_is_woken() {
    loom::model(|| {
        let gate = FencingGate::in_memory(None);
        let holders = loom::sync::Arc::new(loom::sync::atomic::AtomicUsize::new(0));
        let entering = {
            let (gate, holders) = (gate.clone(), loom::sync::Arc::clone(&holders));
            thread::spawn(move || {
                let Ok(permit) = gate.try_enter(OLD) else {
                    return;
                };
                holders.fetch_add(1, loom::sync::atomic::Ordering::SeqCst);
                holders.fetch_sub(1, loom::sync::atomic::Ordering::SeqCst);
                drop(permit);
            })
        };
        let flag = Arc::new(Flag::default());
        let mut seal = std::pin::pin!(gate.seal(new_token()));
        let sealed = poll(&flag, seal.as_mut());
        if sealed.is_ready() {
            let count = holders.load(loom::sync::atomic::Ordering::SeqCst);
            assert_eq!(count, 0, "an older permit is held after the seal");
            assert!(gate.try_enter(OLD).is_err());
        }
        entering.join().unwrap();
        if sealed.is_pending() {
            assert!(flag.is_set(), "the seal was not woken");
            assert_matches!(poll(&flag, seal.as_mut()), Poll::Ready(Ok(())));
        }
        assert_eq!(
            (gate.snapshot().in_flight(), gate.snapshot().waiting()),
            (0, 0)
        );
    });
}

#[test]
fn loom_seal_is_woken_and_rejected_when_later_term_begins() {
    loom::model(|| {
        let gate = FencingGate::in_memory(None);
        let permit = gate.try_enter(OLD).unwrap();
        let overtaking = {
            let gate = gate.clone();
            thread::spawn(move || drop(gate.try_enter(new_token().next().unwrap()).unwrap()))
        };
        let flag = Arc::new(Flag::default());
        let mut seal = std::pin::pin!(gate.seal(new_token()));
        let first = poll(&flag, seal.as_mut());
        overtaking.join().unwrap();
        if first.is_pending() {
            assert!(flag.is_set(), "the seal was not woken");
            let second = poll(&flag, seal.as_mut());
            assert_matches!(second, Poll::Ready(Err(GateError::Stale(_))));
        }
        drop(permit);
    });
}

#[test]
fn loom_all_callers_enter_after_term_is_recorded() {
    loom::model(|| {
        let gate = FencingGate::durable(MemoryStore::default());
        let entering = || {
            let gate = gate.clone();
            move || {
                let flag = Arc::new(Flag::default());
                let mut enter = std::pin::pin!(gate.enter(OLD));
                loop {
                    match poll(&flag, enter.as_mut()) {
                        Poll::Ready(permit) => return drop(permit.unwrap()),
                        Poll::Pending if flag.is_set() => {}
                        Poll::Pending => thread::yield_now(),
                    }
                }
            }
        };
        let other = thread::spawn(entering());
        entering()();
        other.join().unwrap();
        assert_eq!(
            (gate.snapshot().in_flight(), gate.snapshot().waiting()),
            (0, 0)
        );
    });
}

#[test]
fn loom_entry_waits_for_permit_clones_and_is_woken() {
    loom::model(|| {
        let gate = FencingGate::in_memory(None);
        let old = gate.try_enter(OLD).unwrap();
        let leaving = thread::spawn(move || {
            let clone = old.clone();
            drop(old);
            drop(clone);
        });
        let flag = Arc::new(Flag::default());
        let mut entry = gate.pending_entry(new_token(), Overlap::Forbidden);
        let first = poll(&flag, entry.as_mut());
        if first.is_ready() {
            assert_eq!(
                gate.snapshot().older(),
                0,
                "a clone of an older permit is still held"
            );
        }
        leaving.join().unwrap();
        if first.is_pending() {
            assert!(flag.is_set(), "the waiting entry was not woken");
            let second = poll(&flag, entry.as_mut());
            assert_matches!(second, Poll::Ready(Ok(_)));
        }
        drop((first, entry));
        let snapshot = gate.snapshot();
        assert_eq!((snapshot.in_flight(), snapshot.waiting()), (0, 0));
    });
}
