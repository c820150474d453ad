//! How an election ends, and that it leaves nothing behind.

use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use mainstay::coordination::{
    CampaignError, ElectionConfig, FencingToken, LeaderElection, Resigned, TokioClock, Unsealed,
};
use test_support::{MS, SECOND, rounds, runtime};
use tokio::time::{sleep, timeout};

use super::fixtures::{Behavior, GRAIN, LeaseServer, changes, election, settle, state_name};

#[test]
fn missing_runtime_is_error_and_drops_store() {
    let server = LeaseServer::new();
    let store = server.store(1, TokioClock::new());
    let error = LeaderElection::new("billing", store, ElectionConfig::default()).unwrap_err();
    assert_eq!(error.field(), "runtime");
    assert_eq!(server.state().stores, 0);
}

#[tokio::test(start_paused = true)]
async fn election_ends_with_last_handle_despite_watch() {
    let (election, server) = election();
    let mut watch = election.watch();
    let clone = election.clone();
    drop(election);
    settle().await;
    assert_eq!(server.state().stores, 1);
    drop(clone);
    settle().await;
    assert_eq!(server.state().stores, 0);
    assert!(watch.changed().await.is_none());
    assert_eq!(state_name(watch.latest()), "follower");
}

#[tokio::test(start_paused = true)]
async fn guard_is_renewed_after_all_handles_are_dropped() {
    let (election, server) = election();
    let changes = changes(&election);
    let guard = election.campaign().await.unwrap();
    drop(election);
    sleep(10 * SECOND).await;
    assert!(guard.is_valid());
    assert_eq!(guard.resign(SECOND).await, Resigned::Free);
    settle().await;
    assert_eq!(server.state().stores, 0);
    assert_eq!(server.released().len(), 1);
    let words: Vec<_> = changes.lock().unwrap().iter().map(|it| it.1).collect();
    assert_eq!(words, ["elected", "follower", "ended"]);
}

#[tokio::test(start_paused = true)]
async fn panic_in_acquire_stops_all_campaigns() {
    let (election, server) = election();
    server.state().acquires.once(Behavior::Panic);
    let (first, second) = tokio::join!(election.campaign(), election.campaign());
    for ended in [first, second, election.campaign().await] {
        assert_eq!(ended.unwrap_err(), CampaignError::Stopped);
    }
    assert_eq!(server.state().stores, 0);
}

#[tokio::test(start_paused = true)]
async fn panic_in_renew_ends_term() {
    let (election, server) = election();
    let changes = changes(&election);
    server.state().renewals.once(Behavior::Panic);
    let guard = election.campaign().await.unwrap();
    let waiting = election.campaign();
    let (lost, waited) = tokio::join!(guard.run(std::future::pending::<()>()), waiting);
    assert!(lost.is_err());
    assert_eq!(waited.unwrap_err(), CampaignError::Stopped);
    assert!(!guard.is_valid());
    let resigned = timeout(GRAIN, guard.resign(SECOND)).await;
    assert_eq!(resigned, Ok(Resigned::Pending), "the lease is not released");
    settle().await;
    let words: Vec<_> = changes.lock().unwrap().iter().map(|it| it.1).collect();
    assert_eq!(words, ["elected", "lost", "ended"]);
}

#[tokio::test(start_paused = true)]
async fn panic_in_release_stops_waiting_callers() {
    let (election, server) = election();
    server.state().releases.once(Behavior::Panic);
    let guard = election.campaign().await.unwrap();
    let waiting = election.campaign();
    let (resigned, waited) = tokio::join!(guard.resign(SECOND), waiting);
    assert_eq!(resigned, Resigned::Pending);
    assert_eq!(waited.unwrap_err(), CampaignError::Stopped);
}

#[tokio::test(start_paused = true)]
async fn panic_in_seal_ends_election() {
    let server = LeaseServer::new();
    let store = server.store(1, TokioClock::new());
    let seal = |_: FencingToken| async { panic!("on purpose") as Result<(), Unsealed> };
    let config = ElectionConfig::default().sealing(seal);
    let election = LeaderElection::new("billing", store, config).unwrap();
    let ended = election.campaign().await.unwrap_err();
    assert_eq!(ended, CampaignError::Stopped);
    assert_eq!(state_name(&election.leadership()), "follower");
}

#[test]
fn runtime_shutdown_ends_term_and_campaigns() {
    let (ending, other) = (runtime(), runtime());
    let (election, server, guard) = ending.block_on(async {
        let (election, server) = election();
        let guard = election.campaign().await.unwrap();
        (election, server, guard)
    });
    let mut watch = election.watch();
    let waiting = election.campaign();
    let mut waiting = Box::pin(waiting);
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(guard.is_valid());
    drop(ending);
    assert!(!guard.is_valid());
    assert_eq!(state_name(watch.latest()), "lost");
    assert_eq!(server.state().stores, 0);
    other.block_on(async {
        assert_eq!(waiting.await.unwrap_err(), CampaignError::Stopped);
        let late = election.campaign().await;
        assert_eq!(late.unwrap_err(), CampaignError::Stopped);
        let resigned = timeout(MS, guard.resign(SECOND)).await;
        assert_eq!(resigned, Ok(Resigned::Pending));
    });
}

#[tokio::test(start_paused = true)]
async fn campaign_sends_no_request_once_a_shutdown_has_begun() {
    let (election, _server) = election();
    assert!(election.shutdown(SECOND).now_or_never().is_none());
    // The driver has not run yet, so its channel is still open.
    let campaign = election.campaign().now_or_never();
    assert_eq!(campaign.unwrap().unwrap_err(), CampaignError::Stopped);
}

/// Starts a campaign when it is dropped, and records whether that campaign is stopped at once.
struct CampaignOnDrop {
    election: Arc<OnceLock<LeaderElection>>,
    is_stopped: Arc<OnceLock<bool>>,
}

impl Drop for CampaignOnDrop {
    fn drop(&mut self) {
        let result = self.election.get().unwrap().campaign().now_or_never();
        let is_stopped = matches!(result, Some(Err(CampaignError::Stopped)));
        self.is_stopped.set(is_stopped).unwrap();
    }
}

#[test]
fn campaign_sends_no_request_while_the_driver_is_dropped() {
    let election = Arc::new(OnceLock::new());
    let is_stopped = Arc::new(OnceLock::new());
    let campaign = CampaignOnDrop {
        election: Arc::clone(&election),
        is_stopped: Arc::clone(&is_stopped),
    };
    // The driver drops its seal before it closes its channel.
    let config = ElectionConfig::default().sealing(move |_: FencingToken| {
        let _owned = &campaign;
        async { Ok::<(), Unsealed>(()) }
    });
    runtime().block_on(async {
        let store = LeaseServer::new().store(1, TokioClock::new());
        election.get_or_init(|| LeaderElection::new("billing", store, config).unwrap());
    });
    assert_eq!(is_stopped.get(), Some(&true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn campaign_that_races_the_end_of_the_driver_is_stopped() {
    for round in 0..rounds(20_000) {
        let (election, server) = election();
        let clone = election.clone();
        let worker = tokio::spawn(async move {
            loop {
                if let Err(error) = clone.try_campaign().await {
                    return error;
                }
                tokio::task::yield_now().await;
            }
        });
        for _ in 0..round % 2000 * 3 {
            std::hint::spin_loop();
        }
        if round % 2 == 0 {
            election.shutdown(60 * SECOND).await;
        } else {
            server.state().releases.once(Behavior::Panic);
        }
        let ended = timeout(60 * SECOND, worker).await.expect("no try hangs");
        assert_eq!(ended.unwrap(), CampaignError::Stopped);
    }
}
