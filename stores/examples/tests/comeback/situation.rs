//! The situations that are drawn.

use std::fmt;
use std::time::Duration;

use mainstay_store_tests::Distance;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Deadpool0_14,
    Deadpool0_15,
    Sqlx0_8,
    Sqlx0_9,
    Redis,
    Etcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The server stops, and continues afterwards.
    Hang,
    /// All connections stay open and silent for ever. New ones work afterwards.
    BlackHole,
    SlowReplies,
    /// The server is killed, and starts again.
    Crash,
    /// The server stops for ever, and a standby takes its address.
    Failover,
    /// The server is killed, and an earlier copy of it takes its address.
    Restore,
    /// The user's own queries take all connections of the pool.
    FullPool,
}

/// The parts that share a pool of PostgreSQL. Each is drawn alone, and all are drawn together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    Keys,
    Leases,
    Outbox,
    Sagas,
    Replicas,
}

#[derive(Debug)]
pub(crate) struct Situation {
    pub(crate) seed: u64,
    pub(crate) engine: Engine,
    pub(crate) uses: Vec<Use>,
    pub(crate) fault: Fault,
    pub(crate) length: Duration,
    /// The further delay of slow replies.
    pub(crate) slowness: Duration,
    /// True if a crashed server refuses connections. Otherwise, a balancer accepts and closes them.
    pub(crate) refuses: bool,
    pub(crate) distance: Distance,
    pub(crate) has_password: bool,
    pub(crate) is_prepared: bool,
    pub(crate) pool_size: u32,
    /// The load, as a share of the calls that the healthy set-up serves.
    pub(crate) load: f64,
}

impl Situation {
    /// Engines and faults take turns, so that any 42 consecutive seeds have each pair.
    pub(crate) fn draw(seed: u64) -> Self {
        const ENGINES: [Engine; 6] = [
            Engine::Sqlx0_9,
            Engine::Deadpool0_15,
            Engine::Redis,
            Engine::Sqlx0_8,
            Engine::Etcd,
            Engine::Deadpool0_14,
        ];
        const FAULTS: [Fault; 7] = [
            Fault::Hang,
            Fault::BlackHole,
            Fault::Failover,
            Fault::FullPool,
            Fault::Restore,
            Fault::SlowReplies,
            Fault::Crash,
        ];
        let turn = usize::try_from(seed).unwrap();
        let engine = ENGINES[turn % ENGINES.len()];
        let fault = match (FAULTS[turn % FAULTS.len()], engine) {
            // These clients have no pool.
            (Fault::FullPool, Engine::Redis | Engine::Etcd) => Fault::BlackHole,
            (fault, _) => fault,
        };
        let mut rng = StdRng::seed_from_u64(seed);
        Self {
            seed,
            engine,
            uses: draw_uses(&mut rng),
            fault,
            length: Duration::from_millis(rng.random_range(3_000..=13_000)),
            slowness: Duration::from_millis(rng.random_range(100..=1_500)),
            refuses: rng.random(),
            distance: Distance {
                round_trip: Duration::from_millis(often_largest(&mut rng, 50)),
                login: Duration::from_millis(often_largest(&mut rng, 500)),
            },
            has_password: rng.random(),
            is_prepared: rng.random(),
            pool_size: rng.random_range(3..=16),
            load: rng.random_range(0.05_f64..1.0).min(0.7),
        }
    }
}

fn draw_uses(rng: &mut StdRng) -> Vec<Use> {
    let all = [
        Use::Keys,
        Use::Leases,
        Use::Outbox,
        Use::Sagas,
        Use::Replicas,
    ];
    match rng.random_range(0..10) {
        alone @ 0..5 => vec![all[alone]],
        5 => vec![Use::Keys],
        _ => all.to_vec(),
    }
}

/// Draws the largest value in a quarter of the cases, because the faults hide there.
fn often_largest(rng: &mut StdRng, largest: u64) -> u64 {
    rng.random_range(0..=largest * 4 / 3).min(largest)
}

impl fmt::Display for Situation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Distance { round_trip, login } = self.distance;
        write!(f, "seed {}: {:?}, ", self.seed, self.engine)?;
        write!(f, "{:?} for {:.1?}, ", self.fault, self.length)?;
        write!(f, "{round_trip:?} away, logins of {login:?}, ")?;
        write!(f, "password {}, ", self.has_password)?;
        write!(f, "pool {}, load {:.2}", self.pool_size, self.load)
    }
}
