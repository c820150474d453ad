//! All nodes compete for the lock while their links are cut and restored.

use std::future::pending;
use std::time::Duration;

use mainstay::coordination::{LocalNode, NodeId, Term};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use test_support::{MS, SECOND, rounds, seeds};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::TTL;

/// The time without a change after which a majority must have a leader.
const SETTLED: Duration = TTL.saturating_mul(3);

/// The nodes, each with an endless job, and all their terms in the order in which they began.
struct Contest {
    nodes: Vec<LocalNode>,
    terms: watch::Receiver<Vec<(NodeId, Term)>>,
    jobs: JoinSet<()>,
}

impl Contest {
    fn start<const N: usize>() -> Self {
        let nodes = LocalNode::quorum::<N>("lock").unwrap().to_vec();
        let (record, terms) = watch::channel(Vec::new());
        let mut jobs = JoinSet::new();
        for node in nodes.clone() {
            let record = record.clone();
            jobs.spawn(async move {
                let job = |term: Term| {
                    record.send_modify(|terms| begin(terms, node.id(), term));
                    pending::<()>()
                };
                node.election().lead(job).await.unwrap();
            });
        }
        Self { nodes, terms, jobs }
    }

    /// Returns the node with a valid term. Fails if there are two, or if a job has panicked.
    fn leader(&mut self) -> Option<NodeId> {
        assert!(self.jobs.try_join_next().is_none(), "a job has ended");
        let terms = self.terms.borrow();
        let mut valid = terms.iter().filter(|(_, term)| term.is_valid());
        let leader = valid.next().map(|(node, _)| *node);
        assert!(valid.next().is_none(), "two terms are valid: {terms:?}");
        leader
    }
}

fn begin(terms: &mut Vec<(NodeId, Term)>, node: NodeId, term: Term) {
    // In real time, a job can start so late that its term is already over.
    if !term.is_valid() {
        return;
    }
    for (_, earlier) in terms.iter() {
        assert!(!earlier.is_valid(), "{earlier:?} overlaps {term:?}");
        assert!(earlier.token() < term.token(), "{term:?} after {earlier:?}");
    }
    terms.push((node, term));
}

/// The seed chooses the cuts. The nodes' backoff is random, so a failure can need several runs.
async fn run_history(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut contest = match seed % 3 {
        0 => Contest::start::<3>(),
        1 => Contest::start::<5>(),
        _ => Contest::start::<7>(),
    };
    let nodes = contest.nodes.clone();
    let mut connected: Vec<_> = nodes.iter().map(LocalNode::id).collect();
    for _ in 0..30 {
        // Cuts of the leader are the most interesting ones.
        let leader = contest.leader().filter(|_| rng.random_bool(0.4));
        let leader = nodes.iter().find(|node| Some(node.id()) == leader);
        let node = leader.unwrap_or(&nodes[rng.random_range(0..nodes.len())]);
        let is_cut = leader.is_some() || rng.random_bool(0.25);
        connected.retain(|id| *id != node.id());
        if is_cut {
            node.disconnect();
        } else {
            node.reconnect();
            connected.push(node.id());
        }

        let has_majority = connected.len() > nodes.len() / 2;
        let longest = [10, 500, 3_000, 12_000][rng.random_range(0..4)];
        let (changed, pause) = (Instant::now(), rng.random_range(0..longest) * MS);
        while changed.elapsed() < pause {
            sleep(pause.min(100 * MS)).await;
            let leader = contest.leader();
            if changed.elapsed() >= SETTLED {
                assert_eq!(leader.is_some(), has_majority, "with {connected:?}");
                assert!(leader.is_none_or(|leader| connected.contains(&leader)));
            }
        }
    }
    assert!(!contest.terms.borrow().is_empty());
}

#[tokio::test(start_paused = true)]
async fn cuts_never_give_two_leaders_and_a_majority_has_one() {
    for seed in seeds(0..rounds(600)) {
        run_history(seed).await;
    }
}

/// It waits only for events, so a busy machine can delay it but not fail it.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn other_node_takes_over_in_real_time_on_threads() {
    let mut contest = Contest::start::<3>();
    let mut terms = contest.terms.clone();
    let mut cut: Option<LocalNode> = None;
    for _ in 0..3 {
        let is_other =
            |(node, _): &(NodeId, Term)| cut.as_ref().is_none_or(|cut| cut.id() != *node);
        let has_next = |terms: &Vec<_>| terms.last().is_some_and(is_other);
        let next = timeout(120 * SECOND, terms.wait_for(has_next)).await;
        let (leader, _) = *next.unwrap().unwrap().last().unwrap();
        contest.leader();

        let leader = contest.nodes.iter().find(|node| node.id() == leader);
        let leader = leader.unwrap().clone();
        leader.disconnect();
        if let Some(former) = cut.replace(leader) {
            former.reconnect();
        }
    }
}
