//! Runs a set-up through its fault, and checks that it recovers.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::load::{Load, Part, Record, capacity};
use super::scenario::{Fault, Situation};
use crate::{Route, Server, Weather};

/// The time that each use of the store gets to recover after the fault.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
const HEALTHY: Duration = Duration::from_secs(4);
const JUDGED: Duration = Duration::from_secs(6);
/// The share of the calls that must succeed afterwards.
const SERVED: f64 = 0.99;
/// The most work during a fault, as a multiple of the usual work.
const WORK: f64 = 2.0;
/// The usual operations of a keyed call: its claim and its result.
const OPERATIONS_PER_KEY: u32 = 2;
/// The most calls a second for which the capacity is measured.
const CAPACITY_MAX: f64 = 100.0;

/// The uses of the store in a scenario, and the counters that observe them.
#[derive(Debug)]
pub struct SetUp<'a> {
    /// The uses of the store.
    pub parts: Vec<Part>,
    /// The network route from the clients to the server.
    pub route: &'a Route,
    /// The number of store operations that the idempotency layer has started.
    pub key_operations: &'a AtomicU64,
    /// The most concurrent connection attempts that are allowed. `None` for a client without a
    /// pool.
    pub places: Option<usize>,
}

/// The success rate and the work of a set-up before, during and after its fault.
#[derive(Debug)]
pub struct Report {
    per_second: f64,
    parts: Vec<PartReport>,
    /// The work during the fault as a multiple of the usual work, by its kind.
    work: Vec<(&'static str, f64)>,
    logins: usize,
    places: Option<usize>,
}

#[derive(Debug)]
struct PartReport {
    name: &'static str,
    before: f64,
    during: f64,
    after: f64,
    /// The time from the end of the fault to the beginning of the last call that failed.
    last_failure: Duration,
    last_error: String,
}

/// The counters of work at one time.
struct Reading {
    at: Instant,
    requests: u64,
    key_operations: u64,
}

impl SetUp<'_> {
    /// Runs the load through the fault. `fault` returns when the fault has ended.
    pub async fn endure(self, scenario: &Situation, fault: impl Future<Output = ()>) -> Report {
        for part in &self.parts {
            until(async || part.call().await.is_ok()).await;
        }
        let callers = 2 * scenario.pool_size;
        let per_second = scenario.load * capacity(&self.parts, callers, CAPACITY_MAX).await;
        let load = Load::start(&self.parts, per_second);
        sleep(Duration::from_secs(1)).await;

        let start = self.read();
        sleep(HEALTHY).await;
        let begin = self.read();
        fault.await;
        let end = self.read();
        sleep(RECOVERY_TIME + JUDGED).await;
        let records = load.stop().await;

        let mut work = vec![("operations on keys", work_on_keys(&records, &begin, &end))];
        // The user's own queries send packets too.
        if scenario.fault != Fault::FullPool {
            let usual = rate(begin.requests - start.requests, begin.at - start.at);
            let during = rate(end.requests - begin.requests, end.at - begin.at);
            work.push(("packets", if usual > 0.0 { during / usual } else { 0.0 }));
        }
        let healthy = start.at..start.at + HEALTHY / 2;
        let parts = self.parts.iter();
        let parts =
            parts.map(|part| PartReport::new(part.name, &records, &healthy, begin.at..end.at));
        Report {
            per_second,
            parts: parts.collect(),
            work,
            logins: self.route.most_logins_at_once(),
            places: self.places,
        }
    }

    fn read(&self) -> Reading {
        Reading {
            at: Instant::now(),
            requests: self.route.requests(),
            key_operations: self.key_operations.load(Relaxed),
        }
    }
}

impl PartReport {
    fn new(
        name: &'static str,
        records: &[Record],
        healthy: &Range<Instant>,
        fault: Range<Instant>,
    ) -> Self {
        let own = || records.iter().filter(|record| record.part == name);
        let served = |time: Range<Instant>| {
            let calls = own().filter(|record| time.contains(&record.began));
            let (all, ok) = calls.fold((0, 0), |(all, ok), record| {
                (all + 1, ok + u32::from(record.result.is_ok()))
            });
            f64::from(ok) / f64::from(all)
        };
        let failures =
            own().filter_map(|record| Some((record.began, record.result.clone().err()?)));
        let (failed, last_error) = failures.max().unwrap_or((fault.end, String::new()));
        let settled = fault.end + RECOVERY_TIME;
        Self {
            name,
            before: served(healthy.clone()),
            last_failure: failed.saturating_duration_since(fault.end),
            during: served(fault),
            after: served(settled..settled + JUDGED),
            last_error,
        }
    }
}

impl Report {
    pub(super) fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for part in &self.parts {
            // A use of the store without any calls has no success rate, which is a violation too.
            if part.after.is_nan() || part.after < SERVED {
                violations.push(format!("{part}; its last error: {}", part.last_error));
            }
        }
        for (kind, ratio) in &self.work {
            if *ratio > WORK {
                violations.push(format!("{ratio:.2} times the usual {kind} in the fault"));
            }
        }
        if let Some(places) = self.places.filter(|places| self.logins > *places) {
            violations.push(format!(
                "{} logins at once for {places} places",
                self.logins
            ));
        }
        violations
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "    {:.1} calls a second; ", self.per_second)?;
        for (kind, ratio) in &self.work {
            write!(f, "{ratio:.2} times the {kind}; ")?;
        }
        write!(f, "{} logins at once", self.logins)?;
        self.parts
            .iter()
            .try_for_each(|part| write!(f, "\n    {part}"))
    }
}

impl fmt::Display for PartReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: served {:.2} before, ", self.name, self.before)?;
        write!(f, "{:.2} during, {:.3} after; ", self.during, self.after)?;
        write!(f, "last failure after {:.1?}", self.last_failure)
    }
}

/// Causes the beginning of a fault that every engine can have.
pub fn begin(scenario: &Situation, server: &mut Server, route: &Route) {
    match scenario.fault {
        Fault::Hang | Fault::Failover => server.pause(),
        Fault::BlackHole => route.set(Weather::BlackHole),
        Fault::SlowReplies => route.set(Weather::Slow(scenario.slowness)),
        Fault::Crash | Fault::Restore => {
            server.kill();
            if scenario.refuses {
                route.set(Weather::Refusing);
            }
        }
        Fault::MemberDown => {
            server.kill();
            route.set(Weather::Refusing);
        }
        Fault::FullPool | Fault::PlannedFailover => {}
    }
}

/// Ends that fault. After a failover or a restore, the route must lead to the new server already.
pub async fn end(scenario: &Situation, server: &mut Server, route: &Route) {
    match scenario.fault {
        Fault::Hang => server.resume(),
        Fault::Crash => server.restart().await,
        Fault::MemberDown => return,
        _ => {}
    }
    route.set(Weather::Clear);
}

/// Waits until `condition` is true.
pub async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let latest = Instant::now() + Duration::from_mins(1);
    while !condition().await {
        assert!(Instant::now() < latest, "it did not happen in time");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Repeats `attempt` until it succeeds, and returns its value.
pub async fn until_ok<T, E>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let mut value = None;
    until(async || {
        value = attempt().await.ok();
        value.is_some()
    })
    .await;
    value.expect("the attempt has succeeded")
}

/// Returns the operations between two readings, as a multiple of the usual operations.
///
/// It compares by calls and not by time, because a few healthy seconds may have no keyed call.
fn work_on_keys(records: &[Record], begin: &Reading, end: &Reading) -> f64 {
    let calls = records
        .iter()
        .filter(|call| call.part == "keys" && call.ended > begin.at && call.began < end.at);
    let calls = u32::try_from(calls.count()).unwrap().max(1);
    let operations = u32::try_from(end.key_operations - begin.key_operations).unwrap();
    f64::from(operations) / f64::from(calls * OPERATIONS_PER_KEY)
}

fn rate(count: u64, time: Duration) -> f64 {
    f64::from(u32::try_from(count).unwrap()) / time.as_secs_f64()
}
