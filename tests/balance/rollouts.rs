//! A name moves from its only address to another, and the old address then fails.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use http::{Request, Response};
use mainstay::balance::{Balance, BalanceConfig, Dns, Endpoint};
use test_support::{MS, Manner, SECOND};
use tokio::time::{Instant, sleep, sleep_until};
use tower::service_fn;

use crate::fixtures::{Act, Client, Fleet, Replica, WORKS, failed, paced, stack};

const OLD_PORT: u16 = 1;
const NEW_PORT: u16 = 2;

/// The milliseconds between two calls in busy and in quiet traffic.
const GAPS: [u32; 2] = [BUSY, 700];
const BUSY: u32 = 20;

/// Returns a client whose name has the address with this `port`, and the number of its lookups.
fn client(
    replica: impl Fn(u16) -> Replica + Send + 'static,
    port: impl Fn() -> u16 + Send + Sync + 'static,
) -> (Client, Arc<AtomicU32>) {
    let lookups = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&lookups);
    let endpoint = move |address: SocketAddr| Ok(Endpoint::new("", replica(address.port())));
    let dns = Dns::new("stock.test:80", endpoint).resolver(move |_| {
        counted.fetch_add(1, Relaxed);
        std::future::ready(Ok(vec![([127, 0, 0, 1], port()).into()]))
    });
    let pool = Balance::http("stock", dns, BalanceConfig::default()).unwrap();
    (stack(&pool, 3), lookups)
}

/// Returns a replica that fails in this manner from `fails_at` on.
fn dying(manner: Manner, fails_at: Instant) -> Replica {
    Replica::new(service_fn(move |_: Request<String>| async move {
        if Instant::now() >= fails_at {
            return Err(manner.fail(400 * MS).await);
        }
        sleep(10 * MS).await;
        Ok(Response::new(0))
    }))
}

/// Moves the name after `wait`. Returns the results of the calls in the 3 s from the old address's
/// first failure.
async fn rollout(manner: Manner, gap: u32, wait: Duration) -> Vec<Option<usize>> {
    let moves_at = Instant::now() + wait;
    let fails_at = moves_at + SECOND;
    let replica = move |port| match port {
        OLD_PORT => dying(manner, fails_at),
        _ => Fleet::new([WORKS]).service(0),
    };
    let port = move || {
        if Instant::now() < moves_at {
            OLD_PORT
        } else {
            NEW_PORT
        }
    };
    let (client, _) = client(replica, port);
    sleep_until(moves_at).await;
    assert_eq!(failed(&paced(&client, 1000 / gap, gap).await), 0);
    sleep_until(fails_at).await;
    paced(&client, 3000 / gap, gap).await
}

#[tokio::test(start_paused = true)]
async fn rollout_loses_no_call_in_each_manner_of_failure() {
    for manner in Manner::ALL {
        for gap in GAPS {
            // The exception: 51 calls start until the first timeout shows the failure, and the
            // retry budget does not cover them all.
            let may_be_lost = if (manner, gap) == (Manner::Hangs, BUSY) {
                51
            } else {
                0
            };
            // The next regular lookup is at least 8 s after the first.
            for wait in [100 * MS, 1300 * MS, 2900 * MS] {
                let lost = failed(&rollout(manner, gap, wait).await[may_be_lost..]);
                assert_eq!(lost, 0, "{manner:?}, a call every {gap} ms, after {wait:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn long_outage_causes_at_most_one_lookup_a_second() {
    for manner in Manner::ALL {
        for gap in GAPS {
            let began = Instant::now();
            let (client, lookups) = client(move |_| dying(manner, began), || OLD_PORT);
            paced(&client, 20_000 / gap, gap).await;
            let lookups = u64::from(lookups.load(Relaxed));
            let most = began.elapsed().as_secs() + 1;
            assert!(
                (4..=most).contains(&lookups),
                "{manner:?}, {gap}: {lookups}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn single_error_response_causes_no_early_lookup() {
    let fleet = Fleet::new([WORKS]);
    let replicas = fleet.clone();
    let (client, lookups) = client(move |_| replicas.service(0), || OLD_PORT);
    paced(&client, 20, 100).await;
    fleet.set([0], Act::Status(500));
    assert_eq!(failed(&paced(&client, 1, 100).await), 1);
    fleet.set([0], WORKS);
    paced(&client, 20, 100).await;
    assert_eq!(lookups.load(Relaxed), 1);
}
