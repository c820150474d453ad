//! Steady load on each use of a store, and the record of its calls.

use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{CampaignError, LeaderElection, Term};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};

/// The time after which a caller gives up.
const DEADLINE: Duration = Duration::from_secs(5);

type Reply = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
type Call = dyn Fn(u64) -> Reply + Send + Sync;

/// One use of a store, such as idempotency keys or sagas. Each call gets a number of its own.
#[derive(Clone)]
pub struct Part {
    pub(crate) name: &'static str,
    call: Arc<Call>,
    /// The time between calls, if this `Part` has a fixed rate. The others share the load.
    watched_every: Option<Duration>,
}

impl Part {
    /// Creates a `Part` that shares the load.
    pub fn new<F>(name: &'static str, call: impl Fn(u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        Self {
            name,
            call: Arc::new(move |number| Box::pin(call(number))),
            watched_every: None,
        }
    }

    /// Starts two candidates. One of them must lead, also after the other has shut down.
    pub fn leases(elections: [LeaderElection; 2]) -> Self {
        for election in elections.clone() {
            tokio::spawn(async move {
                let job = |_| pending::<()>();
                while !matches!(election.lead(job).await, Err(CampaignError::Stopped)) {}
            });
        }
        let leads =
            |election: &LeaderElection| election.leadership().term().is_some_and(Term::is_valid);
        let part = Self::new("leases", move |_| {
            let has_leader = elections.iter().any(leads);
            async move { has_leader.then_some(()).ok_or("no node leads".into()) }
        });
        part.watched_every(Duration::from_millis(50))
    }

    /// Sets the name. Each `Part` of a set-up needs a name of its own.
    #[must_use]
    pub const fn named(mut self, name: &'static str) -> Self {
        self.name = name;
        self
    }

    /// Makes a call at this interval, whatever the load is.
    #[must_use]
    pub const fn watched_every(mut self, pause: Duration) -> Self {
        self.watched_every = Some(pause);
        self
    }

    pub(crate) async fn call(&self) -> Result<(), String> {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let call = (self.call)(NUMBERS.fetch_add(1, Relaxed));
        let ended = timeout(DEADLINE, call).await;
        ended.unwrap_or_else(|_| Err("the caller gave up".into()))
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A call that has ended.
pub(crate) struct Record {
    pub(crate) part: &'static str,
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
    pub(crate) result: Result<(), String>,
}

/// Returns the highest steady rate at which `parts` serve every call. It is at most `most`, because
/// this machine also runs the server and other scenarios.
pub(crate) async fn capacity(parts: &[Part], callers: u32, most: f64) -> f64 {
    const TRIAL: Duration = Duration::from_secs(5);
    let loaded = loaded(parts);
    if loaded.is_empty() {
        return 0.0;
    }
    let mut per_second = throughput(&loaded, callers, most).await;
    for _ in 0..10 {
        let load = Load::start(&loaded, per_second);
        sleep(TRIAL).await;
        let records = load.stop().await;
        if records.iter().all(|record| record.result.is_ok()) {
            return per_second;
        }
        per_second *= 0.8;
    }
    panic!("the healthy set-up does not serve {per_second:.1} calls a second");
}

/// Returns the calls a second that succeed for `callers` that never pause.
async fn throughput(loaded: &[Part], callers: u32, most: f64) -> f64 {
    const LENGTH: Duration = Duration::from_secs(3);
    let end = Instant::now() + LENGTH;
    let callers = (0..callers).map(|caller| {
        let loaded = loaded.to_vec();
        let mut clock = interval(Duration::from_secs_f64(f64::from(callers) / most));
        async move {
            let mut served = 0_u32;
            for part in loaded.iter().cycle().skip(caller as usize) {
                if clock.tick().await.max(Instant::now()) >= end {
                    break;
                }
                served += u32::from(part.call().await.is_ok());
            }
            served
        }
    });
    let began = Instant::now();
    let served = callers.collect::<JoinSet<_>>().join_all().await;
    f64::from(served.iter().sum::<u32>()) / began.elapsed().as_secs_f64()
}

/// Calls that arrive at a steady rate, whether or not the earlier ones have ended.
pub(crate) struct Load {
    arrivals: JoinSet<()>,
    records: Arc<Mutex<Vec<Record>>>,
}

impl Load {
    pub(crate) fn start(parts: &[Part], per_second: f64) -> Self {
        let mut load = Self {
            arrivals: JoinSet::new(),
            records: Arc::default(),
        };
        for part in parts {
            if let Some(pause) = part.watched_every {
                load.add(vec![part.clone()], pause);
            }
        }
        if per_second > 0.0 {
            load.add(loaded(parts), Duration::from_secs_f64(1.0 / per_second));
        }
        load
    }

    fn add(&mut self, parts: Vec<Part>, pause: Duration) {
        let records = Arc::clone(&self.records);
        self.arrivals.spawn(async move {
            let mut clock = interval(pause);
            for part in parts.into_iter().cycle() {
                let began = clock.tick().await;
                let records = Arc::clone(&records);
                tokio::spawn(async move {
                    let result = part.call().await;
                    let part = part.name;
                    let record = Record {
                        part,
                        began,
                        ended: Instant::now(),
                        result,
                    };
                    records.lock().unwrap().push(record);
                });
            }
        });
    }

    /// Stops the arrivals, and returns all calls when they have ended.
    pub(crate) async fn stop(mut self) -> Vec<Record> {
        self.arrivals.shutdown().await;
        let mut clock = interval(Duration::from_millis(50));
        while Arc::strong_count(&self.records) > 1 {
            clock.tick().await;
        }
        std::mem::take(&mut self.records.lock().unwrap())
    }
}

fn loaded(parts: &[Part]) -> Vec<Part> {
    let loaded = parts.iter().filter(|part| part.watched_every.is_none());
    loaded.cloned().collect()
}
