//! Several jobs on one election.

use std::future::pending;
use std::time::Duration;

use mainstay::coordination::{
    AcceptorId, AcceptorService, ElectionConfig, EphemeralTokenStore, LeaderElection, LeaseStore,
    NodeId, QuorumConfig, QuorumLease, Term, Timing, TimingConfig, TokioClock,
};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use test_support::{Events, MS, SECOND};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::fixtures::{assert_silent, assert_warned};

const BLOCKED: &[&str] = &["a job cannot run", "name=billing", "tokio::join!"];

/// Returns the leases of two nodes for one lock.
fn leases() -> [impl LeaseStore; 2] {
    let timing = Timing::new(TimingConfig::default()).unwrap();
    let (id, clock) = (AcceptorId(1), TokioClock::new());
    let tokens = EphemeralTokenStore::new("billing");
    let acceptor = AcceptorService::embedded("billing", id, timing, tokens, clock);
    [1, 2].map(|node| {
        let config = QuorumConfig::new(timing).clock(clock);
        QuorumLease::new("billing", NodeId(node), [(id, acceptor.clone())], config).unwrap()
    })
}

fn nodes() -> [LeaderElection; 2] {
    leases().map(|lease| LeaderElection::new("billing", lease, ElectionConfig::default()).unwrap())
}

/// Returns an election whose lock is free, but whose campaigns take a second.
fn slow_to_win() -> LeaderElection {
    let [lease, _] = leases();
    let config = ElectionConfig::default().sealing(async |_| {
        sleep(SECOND).await;
        Ok(())
    });
    LeaderElection::new("billing", lease, config).unwrap()
}

fn in_process() -> LeaderElection {
    LeaderElection::in_process("billing").unwrap()
}

async fn endless(_: Term) {
    pending::<()>().await;
}

fn shutdown_after(time: Duration) -> Shutdown {
    Shutdown::on(sleep(time), ShutdownConfig::default()).unwrap()
}

fn lead_for(election: &LeaderElection, time: Duration) -> JoinHandle<()> {
    let election = election.clone();
    tokio::spawn(async move { election.lead(|_| sleep(time)).await.unwrap() })
}

#[tokio::test(start_paused = true)]
async fn worker_of_a_second_shutdown_warns_once_after_a_minute() {
    let events = Events::capture();
    let election = in_process();
    let shutdown = || shutdown_after(600 * SECOND).leader(&election, endless);
    let (first, second) = (shutdown(), shutdown());
    sleep(59 * SECOND).await;
    assert_silent(&events);
    sleep(2 * SECOND).await;
    assert_warned(&events, BLOCKED);
    tokio::try_join!(first.run(), second.run()).unwrap();
    assert_eq!(events.warnings_with(BLOCKED[0]).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn second_job_for_one_name_fails_the_run_at_once() {
    let (election, began) = (in_process(), Instant::now());
    let [node, other_node] = nodes();
    for (first, second) in [
        (election.clone(), election),
        (in_process(), in_process()),
        (node, other_node),
    ] {
        let shutdown = shutdown_after(600 * SECOND).leader(&first, endless);
        let error = shutdown.leader(&second, endless).run().await.unwrap_err();
        for text in [error.to_string(), format!("{error:?}")] {
            let has_remedy = text.contains("tokio::join!") && text.contains("its own name");
            assert!(has_remedy && text.contains("billing"), "{text}");
        }
        assert_eq!(error.failed().len(), 1);
        assert_eq!(error.cut(), []);
    }
    assert!(began.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn scheduled_job_beside_a_worker_warns_once() {
    let events = Events::capture();
    let election = in_process();
    let _shutdown = shutdown_after(600 * SECOND).leader(&election, endless);
    sleep(SECOND).await;
    for _ in 0..2 {
        assert!(election.lead_once(SECOND, endless).await.unwrap().is_none());
        assert_warned(&events, BLOCKED);
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_has_returned_is_silent() {
    let events = Events::capture();
    let election = in_process();
    let shutdown = shutdown_after(600 * SECOND).leader(&election, |_| sleep(50 * SECOND));
    sleep(200 * SECOND).await;
    let guard = election.try_campaign().await.unwrap().unwrap();
    assert!(election.try_campaign().await.unwrap().is_none());
    drop(guard);
    shutdown.run().await.unwrap();
    assert_eq!(events.warnings_with(BLOCKED[0]), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn lead_warns_only_after_its_own_minute_of_waiting() {
    let events = Events::capture();
    let [election, _] = nodes();
    lead_for(&election, Duration::MAX);
    let cancelled = lead_for(&election, SECOND);
    sleep(50 * SECOND).await;
    cancelled.abort();
    sleep(100 * SECOND).await;
    lead_for(&election, SECOND);
    sleep(59 * SECOND).await;
    assert_silent(&events);
    sleep(2 * SECOND).await;
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn try_campaign_warns_only_beside_a_long_lead() {
    let events = Events::capture();
    let [election, _] = nodes();
    lead_for(&election, Duration::MAX);
    sleep(50 * SECOND).await;
    assert!(election.try_campaign().await.unwrap().is_none());
    assert_silent(&events);
    sleep(20 * SECOND).await;
    assert!(election.try_campaign().await.unwrap().is_none());
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn short_jobs_that_take_turns_are_silent() {
    let events = Events::capture();
    let [election, _] = nodes();
    for job in [(); 5].map(|()| lead_for(&election, 50 * SECOND)) {
        job.await.unwrap();
    }
    assert_silent(&events);
}

#[tokio::test(start_paused = true)]
async fn follower_is_silent_until_it_leads() {
    let events = Events::capture();
    let [leader, follower] = nodes();
    let guard = leader.campaign().await.unwrap();
    let _shutdown = shutdown_after(600 * SECOND).leader(&follower, endless);
    lead_for(&follower, Duration::MAX);
    sleep(200 * SECOND).await;
    drop(guard);
    sleep(50 * SECOND).await;
    assert_silent(&events);
    sleep(20 * SECOND).await;
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn standby_tasks_are_silent_but_a_skipped_job_warns() {
    let events = Events::capture();
    let election = in_process();
    for _ in 0..3 {
        lead_for(&election, Duration::MAX);
    }
    sleep(200 * SECOND).await;
    assert_silent(&events);
    assert!(election.lead_once(SECOND, endless).await.unwrap().is_none());
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn worker_behind_a_task_in_one_process_warns() {
    let events = Events::capture();
    let election = in_process();
    lead_for(&election, Duration::MAX);
    let _shutdown = shutdown_after(600 * SECOND).leader(&election, endless);
    sleep(61 * SECOND).await;
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn job_that_was_skipped_warns_once_the_worker_leads() {
    let events = Events::capture();
    let election = slow_to_win();
    let _shutdown = shutdown_after(600 * SECOND).leader(&election, endless);
    sleep(MS).await;
    assert!(election.lead_once(SECOND, endless).await.unwrap().is_none());
    assert_silent(&events);
    sleep(5 * SECOND).await;
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn job_skipped_on_a_follower_is_silent() {
    let events = Events::capture();
    let [leader, follower] = nodes();
    let guard = leader.campaign().await.unwrap();
    let _shutdown = shutdown_after(600 * SECOND).leader(&follower, endless);
    sleep(200 * SECOND).await;
    assert!(follower.lead_once(SECOND, endless).await.unwrap().is_none());
    drop(guard);
    sleep(5 * SECOND).await;
    assert_silent(&events);
    assert!(follower.lead_once(SECOND, endless).await.unwrap().is_none());
    assert_warned(&events, BLOCKED);
}

#[tokio::test(start_paused = true)]
async fn job_skipped_beside_a_cancelled_worker_is_silent() {
    let events = Events::capture();
    let election = slow_to_win();
    let cancelled = shutdown_after(600 * SECOND).leader(&election, endless);
    sleep(MS).await;
    assert!(election.lead_once(SECOND, endless).await.unwrap().is_none());
    drop(cancelled);
    sleep(SECOND).await;
    let _shutdown = shutdown_after(600 * SECOND).leader(&election, endless);
    sleep(20 * SECOND).await;
    assert!(election.is_leader());
    assert_eq!(events.warnings_with(BLOCKED[0]), [""; 0]);
}

/// One worker can end the election before the other one is woken by its stop. That needs several
/// threads, so the clock cannot be paused, and it happens only in some rounds.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_workers_of_one_election_stop_without_an_error() {
    for _ in 0..300 {
        let election = LeaderElection::in_process("two workers").unwrap();
        let shutdown = shutdown_after(MS).leader(&election, endless);
        let shutdown = shutdown.worker("other", async move |stop| {
            stop.await;
            election.shutdown(Duration::MAX).await;
        });
        shutdown.run().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn election_that_ends_before_the_stop_fails_its_worker() {
    let election = in_process();
    election.shutdown(SECOND).await;
    let shutdown = shutdown_after(SECOND).leader(&election, endless);
    let error = shutdown.run().await.unwrap_err();
    assert!(
        format!("{error:?}").contains("the election has ended"),
        "{error:?}"
    );
}
