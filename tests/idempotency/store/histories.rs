//! Random histories of several nodes with one memory store, compared with the reference store.
//! `MAINSTAY_SEED=<n>` repeats a single history.

use std::collections::HashMap;
use std::fmt::Debug;
use std::time::Duration;

use mainstay::Rng;
use mainstay::idempotency::{
    Claim, Claimed, Fenced, Fingerprint, MemoryStore, MemoryStoreConfig, OnLeaseExpired, Store,
    StoreKey, Stored, Tombstone,
};
use test_support::{rounds, seeds};

use super::fixtures::{ACQUIRED, KEY, claim, memory, record};
use super::reference_store::ReferenceStore;

const KEYS: u64 = 4;
const STEPS: u64 = 60;

struct History {
    seed: u64,
    rng: Rng,
    store: MemoryStore,
    reference: ReferenceStore,
    /// Executions that may still act. A node that crashes drops some of them.
    running: Vec<Claim>,
    owners: u128,
    /// The claims that were granted for each attempt, since the key was last unknown.
    granted: HashMap<StoreKey, HashMap<u64, Claim>>,
    /// The last finished claim of each key.
    finished: HashMap<StoreKey, Claim>,
}

impl History {
    fn new(seed: u64, store: MemoryStore, reference: ReferenceStore) -> Self {
        Self {
            seed,
            rng: Rng::seeded(seed),
            store,
            reference,
            running: Vec::new(),
            owners: 0,
            granted: HashMap::new(),
            finished: HashMap::new(),
        }
    }

    fn draw(&self, below: u64) -> u64 {
        (self.rng.bits() >> 16) % below
    }

    fn seconds(&self, choices: &[u64]) -> Duration {
        let drawn = usize::try_from(self.draw(choices.len() as u64)).expect("small");
        match choices[drawn] {
            u64::MAX => Duration::MAX,
            seconds => Duration::from_secs(seconds),
        }
    }

    /// Checks that both stores return the same, and returns it.
    fn assert_equal<T: PartialEq + Debug>(&self, what: &str, actual: T, expected: T) -> T {
        let seed = self.seed;
        assert_eq!(
            actual, expected,
            "seed {seed}: {what}: the memory store (left) and the reference store differ"
        );
        actual
    }

    async fn run(&mut self) {
        for _ in 0..STEPS {
            self.step().await;
            self.counts();
        }
        self.check_all_keys_end().await;
    }

    async fn step(&mut self) {
        let at = usize::try_from(self.draw(self.running.len().max(1) as u64)).expect("small");
        let known = self.running.get(at).copied();
        match (self.draw(16), known) {
            (0..4, _) | (_, None) => self.start_request().await,
            // The response was lost, or arrives twice.
            (4 | 5, Some(claim)) => self.claim(&claim).await,
            (6 | 7, Some(claim)) => {
                let actual = self.store.renew(&claim).await;
                _ = self.assert_equal("renew", actual, self.reference.renew(&claim).await);
            }
            (8..11, Some(claim)) => self.finish(&claim).await,
            (11, Some(claim)) => self.release(&claim).await,
            (12, Some(_)) => drop(self.running.swap_remove(at)),
            (13, Some(claim)) if self.draw(4) == 0 => self.purge(&claim.key).await,
            _ => {
                let wait = self.seconds(&[0, 1, 1, 2, 5, 11]);
                tokio::time::advance(wait).await;
            }
        }
    }

    /// A new request arrives at a node.
    async fn start_request(&mut self) {
        self.owners += 1;
        let fingerprint = u8::from(self.draw(8) == 0);
        let claim = Claim {
            fingerprint: Fingerprint::from_bytes([fingerprint; 32]),
            lease: self.seconds(&[0, 1, 5, 5, 10, u64::MAX]),
            retention: self.seconds(&[0, 3, 20, 20, 60, u64::MAX]),
            on_lapse: match self.draw(2) {
                0 => OnLeaseExpired::TakeOver,
                _ => OnLeaseExpired::Indeterminate,
            },
            ..claim(self.draw(KEYS), self.owners)
        };
        self.running.push(claim);
        self.claim(&claim).await;
    }

    async fn claim(&mut self, claim: &Claim) {
        if !self.reference.knows(&claim.key) {
            self.granted.remove(&claim.key);
        }
        let actual = self.store.claim(claim).await;
        let response = self.assert_equal("claim", actual, self.reference.claim(claim).await);
        let seed = self.seed;
        match response.expect("the memory store never fails") {
            Claimed::Acquired { attempt } => {
                let granted = self.granted.entry(claim.key).or_default();
                let before = granted.insert(attempt, *claim);
                let is_same = before.is_none_or(|was| was.owner == claim.owner);
                assert!(
                    is_same,
                    "seed {seed}: attempt {attempt} was granted to two owners"
                );
                let highest = granted.keys().max();
                assert_eq!(
                    highest,
                    Some(&attempt),
                    "seed {seed}: the attempt number did not rise"
                );
            }
            Claimed::Done(_) => {
                let finished = self.finished.get(&claim.key);
                let is_same = finished.is_some_and(|was| was.fingerprint == claim.fingerprint);
                assert!(
                    is_same,
                    "seed {seed}: the result belongs to another request"
                );
            }
            _ => {}
        }
    }

    async fn finish(&mut self, claim: &Claim) {
        let result = match self.draw(4) {
            0 => Stored::Tombstone(Tombstone::Streaming),
            _ => record(usize::try_from(self.draw(700)).expect("small") + 1),
        };
        let actual = self.store.finish(claim, result.clone()).await;
        let response =
            self.assert_equal("finish", actual, self.reference.finish(claim, result).await);
        if response == Ok(Fenced::Applied) {
            self.finished.insert(claim.key, *claim);
        }
    }

    async fn release(&mut self, claim: &Claim) {
        let actual = self.store.release(claim).await;
        _ = self.assert_equal("release", actual, self.reference.release(claim).await);
    }

    async fn purge(&mut self, key: &StoreKey) {
        let actual = self.store.purge(key).await;
        _ = self.assert_equal("purge", actual, self.reference.purge(key).await);
    }

    fn counts(&self) {
        let seen = self.store.snapshot();
        let (pending, done, bytes) = self.reference.counts();
        let expected = (pending, done, bytes + (pending + done) * KEY);
        let actual = (seen.pending(), seen.done(), seen.bytes());
        self.assert_equal("pending, done, bytes", actual, expected);
    }

    /// Checks that every state ends, by time or by a purge.
    async fn check_all_keys_end(&mut self) {
        tokio::time::advance(Duration::from_secs(1000)).await;
        self.counts();
        for key in 0..KEYS {
            if self.reference.knows(&claim(key, 0).key) {
                self.purge(&claim(key, 0).key).await;
            }
        }
        for key in 0..KEYS {
            self.owners += 1;
            let next = claim(key, self.owners);
            let response = self.store.claim(&next).await;
            assert_eq!(response, Ok(ACQUIRED), "seed {}", self.seed);
            assert_eq!(self.store.release(&next).await, Ok(Fenced::Applied));
        }
        let seen = self.store.snapshot();
        assert_eq!((seen.records(), seen.bytes()), (0, 0), "seed {}", self.seed);
    }
}

#[tokio::test(start_paused = true)]
async fn random_histories_match_the_reference_store() {
    for seed in seeds(0..rounds(10_000)) {
        let store = memory(1000, 64 << 20);
        History::new(seed, store, ReferenceStore::default())
            .run()
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn histories_in_a_full_store_match_the_reference_store() {
    for seed in seeds(0..rounds(2_000)) {
        // Capacity for one to four keys, and for up to 1200 bytes of records.
        let keys = 1 + usize::try_from(seed % 4).expect("small");
        let bytes = keys * KEY + usize::try_from(seed / 4 % 5).expect("small") * 300;
        let most = if seed % 3 == 0 { 1000 } else { keys };
        let (store, reference) = (
            memory(most, bytes),
            ReferenceStore::with_limits(most, bytes),
        );
        History::new(seed, store, reference).run().await;
    }
}

#[tokio::test(start_paused = true)]
async fn histories_over_many_shards_match_the_reference_store() {
    let config = MemoryStoreConfig::default();
    for seed in seeds(0..500) {
        let store = MemoryStore::new(config.clone()).expect("in range");
        History::new(seed, store, ReferenceStore::default())
            .run()
            .await;
    }
}
