//! The engine, the uses of the store and the scenario of a seed.

use mainstay_store_tests::comeback::{Fault, Situation};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::etcd_cluster::Stopped;
use crate::redis_cluster::Rejected;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Deadpool,
    Sqlx,
    Redis,
    Etcd,
}

/// The uses that share a pool of PostgreSQL. A scenario has one of them, or all together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    Keys,
    Leases,
    Outbox,
    Sagas,
    Replicas,
}

#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) engine: Engine,
    pub(crate) uses: Vec<Use>,
    pub(crate) scenario: Situation,
}

impl Case {
    /// Engines and faults take turns, so that any 28 consecutive seeds have each pair.
    pub(crate) fn draw(seed: u64) -> Self {
        const ENGINES: [Engine; 4] = [Engine::Sqlx, Engine::Deadpool, Engine::Redis, Engine::Etcd];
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
            engine,
            uses: draw_uses(&mut rng),
            scenario: Situation::draw(fault, &mut rng),
        }
    }
}

/// A fault of one server of a cluster, where the client lists all servers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClusterCase {
    Etcd(Stopped),
    Redis(Rejected),
}

impl ClusterCase {
    pub(crate) const ALL: [Self; 4] = [
        Self::Etcd(Stopped::Follower),
        Self::Etcd(Stopped::Leader),
        Self::Redis(Rejected::Wait),
        Self::Redis(Rejected::NonLocalKey),
    ];

    /// The cases take turns, so that any four consecutive seeds have each.
    pub(crate) fn draw(seed: u64) -> (Self, Situation) {
        let case = Self::ALL[usize::try_from(seed).unwrap() % Self::ALL.len()];
        let fault = match case {
            Self::Etcd(_) => Fault::MemberDown,
            Self::Redis(_) => Fault::PlannedFailover,
        };
        let mut rng = StdRng::seed_from_u64(seed);
        (case, Situation::draw(fault, &mut rng))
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
