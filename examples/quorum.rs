//! Two candidates compete for a lease, which a majority of three acceptors grants. It needs the
//! feature `coordination`, and its paused clock needs tokio's feature `test-util`.
//! `cargo run --example quorum` prints:
//!
//! ```text
//! candidate 1 wins, with the fencing token 1
//! 3 of 3 acceptors respond: candidate 1 leads
//! 2 of 3 acceptors respond: candidate 1 leads
//! candidate 1 cannot renew its lease, and stops its work
//! 1 of 3 acceptors responds: no candidate leads
//! a second acceptor responds again
//! candidate 2 wins, with the fencing token 2
//! ```
//!
//! `leader_peers` runs the acceptors in separate processes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mainstay::ConfigError;
use mainstay::coordination::{
    AcceptorId, AcceptorService, ElectionConfig, EphemeralTokenStore, LeaderElection, NodeId,
    QuorumConfig, QuorumLease, Timing, TimingConfig, TokioClock,
};
use tokio::time::{sleep, timeout};
use tower::{BoxError, ServiceExt, service_fn};

/// Several times the default ttl of a lease, which is 2 seconds.
const PAUSE: Duration = Duration::from_secs(10);

/// Stands in for the network to each acceptor.
static IS_REACHABLE: [AtomicBool; 3] = [const { AtomicBool::new(true) }; 3];

/// Returns the elections of two candidates that use the same three acceptors.
fn candidates() -> Result<[LeaderElection; 2], ConfigError> {
    let timing = Timing::new(TimingConfig::default())?;
    // This clock follows the paused one. In your own program, use `BootClock`, the default.
    let clock = TokioClock::new();
    let mut acceptors = Vec::new();
    for (id, is_reachable) in (1..).map(AcceptorId).zip(&IS_REACHABLE) {
        // `embedded` and tokens in memory are safe only if all candidates are in this process.
        let tokens = EphemeralTokenStore::new("report");
        let acceptor = AcceptorService::embedded("report", id, timing, tokens, clock);
        let link = service_fn(move |request| {
            let acceptor = acceptor.clone();
            async move {
                if !is_reachable.load(Ordering::Relaxed) {
                    return Err(BoxError::from("the acceptor is unreachable"));
                }
                Ok(acceptor.oneshot(request).await?)
            }
        });
        acceptors.push((id, link));
    }
    let candidate = |node| {
        let config = QuorumConfig::new(timing).clock(clock);
        let lease = QuorumLease::new("report", NodeId(node), acceptors.clone(), config)?;
        LeaderElection::new("report", lease, ElectionConfig::default())
    };
    Ok([candidate(1)?, candidate(2)?])
}

// The paused clock skips the waits. In your own program, write `#[tokio::main]`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), BoxError> {
    let [first, second] = candidates()?;
    let print_leaders = async |situation: &str| {
        // The second candidate tries to take the lease, while the first one renews it.
        let second_leads = timeout(PAUSE, second.campaign()).await.is_ok();
        let leader = match (first.is_leader(), second_leads) {
            (true, false) => "candidate 1 leads",
            (false, true) => "candidate 2 leads",
            (false, false) => "no candidate leads",
            (true, true) => unreachable!("a lease has only one holder"),
        };
        println!("{situation}: {leader}");
    };

    let term = first.campaign().await?;
    println!("candidate 1 wins, with the fencing token {}", term.token());
    print_leaders("3 of 3 acceptors respond").await;

    IS_REACHABLE[0].store(false, Ordering::Relaxed);
    print_leaders("2 of 3 acceptors respond").await;

    IS_REACHABLE[1].store(false, Ordering::Relaxed);
    // `run` cancels the leader's work before its lease can expire.
    if term.run(sleep(PAUSE)).await.is_err() {
        println!("candidate 1 cannot renew its lease, and stops its work");
    }
    print_leaders("1 of 3 acceptors responds").await;

    IS_REACHABLE[0].store(true, Ordering::Relaxed);
    println!("a second acceptor responds again");
    let next = second.campaign().await?;
    println!("candidate 2 wins, with the fencing token {}", next.token());
    assert!(next.token() > term.token());
    Ok(())
}
