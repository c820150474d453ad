//! Deployments, crashes and outages under steady orders.
//!
//! `MAINSTAY_THOROUGH=1` runs the whole day, and `MAINSTAY_SEED` chooses another one. The seed sets
//! the orders, the delays and the faults. The operating system still schedules the processes.

use std::time::Duration;

use mainstay::Rng;
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use crate::audit::{Trail, terms, trails};
use crate::cluster::Cluster;
use crate::customers::Customers;
use crate::providers::{Mode, Providers};
use crate::until;

#[derive(Clone, Copy, Debug)]
enum Event {
    Deployment,
    /// Of the leader, or of any replica.
    Kill {
        leader: bool,
    },
    DatabaseRestart,
}

fn seed() -> u64 {
    let seed = std::env::var("MAINSTAY_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("MAINSTAY_SEED={seed}");
    seed
}

/// Replaces each replica in turn. `signal` ends the old process.
async fn deploy(cluster: &mut Cluster, signal: Signal, rng: &Rng) {
    for replica in &mut cluster.replicas {
        sleep(rng.duration(Duration::from_millis(300)..=Duration::from_millis(600))).await;
        let status = replica.stop(signal).await;
        assert_eq!(status.success(), signal == Signal::TERM, "{status}");
        replica.restart().await;
    }
}

/// Returns the trails of the orders that arrive during deployments, without any other fault.
async fn morning(cluster: &mut Cluster, deployments: u32, signal: Signal, rng: &Rng) -> Vec<Trail> {
    let customers = Customers::arrive(cluster.nginx.address(), 8, rng.bits());
    for _ in 0..deployments {
        deploy(cluster, signal, rng).await;
    }
    trails(cluster, customers.leave().await).await
}

/// Returns the trails of the orders that arrive while everything goes wrong.
async fn afternoon(cluster: &mut Cluster, mut events: Vec<Event>, rng: &Rng) -> Vec<Trail> {
    let customers = Customers::arrive(cluster.nginx.address(), 40, rng.bits());
    let quick = "[payments]\ntimeout = \"777ms\"\nretry.attempts = 2";
    cluster.change_settings("[payments]\ntimeout = \"10s\"", quick);
    for replica in &cluster.replicas {
        let is_applied = async || replica.read("/state.json").await.contains("777ms");
        until("the settings are reloaded", is_applied).await;
    }
    events.sort_by_cached_key(|_| rng.bits());
    println!("{events:?}");
    let (providers, pauses) = (cluster.providers.clone(), Rng::seeded(rng.bits()));
    let events = async {
        for event in events {
            sleep(rng.duration(Duration::from_millis(500)..=Duration::from_secs(2))).await;
            happen(cluster, event, rng).await;
        }
    };
    tokio::join!(events, fail_and_hang(&providers, &pauses));
    trails(cluster, customers.leave().await).await
}

async fn happen(cluster: &mut Cluster, event: Event, rng: &Rng) {
    match event {
        Event::Deployment => deploy(cluster, Signal::TERM, rng).await,
        Event::Kill { leader } => {
            let mut victim = usize::try_from(rng.bits() % 3).unwrap();
            let is_found = async || {
                victim = (victim + 1) % 3;
                let metrics = cluster.replicas[victim].read("/metrics").await;
                let mut lines = metrics.lines().filter(|line| line.ends_with("} 1"));
                !leader || lines.any(|line| line.starts_with("mainstay_election_leading"))
            };
            until("a replica leads", is_found).await;
            cluster.replicas[victim].stop(Signal::KILL).await;
            cluster.replicas[victim].restart().await;
        }
        Event::DatabaseRestart => {
            cluster.database.server.kill();
            sleep(rng.duration(Duration::from_millis(500)..=Duration::from_secs(2))).await;
            cluster.database.server.restart().await;
            let is_up = async || cluster.pool.acquire().await.is_ok();
            until("the database is up", is_up).await;
        }
    }
}

/// The payment provider fails, and then hangs until a charge was refunded. An open circuit can hold
/// the refunds back, so the hang also ends when sagas have had twice their time to give up.
async fn fail_and_hang(providers: &Providers, rng: &Rng) {
    let set = |mode| providers.ledger().modes.insert("charges".into(), mode);
    set(Mode::Fails);
    sleep(rng.duration(Duration::from_secs(1)..=Duration::from_secs(2))).await;
    set(Mode::Hangs);
    let has_refunded = async || {
        let ledger = providers.ledger();
        let mut entries = ledger.entries.iter();
        entries.any(|((name, _), it)| name == "charges" && it.was_applied && it.is_closed)
    };
    let refund = until("a charge was refunded", has_refunded);
    timeout(Duration::from_secs(12), refund).await.ok();
    set(Mode::Works);
}

fn assert_none(trails: &[Trail], fault: &str, has_it: impl Fn(&Trail) -> bool) {
    let found: Vec<_> = trails.iter().filter(|trail| has_it(trail)).collect();
    let (count, first) = (found.len(), found.first());
    assert!(found.is_empty(), "{count} orders {fault}: {first:#?}");
}

fn report(part: &str, trails: &[Trail]) {
    let count = |has_it: fn(&Trail) -> bool| trails.iter().filter(|it| has_it(it)).count();
    println!(
        "{part}: {} orders, {} booked, {} refunded, {} left by their customers, \
         {} with a failure, {} with a repeated step",
        trails.len(),
        count(|it| it.booked == 1),
        count(Trail::was_refunded),
        count(|it| it.receipt.state.is_none()),
        count(Trail::has_failed),
        count(Trail::has_repeated_a_step),
    );
}

#[tokio::test]
async fn bad_day_loses_no_order_and_no_money() {
    let is_thorough = std::env::var_os("MAINSTAY_THOROUGH").is_some();
    let (quiet, troubled, kills) = if is_thorough { (15, 5, 5) } else { (1, 0, 1) };
    let rng = Rng::seeded(seed());
    let Some(mut cluster) = Cluster::start(rng.bits(), &[]).await else {
        return;
    };

    let trails = morning(&mut cluster, quiet, Signal::TERM, &rng).await;
    report("deployments", &trails);
    assert_none(&trails, "are wrong", |trail| !trail.is_right());
    assert_none(&trails, "have failed", Trail::has_failed);
    assert_none(&trails, "have repeated a step", Trail::has_repeated_a_step);
    let is_abandoned = |trail: &Trail| trail.booked == 1 && trail.receipt.state.is_none();
    assert!(trails.iter().any(is_abandoned));

    let mut events = vec![Event::DatabaseRestart];
    events.extend(vec![Event::Deployment; troubled]);
    events.extend((0..kills).map(|kill| Event::Kill {
        leader: kill % 2 == 0,
    }));
    let trails = afternoon(&mut cluster, events, &rng).await;
    report("faults", &trails);
    assert_none(&trails, "are wrong", |trail| !trail.is_right());
    assert!(trails.iter().any(Trail::was_refunded));

    let has_summed_up = async || {
        let same = "SELECT (SELECT sum(cents) FROM sales) = (SELECT sum(cents) FROM orders)";
        let same = sqlx::query_scalar(same).fetch_one(&cluster.pool).await;
        same.unwrap()
    };
    until("a leader has summed up the sales", has_summed_up).await;
    let terms = terms(&cluster.log());
    let elected: Vec<_> = terms.iter().filter(|it| it.1 == "elected").collect();
    println!("{} terms", elected.len());
    assert!(terms.is_sorted(), "leaders overlapped: {terms:?}");
    assert!(elected.is_sorted_by(|a, b| a < b), "{elected:?}");
    assert!(elected.len() >= 3, "{elected:?}");
}

/// The service has no handler for SIGUSR1. So that signal ends it as SIGTERM would without the
/// shutdown.
#[tokio::test]
async fn deployment_without_the_shutdown_repeats_steps() {
    let rng = Rng::seeded(seed());
    let Some(mut cluster) = Cluster::start(rng.bits(), &[]).await else {
        return;
    };
    // A deployment can be lucky, and hit each replica between two steps.
    for _ in 0..5 {
        let trails = morning(&mut cluster, 1, Signal::USR1, &rng).await;
        report("deployment without the shutdown", &trails);
        assert_none(&trails, "are wrong", |trail| !trail.is_right());
        if trails.iter().any(Trail::has_repeated_a_step) {
            return;
        }
    }
    panic!("the test of the bad day would pass without the shutdown");
}
