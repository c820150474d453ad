//! The random scenarios of the recovery tests.

use std::fmt;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::Distance;

/// A fault that begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The server stops, and continues afterwards.
    Hang,
    /// All connections stay open and silent for ever. New ones work afterwards.
    BlackHole,
    /// Each reply is late.
    SlowReplies,
    /// The server is killed, and starts again.
    Crash,
    /// The server stops for ever, and a standby takes its address.
    Failover,
    /// The server is killed, and an earlier copy of it takes its address.
    Restore,
    /// The user's own queries take all connections of the pool.
    FullPool,
    /// One member of a cluster is killed for ever, and its address refuses connections.
    MemberDown,
    /// A primary and its replica swap their roles, and keep their connections.
    PlannedFailover,
}

/// A scenario: a fault and its circumstances. An engine ignores fields that do not apply to it.
#[derive(Debug)]
pub struct Situation {
    /// The kind of the fault.
    pub fault: Fault,
    /// The length of the fault.
    pub length: Duration,
    /// The further delay of slow replies.
    pub slowness: Duration,
    /// True if a crashed server refuses connections. Otherwise, a balancer accepts and closes them.
    pub refuses: bool,
    /// The network latency to the healthy server.
    pub distance: Distance,
    /// True if the server asks for a password.
    pub has_password: bool,
    /// True if statements are prepared.
    pub is_prepared: bool,
    /// The most connections of the client's pool.
    pub pool_size: u32,
    /// The load, as a share of the calls that the healthy set-up serves.
    pub load: f64,
}

impl Situation {
    /// Generates random circumstances for `fault`.
    pub fn draw(fault: Fault, rng: &mut StdRng) -> Self {
        Self {
            fault,
            length: Duration::from_millis(rng.random_range(3_000..=13_000)),
            slowness: Duration::from_millis(rng.random_range(100..=1_500)),
            refuses: rng.random(),
            distance: Distance {
                round_trip: Duration::from_millis(often_largest(rng, 50)),
                login: Duration::from_millis(often_largest(rng, 500)),
            },
            has_password: rng.random(),
            is_prepared: rng.random(),
            pool_size: rng.random_range(3..=16),
            load: rng.random_range(0.05_f64..1.0).min(0.7),
        }
    }
}

/// Returns a random value. It is `largest` in a quarter of the cases, because bugs hide there.
fn often_largest(rng: &mut StdRng, largest: u64) -> u64 {
    rng.random_range(0..=largest * 4 / 3).min(largest)
}

impl fmt::Display for Situation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Distance { round_trip, login } = self.distance;
        write!(f, "{:?} for {:.1?}, ", self.fault, self.length)?;
        write!(f, "{round_trip:?} away, logins of {login:?}, ")?;
        write!(f, "password {}, ", self.has_password)?;
        write!(f, "pool {}, load {:.2}", self.pool_size, self.load)
    }
}
