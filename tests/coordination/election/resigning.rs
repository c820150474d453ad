//! The lock is free at the moment at which `resign` returns.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::coordination::{LeaderElection, Resigned};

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
