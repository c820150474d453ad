//! Tests every interleaving of two threads on the types that hold atomics.

use std::time::Duration;

use loom::sync::Arc;
use loom::thread;

use crate::classify::Outcome;
use crate::time;
use crate::value::Ratio;

use super::bucket::TokenBucket;
use super::windowed::EnteredCalls;
use super::{Budget, ConcurrencyBudget, ConcurrencyConfig, WindowedBudget, WindowedConfig};

fn join<T: 'static>(threads: [thread::JoinHandle<T>; 2]) -> [T; 2] {
    threads.map(|thread| thread.join().unwrap())
}

#[test]
fn loom_two_threads_never_take_the_same_token() {
    loom::model(|| {
        let tokens = Arc::new(TokenBucket::full(3));
        let threads = [(); 2].map(|()| {
            let tokens = Arc::clone(&tokens);
            thread::spawn(move || {
                let got = tokens.take(2);
                if got {
                    tokens.put(1);
                }
                got
            })
        });
        let got = join(threads).into_iter().filter(|got| *got).count();
        // The second thread finds 3 - 2 + 1 = 2 tokens if the first has already returned one.
        assert_eq!(tokens.left(), 3 - got as u64);
        assert!(got >= 1);
    });
}

#[test]
fn loom_concurrent_returns_do_not_exceed_capacity() {
    loom::model(|| {
        let tokens = Arc::new(TokenBucket::full(2));
        tokens.drain(1);
        let threads = [(); 2].map(|()| {
            let tokens = Arc::clone(&tokens);
            thread::spawn(move || tokens.put(1))
        });
        join(threads);
        assert_eq!(tokens.left(), 2);
    });
}

#[test]
fn loom_extra_attempts_stay_below_their_limit() {
    loom::model(|| {
        let config = ConcurrencyConfig::default().ratio(Ratio::ONE).minimum(0);
        let budget = Arc::new(ConcurrencyBudget::new(config).unwrap());
        let threads = [(); 2].map(|()| {
            let budget = Arc::clone(&budget);
            thread::spawn(move || {
                budget.enter();
                let receipt = budget.withdraw(time::now(), None);
                assert!(budget.extras() <= 2);
                if receipt.is_some() {
                    budget.settle(receipt, Outcome::Ignored);
                }
                budget.leave();
                receipt.is_some()
            })
        });
        assert_eq!(join(threads), [true; 2], "each is in flight itself");
        assert_eq!((budget.calls(), budget.extras()), (0, 0));
    });
}

#[test]
fn loom_last_allowed_attempt_is_granted_once() {
    loom::model(|| {
        let config = WindowedConfig::default().ratio(Ratio::ZERO).floor(1);
        let config = config.reserve(0).window(Duration::from_secs(1));
        let budget = Arc::new(WindowedBudget::new(config).unwrap());
        let now = time::now();
        let threads = [(); 2].map(|()| {
            let budget = Arc::clone(&budget);
            thread::spawn(move || budget.withdraw(now, None).is_some())
        });
        let allowed = join(threads).into_iter().filter(|allowed| *allowed).count();
        assert_eq!(allowed, 1);
    });
}

#[test]
fn loom_concurrent_calls_are_all_counted() {
    // First both threads have their own counter, then only one does, then neither.
    for per_thread in [4, 1, 0] {
        loom::model(move || {
            let entered = Arc::new(EnteredCalls::with_per_thread(per_thread));
            let clone = Arc::clone(&entered);
            let other = thread::spawn(move || {
                (0..2).for_each(|_| assert!(!clone.count()));
            });
            assert!(!entered.count());
            assert!((1..=3).contains(&entered.total()));
            assert!(!entered.count());
            other.join().unwrap();
            assert_eq!(entered.total(), 4);
        });
    }
}
