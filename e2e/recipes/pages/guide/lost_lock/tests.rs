use std::future::{pending, ready};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::{io, thread};

use mainstay::coordination::{LeaderElection, LocalNode, Term};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::time::{sleep, timeout};

use crate::guide::{PRINTED, log::Log};
use crate::ms;

#[test]
fn program_reports_the_interrupted_job() {
    // If the first node kept its lock, the program would wait forever.
    let (sender, printed) = mpsc::channel();
    thread::spawn(move || {
        super::main().unwrap();
        sender.send(PRINTED.take()).unwrap();
    });
    let lines = printed.recv_timeout(ms(120_000)).unwrap();
    assert!(
        lines
            .last()
            .unwrap()
            .starts_with("the report was interrupted")
    );
}

#[tokio::test(start_paused = true)]
async fn clones_are_one_node_and_another_name_is_another_lock() {
    let election = LeaderElection::in_process("report").unwrap();
    let clone = election.clone();
    let _guard = election.campaign().await.unwrap();
    assert!(clone.is_leader());
    assert!(clone.try_campaign().await.unwrap().is_none());

    let other = LeaderElection::in_process("invoices").unwrap();
    assert!(other.try_campaign().await.unwrap().is_some());
}

/// Counts its starts. Each run takes 10 s, and then fails.
#[derive(Clone, Default)]
struct Job(Arc<AtomicU32>);

impl Job {
    async fn run(self, _: Term) -> io::Result<()> {
        self.0.fetch_add(1, Relaxed);
        sleep(ms(10_000)).await;
        Err(io::Error::other("the mail server is down"))
    }
}

/// Takes the lock from the node in the middle of its job.
async fn interrupt(node: &LocalNode) {
    sleep(ms(1000)).await;
    node.disconnect();
    sleep(ms(5000)).await;
    node.reconnect();
}

#[tokio::test(start_paused = true)]
async fn leader_starts_its_job_again_and_shuts_down_at_an_error() {
    let [node, ..] = LocalNode::quorum::<3>("report").unwrap();
    let job = Job::default();
    let starts = Arc::clone(&job.0);
    let shutdown = Shutdown::on(pending::<()>(), ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.leader(node.election(), move |term| job.clone().run(term));
    let (result, ()) = tokio::join!(timeout(ms(600_000), shutdown.run()), interrupt(&node));
    result.unwrap().unwrap_err();
    assert_eq!(starts.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn lead_starts_its_job_again_and_returns_its_error() {
    let [node, ..] = LocalNode::quorum::<3>("report").unwrap();
    let job = Job::default();
    let lead = node.election().lead(|term| job.clone().run(term));
    let (result, ()) = tokio::join!(timeout(ms(600_000), lead), interrupt(&node));
    assert!(matches!(result.unwrap(), Ok(Err(_))));
    assert_eq!(job.0.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn guard_stops_only_the_work_inside_run() {
    let [node, ..] = LocalNode::quorum::<3>("report").unwrap();
    let guard = node.election().try_campaign().await.unwrap().unwrap();
    assert_eq!(
        guard.run(ready(Err::<(), _>("down"))).await,
        Ok(Err("down"))
    );

    node.disconnect();
    let inside = timeout(ms(2000), guard.run(pending::<()>()));
    let outside = async {
        sleep(ms(10_000)).await;
        node.election().is_leader()
    };
    let (inside, outside_had_the_lock) = tokio::join!(inside, outside);
    assert!(matches!(inside, Ok(Err(_))));
    assert!(!outside_had_the_lock);
}

#[tokio::test(start_paused = true)]
async fn try_waits_without_a_majority() {
    let [node, ..] = LocalNode::quorum::<3>("report").unwrap();
    node.disconnect();
    let campaign = node.election().try_campaign();
    timeout(ms(600_000), campaign).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn every_node_can_get_none_after_the_lock_was_lost() {
    let nodes = LocalNode::quorum::<3>("report").unwrap();
    let guard = nodes[0].election().campaign().await.unwrap();
    nodes[0].disconnect();
    guard.run(sleep(ms(60_000))).await.unwrap_err();
    drop(guard);
    for node in &nodes {
        assert!(node.election().try_campaign().await.unwrap().is_none());
        assert!(!node.election().is_leader());
    }
}

#[tokio::test(start_paused = true)]
async fn try_with_a_timeout_tells_a_held_lock_from_an_outage() {
    let (log, _default) = Log::capture("mainstay=info");
    // Elections of one name share a limit on their lines, so no other test has this name.
    let [first, second, third] = LocalNode::quorum("three_results").unwrap();
    // The limit is longer than the lease of 2 s.
    let try_on = async |node: &LocalNode| timeout(ms(3000), node.election().try_campaign()).await;

    let won = try_on(&first).await;
    assert!(matches!(won, Ok(Ok(Some(_)))), "{won:?}");
    assert!(matches!(try_on(&second).await, Ok(Ok(None))));
    assert_eq!(log.count("no majority"), 0);

    third.disconnect();
    try_on(&third).await.unwrap_err();
    assert!(log.count("no majority") > 0, "{:#?}", log.lines_with(""));
}
