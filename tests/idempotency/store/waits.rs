//! Tests of waiting for a claimed key.

use std::assert_matches;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mainstay::idempotency::{Claim, Claimed, Fenced, MemoryStore, OnLeaseExpired, Store};
use tokio::time::Instant;

use super::fixtures::{ACQUIRED, LEASE, claim, claims, finishes, memory, record};

const LONG: Duration = Duration::from_hours(1);

fn store() -> MemoryStore {
    memory(10_000, 64 << 20)
}

/// Returns how long a wait for key 1 takes if `then` runs after one second.
async fn wait_time<F: Future<Output = ()>>(
    store: &MemoryStore,
    wait: Duration,
    then: F,
) -> Duration {
    let start = Instant::now();
    let key = claim(1, 0).key;
    let changed = async {
        store.changed(&key, wait).await;
        start.elapsed()
    };
    let then = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        then.await;
    };
    tokio::join!(changed, then).0
}

#[tokio::test(start_paused = true)]
async fn wait_ends_with_a_finish_release_or_purge() {
    let store = store();
    let first = claim(1, 1);
    for end in 0..3 {
        assert_eq!(claims(&store, &first).await, ACQUIRED);
        let took = wait_time(&store, LONG, async {
            match end {
                0 => assert_eq!(store.release(&first).await, Ok(Fenced::Applied)),
                1 => assert_eq!(store.purge(&first.key).await, Ok(true)),
                _ => assert_eq!(finishes(&store, &first, record(1)).await, Fenced::Applied),
            }
        });
        assert_eq!(took.await, Duration::from_secs(1), "end {end}");
    }
}

#[tokio::test(start_paused = true)]
async fn wait_ends_with_the_lease_or_after_its_maximum() {
    let store = store();
    let first = claim(1, 1);
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    assert_eq!(wait_time(&store, LEASE / 2, async {}).await, LEASE / 2);
    assert_eq!(wait_time(&store, LONG, async {}).await, LEASE / 2);
    assert_eq!(
        wait_time(&store, Duration::MAX, async {}).await,
        Duration::ZERO
    );
    // A rejected claim or a renewal does not end the wait.
    assert_eq!(store.renew(&first).await, Ok(Fenced::Applied));
    let took = wait_time(&store, LEASE / 2, async {
        claims(&store, &claim(1, 2)).await;
        store.renew(&first).await.unwrap();
    });
    assert_eq!(took.await, LEASE / 2);

    let endless = Claim {
        lease: Duration::MAX,
        ..claim(2, 1)
    };
    assert_eq!(claims(&store, &endless).await, ACQUIRED);
    let start = Instant::now();
    store.changed(&endless.key, LONG).await;
    assert_eq!(start.elapsed(), LONG);
}

#[tokio::test(start_paused = true)]
async fn wait_for_an_unclaimed_key_ends_at_once() {
    let store = store();
    let took = async |store| wait_time(store, LONG, async {}).await;
    assert_eq!(took(&store).await, Duration::ZERO);
    let first = claim(1, 1);
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    tokio::time::advance(LEASE).await;
    assert_eq!(took(&store).await, Duration::ZERO);
    finishes(&store, &first, record(1)).await;
    assert_eq!(took(&store).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn change_before_the_first_poll_is_not_missed() {
    let store = store();
    let first = claim(1, 1);
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    let rejected = claims(&store, &claim(1, 2)).await;
    assert_matches!(rejected, Claimed::InFlight { .. });
    let mut changed = pin!(store.changed(&first.key, LONG));
    // The key changes after the future was created and before its first poll.
    assert_eq!(store.release(&first).await, Ok(Fenced::Applied));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(changed.as_mut().poll(&mut cx).is_ready());

    // The key changes between two polls.
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    let mut changed = pin!(store.changed(&first.key, LONG));
    assert!(changed.as_mut().poll(&mut cx).is_pending());
    assert_eq!(store.release(&first).await, Ok(Fenced::Applied));
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    assert!(changed.as_mut().poll(&mut cx).is_ready());
}

/// Claims key 1 until it is granted, and returns the attempt number.
async fn acquires(store: MemoryStore, owner: u128, on_lapse: OnLeaseExpired) -> u64 {
    let claim = Claim {
        on_lapse,
        ..claim(1, owner)
    };
    loop {
        match claims(&store, &claim).await {
            Claimed::Acquired { attempt } => {
                tokio::time::sleep(Duration::from_secs(1)).await;
                store.release(&claim).await.unwrap();
                return attempt;
            }
            Claimed::InFlight { .. } => store.changed(&claim.key, LONG).await,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn released_key_passes_between_waiters_without_a_pause() {
    let store = store();
    let start = Instant::now();
    let waiters: Vec<_> = (1..=100)
        .map(|owner| {
            tokio::spawn(acquires(
                store.clone(),
                owner,
                OnLeaseExpired::Indeterminate,
            ))
        })
        .collect();
    for waiter in waiters {
        assert_eq!(waiter.await.unwrap(), 1);
    }
    assert_eq!(start.elapsed(), Duration::from_secs(100));
    assert_eq!(store.snapshot().records(), 0);
}

#[tokio::test(start_paused = true)]
async fn waiter_takes_over_when_the_lease_expires() {
    let store = store();
    assert_eq!(claims(&store, &claim(1, 1)).await, ACQUIRED);
    let start = Instant::now();
    let waiters: Vec<_> = (2..=11)
        .map(|owner| tokio::spawn(acquires(store.clone(), owner, OnLeaseExpired::TakeOver)))
        .collect();
    let mut attempts = Vec::new();
    for waiter in waiters {
        attempts.push(waiter.await.unwrap());
    }
    attempts.sort_unstable();
    // The owners that released the key ran nothing, but the first one may have run.
    assert_eq!(attempts, (2..=11).collect::<Vec<_>>());
    assert_eq!(start.elapsed(), LEASE + Duration::from_secs(10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn released_key_passes_between_threads() {
    let store = store();
    let inside = Arc::new(AtomicUsize::new(0));
    let tasks = (1..=60).map(|owner| {
        let (store, inside) = (store.clone(), Arc::clone(&inside));
        tokio::spawn(async move {
            let claim = Claim {
                lease: Duration::MAX,
                ..claim(1, owner)
            };
            while claims(&store, &claim).await != ACQUIRED {
                // If a change were missed, this would wait for an hour.
                store.changed(&claim.key, LONG).await;
            }
            assert_eq!(
                inside.fetch_add(1, Ordering::SeqCst),
                0,
                "two owners hold the key"
            );
            tokio::task::yield_now().await;
            inside.fetch_sub(1, Ordering::SeqCst);
            assert_eq!(store.release(&claim).await, Ok(Fenced::Applied));
        })
    });
    let tasks: Vec<_> = tasks.collect();
    let all = async {
        for one in tasks {
            one.await.unwrap();
        }
    };
    let in_time = tokio::time::timeout(LONG / 60, all).await;
    assert!(in_time.is_ok(), "a waiter was not woken");
}

/// A waker that uses the store when it is woken, and then panics.
struct StoreUsingWaker(MemoryStore, AtomicUsize);

impl Wake for StoreUsingWaker {
    fn wake(self: Arc<Self>) {
        self.1
            .fetch_add(self.0.snapshot().records(), Ordering::SeqCst);
        panic!("scripted panic of a waker");
    }
}

#[tokio::test(start_paused = true)]
async fn waker_may_use_the_store_and_may_panic() {
    let store = store();
    let first = claim(1, 1);
    assert_eq!(claims(&store, &first).await, ACQUIRED);
    let store_waker = Arc::new(StoreUsingWaker(store.clone(), AtomicUsize::new(0)));
    let waker = Waker::from(Arc::clone(&store_waker));
    let mut changed = pin!(store.changed(&first.key, LONG));
    let mut cx = Context::from_waker(&waker);
    assert!(changed.as_mut().poll(&mut cx).is_pending());
    let finished = finishes(&store, &first, record(3)).await;
    assert_eq!(finished, Fenced::Applied);
    assert_eq!(store_waker.1.load(Ordering::SeqCst), 1);
    assert_eq!(changed.as_mut().poll(&mut cx), Poll::Ready(()));
    assert_eq!(store.snapshot().done(), 1);
}
