use std::assert_matches;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};

use futures::FutureExt;
use proptest::prelude::*;

use super::*;
use crate::coordination::{EphemeralTokenStore, StoreError, TokenRecord};

fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).unwrap()
}

fn enter(gate: &FencingGate, number: u64) -> Result<Permit, GateError> {
    gate.enter(token(number))
        .now_or_never()
        .expect("the permit must be available at once")
}

fn is_stale<T>(result: Result<T, GateError>, high: u64) -> bool {
    result.is_err_and(|error| error.high() == Some(token(high)))
}

fn poll_once<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[derive(Debug)]
enum WriteOutcome {
    Succeed,
    Fail,
    Panic,
}

/// A store that blocks each write until the test sends its outcome.
#[derive(Debug)]
struct ScriptedStore {
    inner: EphemeralTokenStore,
    outcomes: Mutex<mpsc::Receiver<WriteOutcome>>,
    writes: Arc<AtomicUsize>,
}

impl TokenStore for ScriptedStore {
    fn load(&self) -> Option<TokenRecord> {
        self.inner.load()
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        self.writes.fetch_add(1, Ordering::SeqCst);
        let outcome = self
            .outcomes
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .recv();
        match outcome {
            Ok(WriteOutcome::Succeed) => self.inner.record(record),
            Ok(WriteOutcome::Panic) => panic!("ordered by the test"),
            Ok(WriteOutcome::Fail) | Err(_) => Err(StoreError::Failed),
        }
    }
}

fn scripted_gate() -> (FencingGate, mpsc::Sender<WriteOutcome>, Arc<AtomicUsize>) {
    let (outcomes, receiver) = mpsc::channel();
    let writes = Arc::new(AtomicUsize::new(0));
    let store = ScriptedStore {
        inner: EphemeralTokenStore::new("ledger"),
        outcomes: Mutex::new(receiver),
        writes: Arc::clone(&writes),
    };
    (FencingGate::durable(store), outcomes, writes)
}

#[test]
fn f1_floor_is_highest_token_seen() {
    let gate = FencingGate::in_memory(None);
    assert_eq!(gate.snapshot().high(), None);
    for number in [1, 2, 2, 9, u64::MAX] {
        assert_eq!(enter(&gate, number).unwrap().token(), token(number));
        assert_eq!(gate.snapshot().high(), Some(token(number)));
    }
    assert!(is_stale(enter(&gate, u64::MAX - 1), u64::MAX));
    assert!(is_stale(gate.try_enter(token(1)), u64::MAX));
    assert!(is_stale(
        gate.seal(token(1)).now_or_never().unwrap(),
        u64::MAX
    ));
    assert_eq!(gate.snapshot().in_flight(), 0);

    let gate = FencingGate::in_memory(Some(token(5)));
    assert!(is_stale(enter(&gate, 4), 5));
    assert!(enter(&gate, 5).is_ok());
}

#[test]
fn seal_rejects_older_tokens_and_waits_for_older_permits() {
    let gate = FencingGate::in_memory(None);
    let (a, b, c) = (
        enter(&gate, 1).unwrap(),
        enter(&gate, 1).unwrap(),
        enter(&gate, 2).unwrap(),
    );
    let mut seal = pin!(gate.seal(token(3)));
    assert_eq!(
        gate.snapshot().high(),
        Some(token(2)),
        "the floor must not change before the first poll"
    );
    assert!(poll_once(seal.as_mut()).is_pending());
    assert!(is_stale(enter(&gate, 2), 3));
    let own = enter(&gate, 3).unwrap();
    assert_eq!(
        (gate.snapshot().in_flight(), gate.snapshot().older()),
        (4, 3)
    );
    for permit in [b, c, a] {
        assert!(poll_once(seal.as_mut()).is_pending());
        drop(permit);
    }
    assert_matches!(
        poll_once(seal.as_mut()),
        Poll::Ready(Ok(())),
        "permits of the new term do not block its seal"
    );
    assert!(gate.seal(token(3)).now_or_never().unwrap().is_ok(), "again");
    drop(own);
    assert_eq!(gate.snapshot().in_flight(), 0);
}

#[tokio::test]
async fn waiting_seal_is_woken_by_last_permit_or_later_term() {
    let gate = FencingGate::in_memory(None);
    for overtaken in [false, true] {
        let base = gate.snapshot().high().map_or(0, FencingToken::number);
        let permits: Vec<_> = (0..3).map(|_| enter(&gate, base + 1).unwrap()).collect();
        let seals: Vec<_> = (0..2)
            .map(|_| {
                let gate = gate.clone();
                tokio::spawn(async move { gate.seal(token(base + 2)).await })
            })
            .collect();
        tokio::task::yield_now().await;
        assert_eq!(gate.snapshot().waiting(), 2);
        if overtaken {
            let _later = enter(&gate, base + 3).unwrap();
            for seal in seals {
                assert!(
                    is_stale(seal.await.unwrap(), base + 3),
                    "rejected although older permits are held"
                );
            }
        } else {
            drop(permits);
            for seal in seals {
                seal.await.unwrap().unwrap();
            }
        }
        assert_eq!(gate.snapshot().waiting(), 0);
    }
}

#[test]
fn dropped_seal_keeps_floor_and_leaves_no_waiter() {
    let gate = FencingGate::in_memory(None);
    let permit = enter(&gate, 1).unwrap();
    for _ in 0..1000 {
        let mut seal = Box::pin(gate.seal(token(2)));
        assert!(poll_once(seal.as_mut()).is_pending());
        assert!(poll_once(seal.as_mut()).is_pending());
        assert_eq!(gate.snapshot().waiting(), 1);
    }
    assert_eq!(gate.snapshot().waiting(), 0);
    assert_eq!(gate.snapshot().high(), Some(token(2)));
    drop(permit);
    assert!(gate.seal(token(2)).now_or_never().unwrap().is_ok());
}

#[tokio::test]
async fn f2_f4_callers_wait_for_one_write_of_their_term() {
    let (gate, outcomes, writes) = scripted_gate();
    assert_matches!(gate.try_enter(token(4)), Err(GateError::Unrecorded));
    assert_eq!(gate.snapshot().high(), None, "the floor must not change");
    let enters: Vec<_> = (0..100)
        .map(|_| {
            let gate = gate.clone();
            tokio::spawn(async move { gate.enter(token(4)).await.map(drop) })
        })
        .collect();
    while gate.snapshot().waiting() < 100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        (gate.snapshot().recorded(), gate.snapshot().in_flight()),
        (None, 0)
    );
    assert_matches!(gate.try_enter(token(4)), Err(GateError::Unrecorded));
    assert!(
        is_stale(gate.try_enter(token(3)), 4),
        "the floor is already raised in memory"
    );
    outcomes.send(WriteOutcome::Succeed).unwrap();
    for enter in enters {
        enter.await.unwrap().unwrap();
    }
    assert_eq!(writes.load(Ordering::SeqCst), 1);
    assert_eq!(gate.snapshot().recorded(), Some(token(4)));
    assert!(gate.try_enter(token(4)).is_ok());
}

#[tokio::test]
async fn later_term_wins_while_earlier_one_is_recorded() {
    let (gate, outcomes, writes) = scripted_gate();
    let first = tokio::spawn({
        let gate = gate.clone();
        async move { gate.enter(token(1)).await }
    });
    tokio::task::yield_now().await;
    let second = tokio::spawn({
        let gate = gate.clone();
        async move { gate.seal(token(2)).await }
    });
    assert!(
        is_stale(first.await.unwrap(), 2),
        "rejected before its write has ended"
    );
    outcomes.send(WriteOutcome::Succeed).unwrap();
    outcomes.send(WriteOutcome::Succeed).unwrap();
    second.await.unwrap().unwrap();
    assert_eq!(writes.load(Ordering::SeqCst), 2);
    assert_eq!(gate.snapshot().recorded(), Some(token(2)));
}

#[tokio::test]
async fn failed_write_reaches_all_waiters_and_can_be_retried() {
    let (gate, outcomes, writes) = scripted_gate();
    for outcome in [WriteOutcome::Fail, WriteOutcome::Panic] {
        let enters: Vec<_> = (0..3)
            .map(|_| {
                let gate = gate.clone();
                tokio::spawn(async move { gate.enter(token(1)).await.map(drop) })
            })
            .collect();
        while gate.snapshot().waiting() < 3 {
            tokio::task::yield_now().await;
        }
        outcomes.send(outcome).unwrap();
        for enter in enters {
            assert_matches!(
                enter.await.unwrap(),
                Err(GateError::Store(StoreError::Failed))
            );
        }
    }
    assert_eq!(writes.load(Ordering::SeqCst), 2, "one write for each order");
    assert_eq!(
        (gate.snapshot().in_flight(), gate.snapshot().waiting()),
        (0, 0)
    );
    outcomes.send(WriteOutcome::Succeed).unwrap();
    assert!(gate.enter(token(1)).await.is_ok());
}

#[tokio::test]
async fn cancelled_callers_start_no_further_write() {
    let (gate, outcomes, writes) = scripted_gate();
    for _ in 0..50 {
        let mut enter = Box::pin(gate.enter(token(1)));
        assert!(poll_once(enter.as_mut()).is_pending());
    }
    assert_eq!(gate.snapshot().waiting(), 0);
    outcomes.send(WriteOutcome::Succeed).unwrap();
    gate.seal(token(1)).await.unwrap();
    assert_eq!(writes.load(Ordering::SeqCst), 1);
    assert!(gate.try_enter(token(1)).is_ok());
}

#[test]
fn runtime_shutdown_before_write_fails_waiter() {
    let (gate, outcomes, _) = scripted_gate();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let handle = runtime.handle().clone();
    drop(runtime);
    let result = {
        let _inside = handle.enter();
        futures::executor::block_on(gate.enter(token(1)))
    };
    assert_matches!(result, Err(GateError::Store(StoreError::Failed)));
    outcomes.send(WriteOutcome::Succeed).unwrap();
    let permit = futures::executor::block_on(gate.enter(token(1)));
    assert_eq!(
        permit.unwrap().token(),
        token(1),
        "the call blocks outside of a runtime"
    );
}

#[test]
fn durable_gate_restores_floor_from_store() {
    let record = TokenRecord {
        token: token(6),
        owner: None,
    };
    let gate = FencingGate::durable(EphemeralTokenStore::seeded("ledger", record));
    assert!(is_stale(enter(&gate, 5), 6));
    assert!(
        gate.try_enter(token(6)).is_ok(),
        "the term is already recorded"
    );
    assert_matches!(gate.try_enter(token(7)), Err(GateError::Unrecorded));
}

#[test]
fn f5_waker_may_use_gate_and_panic() {
    struct ReentrantWaker(FencingGate);
    impl std::task::Wake for ReentrantWaker {
        fn wake(self: Arc<Self>) {
            assert_eq!(self.0.snapshot().older(), 0);
            panic!("must not affect the code that releases the permit");
        }
    }
    impl Drop for ReentrantWaker {
        fn drop(&mut self) {
            self.0.snapshot();
        }
    }
    let gate = FencingGate::in_memory(None);
    let permit = enter(&gate, 1).unwrap();
    let mut seal = pin!(gate.seal(token(2)));
    for _ in 0..2 {
        let waker = Waker::from(Arc::new(ReentrantWaker(gate.clone())));
        assert!(
            seal.as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_pending()
        );
    }
    drop(permit);
    assert_matches!(poll_once(seal.as_mut()), Poll::Ready(Ok(())));
}

#[test]
fn futures_and_permits_are_send() {
    fn assert_send<T: Send + 'static>(_: T) {}
    let gate = FencingGate::in_memory(None);
    let permit = enter(&gate, 1).unwrap();
    assert_send(async move {
        drop(permit);
        gate.seal(token(2)).await.ok();
        gate.enter(token(2)).await.ok();
    });
}

proptest! {
    #[test]
    fn gate_matches_model(steps in prop::collection::vec((0u8..4, 1u64..6, 0usize..8), 0..60)) {
        let gate = FencingGate::in_memory(None);
        let mut permits: Vec<Permit> = Vec::new();
        let mut high = 0;
        for (step, number, index) in steps {
            match step {
                0 | 1 => {
                    let entered = enter(&gate, number);
                    prop_assert_eq!(entered.is_ok(), number >= high);
                    permits.extend(entered);
                    high = high.max(number);
                }
                2 if !permits.is_empty() => drop(permits.swap_remove(index % permits.len())),
                2 => {}
                _ => {
                    let sealed = gate.seal(token(number)).now_or_never();
                    let expected = if number < high {
                        Some(false)
                    } else {
                        permits.iter().all(|permit| permit.token().number() >= number).then_some(true)
                    };
                    prop_assert_eq!(sealed.map(|sealed| sealed.is_ok()), expected);
                    high = high.max(number);
                }
            }
            let older = permits.iter().filter(|permit| permit.token().number() < high).count();
            let snapshot = gate.snapshot();
            prop_assert_eq!((snapshot.in_flight(), snapshot.older()), (permits.len(), older));
            prop_assert_eq!(snapshot.waiting(), 0);
        }
    }
}
