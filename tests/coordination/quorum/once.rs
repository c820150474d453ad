//! Several nodes request the same lease at the same time for a scheduled job. Only one of them runs
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use mainstay::Rng;
use mainstay::coordination::{ElectionConfig, LeaderElection};
use tokio::time::sleep;

use super::kit::*;
use crate::support::{MS, rounds, seeds};

const HOLD: Duration = Duration::from_secs(30);

/// Runs one scheduled job, with message delays of 0 to 5 ms. Returns the number of executions.
async fn tick(acceptors: u32, rng: &Rng) -> u32 {
    let net = Net::new(acceptors);
    let runs = Arc::new(AtomicU32::new(0));
    let nodes = (1..=3).map(|id| {
        let config = config().allow_even().rng(rng.clone());
        let (lease, links) = net.node_with(id, config);
        for link in &links {
            link.delay(rng.duration(Duration::ZERO..=5 * MS));
        }
        let config = ElectionConfig::default().rng(rng.clone());
        let election = LeaderElection::new(RESOURCE, lease, config).unwrap();
        let (runs, late) = (Arc::clone(&runs), rng.duration(Duration::ZERO..=3 * MS));
        async move {
            sleep(late).await;
            let job = |_| async move {
                sleep(MS).await;
                runs.fetch_add(1, Ordering::Relaxed);
            };
            election.lead_once(HOLD, job).await.unwrap();
            // The process continues.
            sleep(HOLD).await;
        }
    });
    join_all(nodes).await;
    runs.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn only_one_of_several_concurrent_nodes_runs_the_job() {
    for seed in seeds(1..1 + rounds(40)) {
        for acceptors in 1..=5 {
            let runs = tick(acceptors, &Rng::seeded(seed)).await;
            assert_eq!(runs, 1, "{acceptors} acceptors");
        }
    }
}
