//! Runs `hourly_page.rs`, a copy of the scheduled job of `docs/scheduled-jobs.md`, on three nodes.

use std::cell::{Cell, RefCell};

use futures::future::join_all;
use mainstay::Rng;
use mainstay::coordination::ElectionConfig;
use tokio::time::{sleep, timeout};

use super::fixtures::{Behaviour, Link, Net, RESOURCE, config};
use crate::support::{MS, SECOND};

include!("hourly_page.rs");

const HOUR: Duration = Duration::from_secs(3600);

thread_local! {
    static MIDNIGHT: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The minute after midnight of each report.
    static REPORTS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

tokio::task_local! {
    /// The time by which the clock of a node is behind.
    static SKEW: Duration;
}

fn time_of_day() -> Duration {
    MIDNIGHT.get().unwrap().elapsed()
}

/// As on the page, but with tokio's clock.
fn until_next_hour() -> Duration {
    let skew = SKEW.try_with(|skew| *skew).unwrap_or_default();
    let now = time_of_day().saturating_sub(skew);
    Duration::from_secs(3600 - now.as_secs() % 3600)
}

async fn send_report(_term: &Term) {
    REPORTS.with_borrow_mut(|reports| reports.push(time_of_day().as_secs() / 60));
    sleep(100 * MS).await;
}

struct Node {
    election: LeaderElection,
    links: Vec<Link>,
}

fn start_nodes() -> [Node; 3] {
    MIDNIGHT.set(Some(Instant::now()));
    REPORTS.take();
    let net = Net::new(3);
    [1, 2, 3].map(|id| {
        let rng = Rng::seeded(id.into());
        let (lease, links) = net.node_with(id, config().rng(rng.clone()));
        let config = ElectionConfig::default().rng(rng);
        let election = LeaderElection::new(RESOURCE, lease, config).unwrap();
        Node { election, links }
    })
}

/// Runs the job until half past three, with clocks that are behind by these seconds.
async fn run_three_hours(nodes: &[Node], skews: [u32; 3]) {
    let loops = nodes
        .iter()
        .zip(skews)
        .map(|(node, skew)| SKEW.scope(skew * SECOND, run_hourly(&node.election)));
    timeout(7 * HOUR / 2, join_all(loops)).await.unwrap_err();
}

#[test]
fn page_has_the_tested_code() {
    let page = include_str!("../../../docs/scheduled-jobs.md");
    assert!(page.contains(include_str!("hourly_page.rs")));
}

#[tokio::test(start_paused = true)]
async fn job_runs_once_an_hour_despite_clock_skew() {
    for skews in [[0, 0, 0], [0, 1, 2], [9, 0, 4]] {
        run_three_hours(&start_nodes(), skews).await;
        assert_eq!(REPORTS.take(), [60, 120, 180], "{skews:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_was_cut_off_does_not_run_the_job_late() {
    for seconds in [3, 10, 16, 300] {
        let nodes = start_nodes();
        let partition = async {
            let to_peers = &nodes[2].links[..2];
            for link in to_peers {
                link.set(Behaviour::Hangs);
            }
            sleep(HOUR + seconds * SECOND).await;
            for link in to_peers {
                link.set(Behaviour::Works);
            }
        };
        tokio::join!(partition, run_three_hours(&nodes, [0, 1, 2]));
        assert_eq!(REPORTS.take(), [60, 120, 180], "cut off for {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_after_the_job_waits_for_the_hold() {
    let [node, ..] = start_nodes();
    let shutdown = Shutdown::on(sleep(HOUR + SECOND), ShutdownConfig::default()).unwrap();
    with_hourly_report(shutdown, node.election)
        .run()
        .await
        .unwrap();
    assert_eq!(REPORTS.take(), [60]);
    assert_eq!(time_of_day().as_secs(), (HOUR + HOLD).as_secs());
}
