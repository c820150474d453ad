//! Three processes on one Lease, while they and the API server are killed and paused.
//!
//! Each process logs its grants by the machine's boot clock. A term counts until its last grant
//! ends, also if its process was killed before.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use mainstay::Rng;
use mainstay::coordination::{
    AcquireError, BootClock, Clock, FencingToken, Grant, LeaseStore, Moment, RenewError, Safety,
    Timing,
};
use mainstay_kubernetes::KubernetesLease;
use mainstay_store_tests::{Candidates, campaign, rounds};

use crate::server::{Cluster, client_of_child};
use crate::store_with_ttl;

/// Nearly the longest ttl with the shortest `leaseDurationSeconds`.
const TTL: Duration = Duration::from_millis(1400);
/// The faults that one set of processes gets.
const FAULTS: usize = 15;

#[tokio::test(flavor = "multi_thread")]
async fn terms_do_not_overlap_through_kills_and_pauses() {
    let mut cluster = Cluster::start().await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let environment = vec![
        ("ADDRESS", cluster.api.address().to_string()),
        ("GRANTS", log.path().display().to_string()),
    ];
    let given = std::env::var("MAINSTAY_SEED");
    let mut seed = given.map_or_else(|_| Rng::thread().bits() >> 1, |seed| seed.parse().unwrap());
    println!("seed {seed}");
    let mut takeovers = Vec::new();
    while takeovers.len() < rounds(10) {
        let candidates = Candidates::start(3, "terms::candidate", environment.clone());
        let survived = candidates
            .survive(&mut cluster.api, TTL, FAULTS, seed)
            .await;
        takeovers.extend(survived.failovers);
        seed += 1;
    }

    let terms = read_terms(&fs::read_to_string(&log).unwrap());
    assert!(terms.len() >= takeovers.len());
    let mut free_since = 0;
    for (token, held) in &terms {
        // A process that was paused at once has logged its grant after the end.
        if !held.is_empty() {
            assert!(held.start >= free_since, "term {token} of {terms:?}");
            free_since = held.end;
        }
    }
    takeovers.sort();
    println!(
        "{} terms, {} after a kill or a pause of the leader; median takeover {:.2?}",
        terms.len(),
        takeovers.len(),
        takeovers[takeovers.len() / 2],
    );
}

/// Returns the time for which each token was held, in nanoseconds.
fn read_terms(log: &str) -> BTreeMap<u64, Range<u64>> {
    let mut terms = BTreeMap::new();
    for line in log.lines() {
        let (event, numbers) = line.split_once(' ').unwrap();
        let numbers: Vec<u64> = numbers.split(' ').map(|it| it.parse().unwrap()).collect();
        let [token, now, ends] = numbers[..] else {
            panic!("{line}");
        };
        if event == "acquired" {
            let earlier = terms.insert(token, now..ends);
            assert_eq!(earlier, None, "token {token} was granted twice");
        } else {
            terms.get_mut(&token).unwrap().end = ends;
        }
    }
    terms
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn candidate() {
    let path = std::env::var("GRANTS").unwrap();
    let store = Logged {
        store: store_with_ttl("job", client_of_child(), TTL),
        log: File::options().append(true).open(path).unwrap(),
        held: None,
    };
    campaign(store, async |_| true).await;
}

/// A store that logs each grant before the election gets it.
struct Logged {
    store: KubernetesLease,
    log: File,
    held: Option<Grant>,
}

impl Logged {
    fn log(&mut self, event: &str, grant: Grant) -> Grant {
        let now = BootClock.now().since(Moment::ORIGIN).as_nanos();
        let ends = grant.ends.since(Moment::ORIGIN).as_nanos();
        // One write, so that the lines of the processes do not mix.
        let line = format!("{event} {} {now} {ends}\n", grant.token);
        self.log.write_all(line.as_bytes()).unwrap();
        self.held = Some(grant);
        grant
    }
}

impl LeaseStore for Logged {
    const SAFETY: Safety = KubernetesLease::SAFETY;

    fn timing(&self) -> Timing {
        self.store.timing()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        self.store.clock()
    }

    async fn acquire(&mut self, floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        let grant = self.store.acquire(floor).await?;
        Ok(self.log("acquired", grant))
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        let grant = self.store.renew().await?;
        Ok(self.log("renewed", grant))
    }

    async fn release(&mut self) {
        if let Some(mut grant) = self.held {
            grant.ends = grant.ends.min(BootClock.now());
            self.log("released", grant);
        }
        self.store.release().await;
    }
}
