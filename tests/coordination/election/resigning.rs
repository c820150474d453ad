//! The lock is free at the moment at which `resign` returns.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::coordination::{LeaderElection, LocalNode, Resigned};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};

use super::fixtures::settle;

/// Tries the lock as soon as it is woken, as a task on another thread can.
struct EagerCandidate {
    election: LeaderElection,
    found_it_taken: OnceLock<bool>,
}

impl Wake for EagerCandidate {
    fn wake(self: Arc<Self>) {
        let result = self.election.try_campaign().now_or_never();
        self.found_it_taken
            .get_or_init(|| matches!(result, Some(Ok(None))));
    }
}

#[tokio::test(start_paused = true)]
async fn try_campaign_right_after_resign_finds_the_lock_free() {
    let election = LeaderElection::in_process("job").unwrap();
    let guard = election.campaign().await.unwrap();
    let candidate = Arc::new(EagerCandidate {
        election,
        found_it_taken: OnceLock::new(),
    });
    let waker = Waker::from(Arc::clone(&candidate));
    let mut resigning = pin!(guard.resign(Duration::MAX));
    assert!(
        resigning
            .poll_unpin(&mut Context::from_waker(&waker))
            .is_pending()
    );
    settle().await;
    assert_eq!(candidate.found_it_taken.get(), Some(&false));
    assert_eq!(resigning.await, Resigned::Free);
    assert!(candidate.election.try_campaign().await.unwrap().is_some());
}

/// Shuts the leader down while its work needs `work_time` to stop, and then resigns. Returns the
/// result, and whether another node can lead at once.
async fn resign_after_shutdown(work_time: Duration, grace: Duration) -> (Resigned, bool) {
    let [leader, other, _] = LocalNode::quorum("job").unwrap();
    let guard = leader.election().campaign().await.unwrap();
    // Work holds the lease until its future is dropped.
    let work = guard.term().run(async {});
    tokio::spawn(async move {
        sleep(work_time).await;
        drop(work);
    });
    let election = leader.election().clone();
    tokio::spawn(async move { election.shutdown(Duration::MAX).await });
    guard.lost().await;
    let resigned = guard.resign(grace).await;
    let next = other.election().try_campaign().await.unwrap();
    (resigned, next.is_some())
}

#[tokio::test(start_paused = true)]
async fn resign_after_a_shutdown_waits_for_the_release() {
    for work_time in [Duration::ZERO, 500 * MS, 1500 * MS] {
        let result = resign_after_shutdown(work_time, Duration::MAX).await;
        assert_eq!(result, (Resigned::Free, true), "{work_time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn resign_after_a_shutdown_is_pending_after_its_grace() {
    let result = resign_after_shutdown(1500 * MS, SECOND).await;
    assert_eq!(result, (Resigned::Pending, false));
}

#[tokio::test(start_paused = true)]
async fn resign_with_stuck_work_ends_with_the_lease() {
    let began = Instant::now();
    let (resigned, _) = resign_after_shutdown(3600 * SECOND, Duration::MAX).await;
    assert_eq!(resigned, Resigned::Free);
    let took = began.elapsed();
    assert!((1800 * MS..=2100 * MS).contains(&took), "{took:?}");
}
