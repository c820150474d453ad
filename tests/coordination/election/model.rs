//! Random simulations of three nodes with different clocks, over an unreliable lease server.
//!
//! `MAINSTAY_SEED=<n>` runs one simulation only.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::Rng;
use mainstay::coordination::{
    ElectionConfig, FencingToken, LeaderElection, Term, TokioClock, Unsealed,
};
use test_support::{MS, SECOND, rounds, runtime, seeds};
use tokio::time::{Instant, sleep, timeout};

use super::fixtures::{Behavior, LeaseServer};
use crate::fixtures::SkewedClock;

const RUNS: u64 = 100;
const NODES: u32 = 3;

fn below(rng: &Rng, count: u64) -> u64 {
    rng.bits() % count
}

fn span(rng: &Rng, millis: u64) -> Duration {
    rng.duration(Duration::ZERO..=Duration::from_millis(millis))
}

/// The terms of all nodes.
#[derive(Clone, Debug, Default)]
struct History(Arc<Mutex<Vec<Term>>>);

impl History {
    fn begins(&self, term: &Term) {
        let mut terms = self.0.lock().unwrap();
        let last = terms.last().map(Term::token);
        assert!(last < Some(term.token()), "{last:?} and {}", term.token());
        terms.push(term.clone());
    }

    fn check(&self) {
        let terms = self.0.lock().unwrap();
        let valid: Vec<_> = terms.iter().filter(|term| term.is_valid()).collect();
        assert!(valid.len() <= 1, "{valid:?}");
    }
}

fn random_behavior(rng: &Rng, renewal: bool) -> Behavior {
    match below(rng, 10) {
        0 => Behavior::Hang,
        1 | 2 => Behavior::Late(span(rng, 2500)),
        3 if renewal => Behavior::Unknown,
        4 if renewal && below(rng, 4) == 0 => Behavior::Lost,
        3 | 4 if !renewal => Behavior::Unavailable(span(rng, 300)),
        _ => Behavior::Serve,
    }
}

async fn node(number: u32, server: LeaseServer, history: History, rng: Rng, until: Instant) {
    #[expect(clippy::cast_precision_loss, reason = "some number will do")]
    let rate = 0.99 + 0.02 * (below(&rng, 1000) as f64 / 1000.0);
    // Up to 1 % too fast or too slow. It also jumps, as after a suspension that the timers do not
    // notice.
    let clock = SkewedClock::new(rate);
    let jumps = clock.clone();
    let seals = rng.clone();
    let seal = move |token: FencingToken| {
        let (wait, how) = (span(&seals, 300), below(&seals, 12));
        async move {
            sleep(wait).await;
            match how {
                0 => std::future::pending().await,
                1 => Err(Unsealed::Failed("down".into())),
                2 => Err(Unsealed::Stale {
                    high: token.next().unwrap(),
                }),
                _ => Ok(()),
            }
        }
    };
    let config = ElectionConfig::default().sealing(seal).rng(rng.clone());
    let election = LeaderElection::new("day", server.store(number, clock), config).unwrap();
    while Instant::now() < until {
        let patience = span(&rng, 8000);
        let Ok(won) = timeout(patience, election.campaign()).await else {
            continue;
        };
        let guard = won.unwrap();
        if guard.is_valid() {
            history.begins(guard.term());
        }
        history.check();
        let works = span(&rng, 5000);
        let work = async {
            let end = Instant::now() + works;
            while Instant::now() < end {
                history.check();
                sleep(20 * MS).await;
            }
        };
        let _ = guard.run(work).await;
        history.check();
        if below(&rng, 8) == 0 {
            jumps.jump(span(&rng, 3000));
            history.check();
        }
        match below(&rng, 4) {
            0 => drop(guard),
            1 => drop(guard.resign(span(&rng, 1000))),
            2 => {
                let next = guard.token().next().unwrap();
                guard.superseded_by(next);
            }
            _ => _ = guard.resign(span(&rng, 1000)).await,
        }
        history.check();
    }
}

/// Returns the number of terms that began.
fn run(seed: u64) -> usize {
    runtime().block_on(async {
        let (server, history, rng) = (LeaseServer::new(), History::default(), Rng::seeded(seed));
        let until = Instant::now() + 60 * SECOND;
        let nodes: Vec<_> = (1..=NODES)
            .map(|number| {
                let rng = Rng::seeded(rng.bits());
                tokio::spawn(node(number, server.clone(), history.clone(), rng, until))
            })
            .collect();
        while Instant::now() < until {
            {
                let mut state = server.state();
                state.acquires.otherwise(random_behavior(&rng, false));
                state.renewals.otherwise(random_behavior(&rng, true));
                let release = below(&rng, 10) == 0;
                let release = if release {
                    Behavior::Hang
                } else {
                    Behavior::Serve
                };
                state.releases.otherwise(release);
            }
            sleep(span(&rng, 400)).await;
            history.check();
        }
        for node in nodes {
            node.await.unwrap();
        }
        // Once the server works again, a node is elected, and elections that were dropped have
        // ended.
        {
            let mut state = server.state();
            state.acquires.otherwise(Behavior::Serve);
            state.releases.otherwise(Behavior::Serve);
        }
        sleep(10 * SECOND).await;
        assert_eq!(server.state().stores, 0, "an election did not end");
        let store = server.store(9, TokioClock::new());
        let election = LeaderElection::new("day", store, ElectionConfig::default()).unwrap();
        let won = timeout(5 * SECOND, election.campaign()).await;
        history.begins(won.expect("a node is elected").unwrap().term());
        history.0.lock().unwrap().len()
    })
}

#[test]
fn terms_never_overlap_and_tokens_increase() {
    let mut seeds = seeds(0..rounds(RUNS));
    let terms: usize = seeds.by_ref().map(run).sum();
    println!("{terms} terms");
    let least = usize::try_from(rounds(RUNS)).unwrap() * 5;
    assert!(!seeds.is_complete() || terms > least, "{terms}");
}
