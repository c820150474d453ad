//! Acceptors that are called through this crate's own layers.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, State};
use mainstay::coordination::{
    AcceptorId, AcceptorService, LeaseStore, NodeId, QuorumLease, TokioClock,
};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use test_support::MS;
use tokio::time::{Instant, sleep};
use tower::ServiceBuilder;

use super::fixtures::*;

/// The timeout of a call. It is below a tenth of the ttl, after which the request would be sent
/// again.
const LIMIT: Duration = Duration::from_millis(50);

macro_rules! lease_with_layers {
    ($node:expr, $links:expr, $config:expr) => {{
        let mut breakers = Vec::new();
        let links_with_layers: Vec<_> = $links
            .iter()
            .map(|link: &Link| {
                let name = format!("acceptor {}", link.acceptor.id().0);
                let retry = RetryConfig::default().attempts(2).base_delay(MS);
                let breaker =
                    BreakerLayer::new(&name, BreakerConfig::default().min_calls(5)).unwrap();
                breakers.push(breaker.handle());
                let service = ServiceBuilder::new()
                    .layer(RetryLayer::new(&name, retry).unwrap())
                    .layer(breaker)
                    .layer(TimeoutLayer::new(&name, TimeoutConfig::default().limit(LIMIT)).unwrap())
                    .service(link.clone());
                (link.acceptor.id(), service)
            })
            .collect();
        let lease = QuorumLease::new(RESOURCE, NodeId($node), links_with_layers, $config).unwrap();
        (lease, breakers)
    }};
}

fn is_closed(breaker: &BreakerHandle) -> bool {
    breaker.state() == State::Closed
}

#[tokio::test(start_paused = true)]
async fn breaker_of_hanging_acceptor_opens() {
    let net = Net::new(3);
    let links: Vec<_> = net.acceptors.iter().cloned().map(Link::new).collect();
    let (mut one, breakers) = lease_with_layers!(1, links, config().wait(LIMIT / 2));
    one.acquire(None).await.unwrap();
    for behaviour in [
        Behaviour::Hangs,
        Behaviour::LosesReplySilently,
        Behaviour::Fails,
    ] {
        links[0].set(behaviour);
        for _ in 0..3 {
            sleep(300 * MS).await;
            one.renew().await.unwrap();
        }
    }
    assert!(
        !is_closed(&breakers[0]),
        "the acceptor has failed often enough"
    );
    assert!(is_closed(&breakers[1]) && is_closed(&breakers[2]));
    // Two links lose responses for a while. The same attempt sends its request again.
    links[0].set(Behaviour::Works);
    links[1].set(Behaviour::LosesReplySilently);
    links[2].set(Behaviour::LosesReplySilently);
    let heal = async {
        sleep(200 * MS).await;
        links[1].set(Behaviour::Works);
        links[2].set(Behaviour::Works);
    };
    let (renewed, ()) = tokio::join!(one.renew(), heal);
    renewed.unwrap();
    one.release().await;
}

#[tokio::test(start_paused = true)]
async fn silence_and_long_waits_do_not_open_the_breaker() {
    let clock = TokioClock::new();
    let links = [1, 2, 3].map(|id| {
        Link::new(AcceptorService::new(
            RESOURCE,
            AcceptorId(id),
            timing(),
            store(),
            clock,
        ))
    });
    let (mut one, breakers_of_one) = lease_with_layers!(1, links, config());
    let start = Instant::now();
    while one.acquire(None).await.is_err() {}
    assert!(start.elapsed() >= timing().quarantine());
    let (mut two, breakers_of_two) = lease_with_layers!(2, links, config().wait(LIMIT / 2));
    for _ in 0..3 {
        assert!(two.acquire(None).await.is_err());
        let waited = tokio::time::timeout(300 * MS, two.freed()).await;
        assert!(waited.is_err());
        one.renew().await.unwrap();
    }
    assert!(
        breakers_of_one
            .iter()
            .chain(&breakers_of_two)
            .all(is_closed)
    );
    assert!(links[0].seen().len() > 30);
    one.release().await;
}
