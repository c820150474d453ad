//! Endpoints from a resolver that the test controls.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::balance::{Balance, BalanceConfig, Dns, Endpoint};
use test_support::{Events, MS, SECOND, runtime};
use tokio::time::{Instant, sleep};

use crate::fixtures::{
    Act, Fleet, Pool, Replica, WORKS, boxed, ejected, get, in_turn, paced, stack,
};

#[derive(Clone, Debug)]
enum Lookup {
    /// The numbers of endpoints. Each is the port of its address.
    Ports(Vec<u16>),
    Fails,
    Hangs,
    Panics,
}

struct Zone {
    lookup: Lookup,
    lookups: Vec<Instant>,
    connects: Vec<u16>,
}

type Shared = Arc<Mutex<Zone>>;

/// Returns a balancer that follows a zone. The closure fails for port 98, and panics for 99.
fn dns_balancer(fleet: &Fleet, lookup: Lookup) -> (Pool, Shared) {
    let zone = Arc::new(Mutex::new(Zone {
        lookup,
        lookups: Vec::new(),
        connects: Vec::new(),
    }));
    let (fleet, connects, lookups) = (fleet.clone(), Arc::clone(&zone), Arc::clone(&zone));
    let dns: Dns<Replica> = Dns::new("stock.test:80", move |address| {
        connects.lock().unwrap().connects.push(address.port());
        match address.port() {
            98 => Err("no client".into()),
            99 => panic!("broken closure"),
            port => Ok(fleet.endpoint(port.into())),
        }
    });
    let dns = dns.resolver(move |name| {
        assert_eq!(name, "stock.test:80");
        let mut zone = lookups.lock().unwrap();
        zone.lookups.push(Instant::now());
        resolve(zone.lookup.clone())
    });
    (
        Balance::http("stock", dns, BalanceConfig::default()).unwrap(),
        zone,
    )
}

async fn resolve(lookup: Lookup) -> io::Result<Vec<SocketAddr>> {
    match lookup {
        Lookup::Ports(ports) => Ok(ports
            .into_iter()
            .map(|it| ([127, 0, 0, 1], it).into())
            .collect()),
        Lookup::Fails => Err(io::Error::other("no such host")),
        Lookup::Hangs => std::future::pending().await,
        Lookup::Panics => panic!("broken resolver"),
    }
}

fn names(pool: &Pool) -> Vec<String> {
    let all = pool.handle().snapshot();
    all.iter().map(|it| it.name().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn new_address_is_found_while_all_is_well() {
    let fleet = Fleet::new([WORKS; 3]);
    let (pool, zone) = dns_balancer(&fleet, Lookup::Ports(vec![1, 0, 1]));
    assert!(get(&boxed(pool.clone()), 0).await.is_some());
    zone.lock().unwrap().lookup = Lookup::Ports(vec![2, 1]);
    sleep(10 * SECOND).await;
    assert_eq!(names(&pool), ["127.0.0.1:1", "127.0.0.1:2"]);
    sleep(100 * SECOND).await;
    let zone = zone.lock().unwrap();
    assert_eq!(zone.connects, [1, 0, 2]);
    let gaps: Vec<_> = zone.lookups.windows(2).map(|it| it[1] - it[0]).collect();
    assert!(
        gaps.iter()
            .all(|gap| (8 * SECOND..=10_001 * MS).contains(gap)),
        "{gaps:?}"
    );
    assert!(gaps.iter().any(|gap| *gap != gaps[0]));
}

#[tokio::test(start_paused = true)]
async fn failures_cause_a_lookup_at_most_once_a_second() {
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let (pool, zone) = dns_balancer(&fleet, Lookup::Ports(vec![0]));
    let client = boxed(pool);
    paced(&client, 350, 10).await;
    assert_eq!(zone.lock().unwrap().lookups.len(), 4);
    zone.lock().unwrap().lookup = Lookup::Ports(vec![1]);
    assert_eq!(paced(&client, 100, 10).await[99], Some(1));
}

#[tokio::test(start_paused = true)]
async fn known_address_stays_ejected_after_a_lookup() {
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let (pool, _zone) = dns_balancer(&fleet, Lookup::Ports(vec![0, 1]));
    paced(&boxed(pool.clone()), 200, 1).await;
    sleep(60 * SECOND).await;
    assert_eq!(ejected(&pool.handle()), [0]);
}

#[tokio::test(start_paused = true)]
async fn failed_lookup_keeps_the_list_and_warns_once() {
    let (empty, wrong) = (Lookup::Ports(vec![]), Lookup::Ports(vec![98]));
    for lookup in [empty, wrong, Lookup::Fails, Lookup::Hangs] {
        let (fleet, events) = (Fleet::new([WORKS; 2]), Events::capture());
        let (pool, zone) = dns_balancer(&fleet, Lookup::Ports(vec![0]));
        sleep(MS).await;
        zone.lock().unwrap().lookup = lookup.clone();
        sleep(120 * SECOND).await;
        assert_eq!(get(&boxed(pool.clone()), 0).await, Some(0));
        zone.lock().unwrap().lookup = Lookup::Ports(vec![1]);
        sleep(32 * SECOND).await;
        assert_eq!(get(&boxed(pool), 0).await, Some(1));
        let lines = events.fields();
        assert_eq!(lines.len(), 2, "{lookup:?}: {lines:?}");
        assert!(lines[0].contains("lookup failed") && lines[0].contains("stock.test:80"));
    }
}

#[tokio::test(start_paused = true)]
async fn panics_of_the_closures_do_not_end_the_lookups() {
    let fleet = Fleet::new([WORKS; 2]);
    let (pool, zone) = dns_balancer(&fleet, Lookup::Panics);
    for (ports, expected) in [(vec![99, 0], "127.0.0.1:0"), (vec![1], "127.0.0.1:1")] {
        sleep(MS).await;
        zone.lock().unwrap().lookup = Lookup::Ports(ports);
        sleep(SECOND).await;
        assert_eq!(names(&pool), [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn call_before_the_first_list_waits_until_its_timeout() {
    let fleet = Fleet::new([WORKS]);
    let (pool, zone) = dns_balancer(&fleet, Lookup::Fails);
    let (client, start) = (stack(&pool, 1), Instant::now());
    assert_eq!((get(&client, 0).await, start.elapsed()), (None, SECOND));
    sleep(500 * MS).await;
    zone.lock().unwrap().lookup = Lookup::Ports(vec![0]);
    assert_eq!(paced(&client, 3, 1).await, [Some(0); 3]);
}

#[tokio::test(start_paused = true)]
async fn lookups_end_with_the_last_clone() {
    let (pool, zone) = dns_balancer(&Fleet::new([WORKS]), Lookup::Ports(vec![0]));
    let (_handle, clone) = (pool.handle(), pool.clone());
    drop(pool);
    sleep(11 * SECOND).await;
    assert_eq!(zone.lock().unwrap().lookups.len(), 2);
    drop(clone);
    sleep(MS).await;
    assert_eq!(Arc::strong_count(&zone), 1);
}

#[test]
fn balancer_from_outside_a_runtime_starts_in_its_first_call() {
    let (pool, _zone) = dns_balancer(&Fleet::new([WORKS]), Lookup::Ports(vec![0]));
    let results = runtime().block_on(in_turn(&boxed(pool), 1));
    assert_eq!(results, [Some(0)]);
}

#[test]
fn lookups_start_again_after_their_runtime_has_ended() {
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let (pool, zone) = dns_balancer(&fleet, Lookup::Ports(vec![0]));
    let client = stack(&pool, 1);
    assert_eq!(runtime().block_on(in_turn(&client, 1)), [None]);
    zone.lock().unwrap().lookup = Lookup::Ports(vec![1]);
    assert_eq!(runtime().block_on(paced(&client, 2, 10)), [None, Some(1)]);
}

#[test]
fn invalid_name_or_interval_is_an_error() {
    let field = |name: &str, interval| {
        let dns = Dns::new(name, |_| Ok(Endpoint::new("a", ()))).interval(interval);
        let built = Balance::new("stock", dns, BalanceConfig::default());
        built.err().map(|error| error.field())
    };
    for name in [
        "",
        "stock",
        ":80",
        "stock:0",
        "stock:65536",
        "http://stock:80",
    ] {
        assert_eq!(field(name, SECOND), Some("dns"), "{name}");
    }
    assert_eq!(field("stock.test:80", SECOND), None);
    assert_eq!(field("stock.test:80", 999 * MS), Some("interval"));
    assert_eq!(field("stock.test:80", Duration::MAX), Some("interval"));
}
