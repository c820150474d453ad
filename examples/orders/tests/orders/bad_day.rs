//! Deployments, crashes and outages under steady orders.
//!
//! `MAINSTAY_THOROUGH=1` runs the whole day, and `MAINSTAY_SEED` chooses another one. The seed sets
//! the orders, the delays and the faults. The operating system still schedules the processes.

use std::env;
use std::time::Duration;

use mainstay::Rng;
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use crate::audit::{Trail, assert_none, report, terms, trails};
use crate::cluster::{Cluster, Setup};
use crate::customers::Customers;
use crate::providers::{Effect, Mode, Name, Providers};
use crate::{noon, until};

struct Day {
    /// The deployments of the morning, which has no other fault.
    deployments: u32,
    /// The orders of the burst at noon.
    burst: usize,
    /// The faults of the afternoon. They happen in a random order.
    faults: Vec<Fault>,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Deployment,
    KillLeader,
    KillAnyReplica,
    DatabaseCrash,
}

impl Day {
    fn short() -> Self {
        Self {
            deployments: 1,
            burst: 40,
            faults: vec![Fault::DatabaseCrash, Fault::KillLeader],
        }
    }

    fn whole() -> Self {
        let mut faults = vec![Fault::DatabaseCrash];
        faults.extend([Fault::Deployment; 5]);
        faults.extend([Fault::KillLeader; 3]);
        faults.extend([Fault::KillAnyReplica; 2]);
        Self {
            deployments: 15,
            burst: 300,
            faults,
        }
    }
}

#[tokio::test]
async fn bad_day_loses_no_order_and_no_money() {
    let day = match env::var_os("MAINSTAY_THOROUGH") {
        Some(_) => Day::whole(),
        None => Day::short(),
    };
    let rng = seeded_rng();
    // The burst must not fit into the queue.
    let short_queue = format!("[orders.bulkhead]\nqueue = {}", day.burst / 3);
    let mut cluster = start(&rng, &short_queue).await;

    let trails = morning(&mut cluster, day.deployments, Signal::TERM, &rng).await;
    report("deployments", &trails);
    assert_none(&trails, "are wrong", Trail::is_wrong);
    assert_none(&trails, "have failed", Trail::has_failed);
    assert_none(&trails, "have repeated a step", Trail::has_repeated_a_step);
    let is_booked_unseen = |trail: &Trail| trail.is_booked() && trail.was_abandoned();
    assert!(trails.iter().any(is_booked_unseen));

    noon::customers_return_after_a_week(&cluster, &trails).await;
    noon::rush_hour(&cluster, day.burst).await;

    let trails = afternoon(&mut cluster, day.faults, &rng).await;
    report("faults", &trails);
    assert_none(&trails, "are wrong", Trail::is_wrong);
    assert!(trails.iter().any(Trail::was_refunded));

    check_leaders(&cluster).await;
}

/// The service has no handler for SIGUSR1. So that signal ends it as SIGTERM would without the
/// shutdown.
#[tokio::test]
async fn deployment_without_the_shutdown_repeats_steps() {
    let rng = seeded_rng();
    let mut cluster = start(&rng, "").await;
    // By chance, a deployment can stop each replica between two steps.
    for _ in 0..5 {
        let trails = morning(&mut cluster, 1, Signal::USR1, &rng).await;
        report("deployment without the shutdown", &trails);
        assert_none(&trails, "are wrong", Trail::is_wrong);
        if trails.iter().any(Trail::has_repeated_a_step) {
            return;
        }
    }
    panic!("the test of the bad day would pass without the shutdown");
}

fn seeded_rng() -> Rng {
    let seed = env::var("MAINSTAY_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("MAINSTAY_SEED={seed}");
    Rng::seeded(seed)
}

async fn start(rng: &Rng, settings: &str) -> Cluster {
    let setup = Setup {
        seed: rng.bits(),
        settings,
        ..Setup::default()
    };
    Cluster::start(setup).await
}

/// Returns the trails of the orders that arrive during deployments, without any other fault.
async fn morning(cluster: &mut Cluster, deployments: u32, signal: Signal, rng: &Rng) -> Vec<Trail> {
    let customers = Customers::arrive(cluster.shop(), 8, rng.bits());
    for _ in 0..deployments {
        deploy(cluster, signal, rng).await;
    }
    trails(cluster, customers.leave().await).await
}

/// Returns the trails of the orders that arrive while everything goes wrong.
async fn afternoon(cluster: &mut Cluster, mut faults: Vec<Fault>, rng: &Rng) -> Vec<Trail> {
    let customers = Customers::arrive(cluster.shop(), 40, rng.bits());
    shorten_the_payment_timeout(cluster).await;

    faults.sort_by_cached_key(|_| rng.bits());
    println!("{faults:?}");
    let outage = fail_and_hang(cluster.providers.clone(), Rng::seeded(rng.bits()));
    let other_faults = async {
        for fault in faults {
            pause(rng, 500, 2000).await;
            cause(cluster, fault, rng).await;
        }
    };
    tokio::join!(outage, other_faults);
    trails(cluster, customers.leave().await).await
}

async fn shorten_the_payment_timeout(cluster: &Cluster) {
    cluster.change_settings(
        "[payments]\ntimeout = \"10s\"",
        "[payments]\ntimeout = \"777ms\"\nretry.attempts = 2",
    );
    for replica in &cluster.replicas {
        until("the settings are reloaded", async || {
            replica.read("/state.json").await.contains("777ms")
        })
        .await;
    }
}

async fn cause(cluster: &mut Cluster, fault: Fault, rng: &Rng) {
    match fault {
        Fault::Deployment => deploy(cluster, Signal::TERM, rng).await,
        Fault::KillLeader => {
            let leader = find_leader(cluster).await;
            kill(cluster, leader).await;
        }
        Fault::KillAnyReplica => kill(cluster, usize::try_from(rng.bits() % 3).unwrap()).await,
        Fault::DatabaseCrash => {
            cluster.database.server.kill();
            pause(rng, 500, 2000).await;
            cluster.restart_database().await;
        }
    }
}

/// Replaces each replica in turn. `signal` ends the old process.
async fn deploy(cluster: &mut Cluster, signal: Signal, rng: &Rng) {
    for replica in &mut cluster.replicas {
        pause(rng, 300, 600).await;
        let status = replica.stop(signal).await;
        assert_eq!(status.success(), signal == Signal::TERM, "{status}");
        replica.respawn();
        replica.wait_until_ready().await;
    }
}

async fn kill(cluster: &mut Cluster, index: usize) {
    let replica = &mut cluster.replicas[index];
    replica.stop(Signal::KILL).await;
    replica.respawn();
    replica.wait_until_ready().await;
}

/// Waits until a replica leads, and returns its index.
async fn find_leader(cluster: &Cluster) -> usize {
    let mut index = 0;
    until("a replica leads", async || {
        index = (index + 1) % cluster.replicas.len();
        let metrics = cluster.replicas[index].read("/metrics").await;
        metrics
            .lines()
            .any(|line| line.starts_with("mainstay_election_leading") && line.ends_with("} 1"))
    })
    .await;
    index
}

/// The payment provider fails, and then hangs until a charge was refunded. An open circuit can hold
/// the refunds back, so the hang also ends when sagas have had twice their time to give up.
async fn fail_and_hang(providers: Providers, rng: Rng) {
    providers.set_mode(Name::Charges, Mode::Fails);
    pause(&rng, 1000, 2000).await;

    providers.set_mode(Name::Charges, Mode::Hangs);
    let refund = until("a charge was refunded", async || {
        providers
            .ledger()
            .entries
            .values()
            .any(|entry| entry.provider == Name::Charges && entry.effect == Effect::Undone)
    });
    timeout(Duration::from_secs(12), refund).await.ok();

    providers.set_mode(Name::Charges, Mode::Works);
}

async fn pause(rng: &Rng, shortest_ms: u64, longest_ms: u64) {
    let range = Duration::from_millis(shortest_ms)..=Duration::from_millis(longest_ms);
    sleep(rng.duration(range)).await;
}

/// Checks that the sales are up to date, and that no leader worked after the next one had begun.
async fn check_leaders(cluster: &Cluster) {
    until("a leader has summed up the sales", async || {
        sqlx::query_scalar(
            "SELECT (SELECT sum(cents) FROM sales) = (SELECT sum(cents) FROM orders)",
        )
        .fetch_one(&cluster.pool)
        .await
        .unwrap()
    })
    .await;

    let log = cluster.log();
    let takeovers = terms(&log, "takes over the sales");
    println!("{} terms", takeovers.len());
    assert!(takeovers.len() >= 3, "{takeovers:?}");
    assert!(
        takeovers.is_sorted_by(|earlier, later| earlier < later),
        "a term had two leaders: {takeovers:?}"
    );
    // These lines are the takeovers, and each run of the job.
    let work = terms(&log, "the sales");
    assert!(work.len() > takeovers.len(), "{work:?}");
    assert!(work.is_sorted(), "leaders overlapped: {work:?}");
}
