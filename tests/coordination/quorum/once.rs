//! Several nodes request the same lease at the same time for a scheduled job. Only one of them runs
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use mainstay::Rng;
use mainstay::coordination::{ElectionConfig, LeaderElection, NodeId, QuorumLease};
use test_support::{MS, rounds, seeds};
use tokio::time::sleep;
use tower::{ServiceExt as _, service_fn};

use super::fixtures::*;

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

/// Nodes that are connected as by `LeaderElection::among`: each node has its own acceptor, and
/// reaches it at once.
#[derive(Clone, Copy, Debug)]
struct Peers {
    count: u32,
    /// The behaviour of the links to the last node. Unless they work, that node is down.
    last: Behaviour,
    lost_replies_percent: u64,
}

impl Peers {
    fn election(self, me: u32, net: &Net, rng: &Rng) -> LeaderElection {
        let links = net.acceptors.iter().cloned().map(|acceptor| {
            let id = acceptor.id();
            let rng = rng.clone();
            let send = service_fn(move |request| {
                let link = Link::new(acceptor.clone());
                if id.0 != me {
                    link.delay(rng.duration(MS / 10..=2 * MS));
                    link.set(self.behaviour(id.0, &rng));
                }
                link.oneshot(request)
            });
            (id, send)
        });
        let config = config().allow_even().rng(rng.clone());
        let lease = QuorumLease::new(RESOURCE, NodeId(me), links, config).unwrap();
        LeaderElection::new(RESOURCE, lease, ElectionConfig::default().rng(rng.clone())).unwrap()
    }

    fn behaviour(self, to: u32, rng: &Rng) -> Behaviour {
        if self.is_down(to) {
            self.last
        } else if rng.bits() % 100 < self.lost_replies_percent {
            Behaviour::LosesReply
        } else {
            Behaviour::Works
        }
    }

    fn is_down(self, node: u32) -> bool {
        node == self.count && self.last != Behaviour::Works
    }

    /// Runs several ticks, because the ballots of one tick affect the next.
    async fn assert_one_run_per_tick(self, hold: Duration, rng: &Rng) {
        let net = Net::new(self.count);
        let running = (1..=self.count).filter(|node| !self.is_down(*node));
        let nodes: Vec<_> = running.map(|me| self.election(me, &net, rng)).collect();
        for tick in 0..5 {
            let calls = nodes.iter().map(async |node| {
                sleep(rng.duration(Duration::ZERO..=3 * MS)).await;
                node.lead_once(hold, |_| sleep(MS)).await.unwrap()
            });
            let runs = join_all(calls).await.into_iter().flatten().count();
            assert_eq!(runs, 1, "tick {tick} of {self:?}");
            sleep(hold + 2 * TTL).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn peers_with_local_acceptors_run_each_tick_once() {
    for seed in seeds(0..rounds(30)) {
        let rng = Rng::seeded(seed);
        for count in 3..=5 {
            for last in [Behaviour::Works, Behaviour::Fails, Behaviour::Hangs] {
                for (lost_replies_percent, hold) in [(0, TTL), (5, 3 * TTL)] {
                    let peers = Peers {
                        count,
                        last,
                        lost_replies_percent,
                    };
                    peers.assert_one_run_per_tick(hold, &rng).await;
                }
            }
        }
    }
}
