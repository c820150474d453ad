//! A dependency that fails completely, then partly, and then recovers, and calls to it through a
//! breaker.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::breaker::{BreakerHandle, State};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Kind, Rejection, Rng, StackError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use crate::sim;

pub const SECONDS: usize = 140;
/// The seconds at which the three phases after the healthy one begin.
pub const OUTAGE: f64 = 20.0;
pub const PARTIAL_FAILURE: f64 = 50.0;
pub const RECOVERY: f64 = 80.0;
/// The mean interval between calls: 200 a second.
const APART: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Failure {
    Errors,
    Hangs,
}

/// The kind of failure, and the share of requests that fail while the dependency fails partly.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub failure: Failure,
    pub partial_share: f64,
}

/// While it fails partly, fewer calls fail than the limit of 50 %.
pub const ERRORS: Fault = Fault {
    failure: Failure::Errors,
    partial_share: 0.4,
};
pub const HANGS: Fault = Fault {
    failure: Failure::Hangs,
    partial_share: 0.4,
};

pub type Calls = BoxCloneSyncService<(), (), BoxError>;

/// The error of other crates' breakers for a rejected call.
#[derive(Debug)]
pub struct Rejected;

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the circuit is open")
    }
}

impl std::error::Error for Rejected {}

fn is_rejection(error: &BoxError) -> bool {
    let kind = error.rejection().map(Rejection::kind);
    kind == Some(Kind::CircuitOpen) || error.is::<Rejected>()
}

/// The events of each second, and the times at which calls were sent and rejected.
#[derive(Clone)]
pub struct Record {
    pub sent: Vec<f64>,
    pub successes: Vec<f64>,
    arrived: Vec<f64>,
    sent_at: Vec<f64>,
    rejected_at: Vec<f64>,
    /// Reported by the breaker itself. Only this crate's breaker does so.
    pub openings: Vec<f64>,
    pub probes: f64,
}

impl Record {
    fn new() -> Self {
        let none = vec![0.0; SECONDS];
        Self {
            sent: none.clone(),
            successes: none.clone(),
            arrived: none,
            sent_at: vec![],
            rejected_at: vec![],
            openings: vec![],
            probes: 0.0,
        }
    }

    /// Returns the success rate in percent, for whole seconds.
    pub fn success_rate_in(&self, from: f64, to: f64) -> f64 {
        let total = |counts: &[f64]| -> f64 {
            let seconds = counts.iter().zip(0_u32..);
            let inside = seconds.filter(|(_, at)| (from..to).contains(&f64::from(*at)));
            inside.map(|(count, _)| count).sum()
        };
        100.0 * total(&self.successes) / total(&self.arrived)
    }

    pub fn sent_in(&self, from: f64, to: f64) -> f64 {
        within(&self.sent_at, from, to)
    }

    pub fn rejected_in(&self, from: f64, to: f64) -> f64 {
        within(&self.rejected_at, from, to)
    }

    pub fn opened_in(&self, from: f64, to: f64) -> f64 {
        within(&self.openings, from, to)
    }

    /// Returns the time of the first rejection after the failure began.
    pub fn opens(&self) -> Option<f64> {
        self.rejected_at.iter().copied().find(|at| *at >= OUTAGE)
    }

    pub fn last_rejection(&self) -> f64 {
        self.rejected_at.iter().copied().fold(0.0, f64::max)
    }

    /// Returns the number of rejections that follow at least one second without any. This is the
    /// number of openings, as seen from outside.
    pub fn reopenings_in(&self, from: f64, to: f64) -> f64 {
        let before = std::iter::once(f64::MIN).chain(self.rejected_at.iter().copied());
        let pairs = before.zip(self.rejected_at.iter().copied());
        let reopenings: Vec<_> = pairs
            .filter(|(before, at)| at - before > 1.0)
            .map(|(_, at)| at)
            .collect();
        within(&reopenings, from, to)
    }
}

fn within(times: &[f64], from: f64, to: f64) -> f64 {
    let inside = times.iter().filter(|at| (from..to).contains(*at));
    inside.count() as f64
}

#[derive(Clone)]
struct Dependency {
    begun: Instant,
    fault: Fault,
    rng: Rng,
    record: Arc<Mutex<Record>>,
    circuit: Option<BreakerHandle>,
}

impl Dependency {
    fn now(&self) -> f64 {
        self.begun.elapsed().as_secs_f64()
    }

    async fn answer(self) -> Result<(), BoxError> {
        let now = self.now();
        {
            let mut record = self.record.lock().expect("no panic");
            count(&mut record.sent, now);
            record.sent_at.push(now);
            let state = self.circuit.as_ref().map(BreakerHandle::state);
            if state == Some(State::HalfOpen) {
                record.probes += 1.0;
            }
        }
        let failing = match now {
            _ if (OUTAGE..PARTIAL_FAILURE).contains(&now) => 1.0,
            _ if (PARTIAL_FAILURE..RECOVERY).contains(&now) => self.fault.partial_share,
            _ => 0.005,
        };
        let took = sim::exponential(&self.rng, Duration::from_millis(10));
        let fails = sim::chance(&self.rng, failing);
        match self.fault.failure {
            Failure::Hangs if fails => std::future::pending().await,
            Failure::Hangs | Failure::Errors => sleep(took).await,
        }
        if fails { Err("failed".into()) } else { Ok(()) }
    }
}

fn count(seconds: &mut [f64], at: f64) {
    let mut whole = (0_u32..).zip(seconds);
    if let Some((_, count)) = whole.find(|(second, _)| f64::from(*second) + 1.0 > at) {
        *count += 1.0;
    }
}

/// Calls the dependency, with a timeout, through the layer that `add_breaker` adds.
pub async fn trace(
    fault: Fault,
    seed: u64,
    circuit: Option<BreakerHandle>,
    add_breaker: impl FnOnce(Calls) -> Calls,
) -> Record {
    let dependency = Dependency {
        begun: Instant::now(),
        fault,
        rng: sim::rng(seed, 2),
        record: Arc::new(Mutex::new(Record::new())),
        circuit,
    };
    let clock = dependency.clone();
    if let Some(circuit) = &dependency.circuit {
        let (mut watch, clock) = (circuit.watch(), clock.clone());
        tokio::spawn(async move {
            while let Some(state) = watch.changed().await {
                if state == State::Open {
                    let mut record = clock.record.lock().expect("no panic");
                    record.openings.push(clock.now());
                }
            }
        });
    }
    let limit = TimeoutConfig::default().limit(TIMEOUT);
    let inner = ServiceBuilder::new()
        .layer(TimeoutLayer::new("dependency", limit).expect("the limit is in range"))
        .service(service_fn(move |()| dependency.clone().answer()));
    let service = add_breaker(Calls::new(inner));
    let mut arrivals = sim::Arrivals::new(sim::rng(seed, 1), APART);
    let mut set = JoinSet::new();
    while clock.now() < SECONDS as f64 - 1.0 {
        arrivals.next().await;
        let (service, clock) = (service.clone(), clock.clone());
        set.spawn(async move {
            let at = clock.now();
            let result = service.oneshot(()).await;
            let mut record = clock.record.lock().expect("no panic");
            count(&mut record.arrived, at);
            match result {
                Ok(()) => count(&mut record.successes, at),
                Err(error) if is_rejection(&error) => record.rejected_at.push(at),
                Err(_) => {}
            }
        });
    }
    set.join_all().await;
    let record = clock.record.lock().expect("no panic");
    record.clone()
}
