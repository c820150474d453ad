//! Jobs that run on the leader, or once on one of the nodes that they are scheduled on.

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use mainstay::coordination::{
    CampaignError, ElectionConfig, LeaderElection, Resigned, TokioClock, Unsealed,
};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, timeout};

use super::fixtures::{Behavior, GRAIN, LeaseServer, Op, election, settle};
use crate::fixtures::token;

const HOLD: Duration = Duration::from_secs(30);

/// Creates nodes with ids from 1 that share one lease server.
fn nodes(count: u32) -> (Vec<LeaderElection>, LeaseServer) {
    let server = LeaseServer::new();
    let node = |id| {
        let store = server.store(id, TokioClock::new());
        LeaderElection::new("billing", store, ElectionConfig::default()).unwrap()
    };
    ((1..=count).map(node).collect(), server)
}

#[tokio::test(start_paused = true)]
async fn short_job_runs_once_per_schedule() {
    let (nodes, _server) = nodes(3);
    let runs = AtomicU32::new(0);
    let job = || async {
        sleep(10 * MS).await;
        runs.fetch_add(1, Ordering::Relaxed);
    };
    for tick in 1..=3 {
        // The schedules of the nodes differ by less than the hold time.
        let calls = nodes.iter().zip([0, 5, 29]).map(|(node, late)| async move {
            sleep(late * SECOND).await;
            node.lead_once(HOLD, |_| job()).await.unwrap()
        });
        let done = join_all(calls).await;
        assert_eq!(done.iter().flatten().count(), 1, "{done:?}");
        assert_eq!(runs.load(Ordering::Relaxed), tick);
        sleep(31 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn second_call_in_one_process_returns_at_once() {
    let (election, server) = election();
    let first = election.lead_once(HOLD, |_| sleep(SECOND));
    let second = async {
        settle().await;
        let start = Instant::now();
        assert_eq!(election.lead_once(HOLD, |_| async {}).await, Ok(None));
        assert_eq!(start.elapsed(), Duration::ZERO);
    };
    let (first, ()) = tokio::join!(first, second);
    assert_eq!(first, Ok(Some(())));
    sleep(28 * SECOND).await;
    assert!(
        election.try_campaign().await.unwrap().is_none(),
        "the lease is still held"
    );
    sleep(2 * SECOND).await;
    assert!(election.try_campaign().await.unwrap().is_some());
    assert_eq!(server.request_count(), 2);
}

#[tokio::test(start_paused = true)]
async fn panic_in_short_job_does_not_release_lease_early() {
    let (nodes, _server) = nodes(2);
    let first = nodes[0].clone();
    let job = async move {
        first
            .lead_once(HOLD, |_| async { panic!("on purpose") })
            .await
    };
    assert!(tokio::spawn(job).await.unwrap_err().is_panic());
    settle().await;
    assert_eq!(nodes[1].lead_once(HOLD, |_| async {}).await, Ok(None));
    sleep(HOLD).await;
    assert_eq!(nodes[1].lead_once(HOLD, |_| async {}).await, Ok(Some(())));
}

#[tokio::test(start_paused = true)]
async fn short_job_returns_error_if_term_is_lost() {
    let (election, server) = election();
    server.state().renewals.otherwise(Behavior::Unknown);
    let lost = election.lead_once(HOLD, |_| pending::<()>()).await;
    let Err(CampaignError::Lost(lost)) = lost else {
        panic!("{lost:?}");
    };
    assert_eq!(lost.token(), token(1));
}

#[tokio::test(start_paused = true)]
async fn held_lease_is_renewed_after_end_of_term() {
    let (nodes, server) = nodes(2);
    let guard = nodes[0].campaign().await.unwrap();
    let term = guard.term().clone();
    guard.hold_at_least(HOLD);
    guard.hold_at_least(SECOND); // the longest time applies
    let start = Instant::now();
    assert_eq!(guard.resign(5 * SECOND).await, Resigned::Pending);
    assert_eq!(start.elapsed(), 5 * SECOND);
    assert!(!term.is_valid());
    let next = nodes[1].campaign().await.unwrap();
    let held = start.elapsed();
    assert!((HOLD..=HOLD + GRAIN).contains(&held), "{held:?}");
    assert_eq!(next.token(), token(2));
    assert!(server.times(|op| op == Op::Renewed).len() > 30);
}

#[tokio::test(start_paused = true)]
async fn hold_lasts_if_a_stopped_job_is_not_dropped() {
    for late in [3, 10, 29] {
        let (nodes, _server) = nodes(2);
        let stopping = async {
            let mut job = pin!(nodes[0].lead_once(HOLD, |_| sleep(5 * SECOND)));
            timeout(SECOND, job.as_mut()).await.unwrap_err();
            nodes[0].shutdown(Duration::MAX).await;
        };
        let second = async {
            sleep(late * SECOND).await;
            nodes[1].lead_once(HOLD, |_| async {}).await
        };
        let ((), second) = tokio::join!(stopping, second);
        assert_eq!(second, Ok(None), "{late} s later");
    }
}

#[tokio::test(start_paused = true)]
async fn job_that_is_not_dropped_adds_no_time_to_the_hold() {
    let (election, _server) = election();
    let start = Instant::now();
    let mut job = pin!(election.lead_once(HOLD, |_| pending::<()>()));
    timeout(SECOND, job.as_mut()).await.unwrap_err();
    election.shutdown(Duration::MAX).await;
    let held = start.elapsed();
    assert!((HOLD..=HOLD + GRAIN).contains(&held), "{held:?}");
}

#[tokio::test(start_paused = true)]
async fn lost_held_lease_does_not_block_next_leader() {
    let (nodes, server) = nodes(2);
    let guard = nodes[0].campaign().await.unwrap();
    guard.hold_at_least(HOLD);
    server.state().renewals.otherwise(Behavior::Unknown);
    let start = Instant::now();
    drop(guard);
    let _next = nodes[1].campaign().await.unwrap();
    assert!(start.elapsed() < 3 * SECOND);
    assert!(nodes[0].try_campaign().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn job_restarts_after_lost_term() {
    let (election, server) = election();
    server.state().renewals.once(Behavior::Lost);
    let mut terms = Vec::new();
    let job = |term: mainstay::coordination::Term| {
        terms.push(term.token().number());
        let is_second = terms.len() == 2;
        async move {
            if !is_second {
                pending::<()>().await;
            }
        }
    };
    election.lead(job).await.unwrap();
    assert_eq!(terms, [1, 2]);
    assert!(
        !server.is_held(),
        "the lease must be released before `lead` returns"
    );
}

#[tokio::test(start_paused = true)]
async fn panic_in_job_lets_next_candidate_lead() {
    let (nodes, _server) = nodes(2);
    let (first, second) = (nodes[0].clone(), nodes[1].clone());
    let first = tokio::spawn(async move {
        let job = |_| async {
            sleep(SECOND).await;
            panic!("on purpose")
        };
        first.lead::<(), _>(job).await
    });
    settle().await;
    let start = Instant::now();
    let began = second.lead(|_| async { start.elapsed() }).await.unwrap();
    assert!((999 * MS..=SECOND + GRAIN).contains(&began), "{began:?}");
    assert!(first.await.unwrap_err().is_panic());
}

#[tokio::test(start_paused = true)]
async fn shutdown_releases_lease_and_ends_every_campaign() {
    let (nodes, _server) = nodes(2);
    let (one, line) = (nodes[0].clone(), nodes[0].clone());
    let leading = tokio::spawn(async move { one.lead(|_| pending::<()>()).await });
    settle().await;
    let waiting = tokio::spawn(async move { line.campaign().await.map(drop) });
    let next = nodes[1].clone();
    let next = tokio::spawn(async move { next.campaign().await.map(|_| Instant::now()) });
    sleep(SECOND).await;
    let start = Instant::now();
    assert_eq!(nodes[0].shutdown(SECOND).await, Resigned::Free);
    let began = next.await.unwrap().unwrap();
    assert!(began - start <= GRAIN);
    assert_eq!(leading.await.unwrap(), Err(CampaignError::Stopped));
    assert_eq!(waiting.await.unwrap(), Err(CampaignError::Stopped));
    let late = nodes[0].campaign().await.map(drop);
    assert_eq!(late, Err(CampaignError::Stopped));
    assert_eq!(
        nodes[0].shutdown(SECOND).await,
        Resigned::Free,
        "a second shutdown returns at once"
    );
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_work_up_to_grace() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    let kept = guard.run(pending::<()>());
    assert_eq!(election.shutdown(100 * MS).await, Resigned::Pending);
    assert!(!guard.is_valid());
    assert!(server.is_held(), "work still runs under the term");
    drop(kept);
    settle().await;
    assert!(!server.is_held());
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_election_in_every_state() {
    // This election is idle. The other elections wait for the leader, for the store, or for a seal.
    let (idle, _) = election();
    assert_eq!(idle.shutdown(SECOND).await, Resigned::Free);
    for behavior in [
        Behavior::Taken(None, SECOND),
        Behavior::Unavailable(SECOND),
        Behavior::Hang,
    ] {
        let (election, server) = election();
        server.state().acquires.otherwise(behavior);
        let campaign = election.campaign();
        let stop = async {
            settle().await;
            election.shutdown(SECOND).await
        };
        let (won, stopped) = tokio::join!(campaign, stop);
        assert_eq!(won.map(drop), Err(CampaignError::Stopped), "{behavior:?}");
        assert_eq!(stopped, Resigned::Free);
        settle().await;
        assert!(!server.is_held(), "{behavior:?}");
    }
    let server = LeaseServer::new();
    let never = |_| pending::<Result<(), Unsealed>>();
    let config = ElectionConfig::default().sealing(never);
    let store = server.store(1, TokioClock::new());
    let election = LeaderElection::new("billing", store, config).unwrap();
    let (won, stopped) = tokio::join!(election.campaign(), async {
        settle().await;
        election.shutdown(SECOND).await
    });
    assert_eq!(won.map(drop), Err(CampaignError::Stopped));
    assert_eq!((stopped, server.is_held()), (Resigned::Free, false));
}

#[tokio::test(start_paused = true)]
async fn try_campaign_requests_until_leader_is_known() {
    let (election, server) = election();
    server
        .state()
        .acquires
        .once(Behavior::Unavailable(100 * MS));
    server.state().acquires.once(Behavior::Taken(None, SECOND));
    let response = timeout(SECOND, election.try_campaign()).await.unwrap();
    assert!(response.unwrap().is_none());
    assert_eq!(server.request_count(), 2);
    let mut left = Box::pin(election.try_campaign());
    server.state().acquires.once(Behavior::Hang);
    assert!(left.as_mut().now_or_never().is_none());
    settle().await;
    drop(left);
    settle().await;
    assert!(
        !server.is_held(),
        "the cancelled campaign must release the lease"
    );
    assert!(election.try_campaign().await.unwrap().is_some());
}
