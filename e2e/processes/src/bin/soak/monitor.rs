//! Measures all resources that could leak.

use std::fs;
use std::io;
use std::time::Duration;

use mainstay::breaker::{BreakerHandle, State};
use mainstay::bulkhead::BulkheadHandle;
use mainstay::idempotency::{IdempotencyHandle, MemoryStore};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tower::BoxError;

use super::counters::Counters;
use super::{KEYS_MAX, PROBES_MAX, RETENTION};

/// The allowed growth of tasks, file descriptors and memory since the warm-up. The first two depend
/// on the number of connections that a storm breaks.
const TASKS: u64 = 200;
const FDS: u64 = 200;
const RSS_KIB: u64 = 16 << 10;
/// Samples per second.
const SAMPLES: u64 = 20;
/// The number of samples between two counts of the keys. Counting removes expired keys, which the
/// store must do by itself.
const SWEEP: u64 = 5 * SAMPLES;

/// The sources of the measurements.
pub(crate) struct Sources {
    pub(crate) client: BulkheadHandle,
    pub(crate) circuit: BreakerHandle,
    pub(crate) server: BulkheadHandle,
    pub(crate) keys: IdempotencyHandle<MemoryStore>,
    pub(crate) store: MemoryStore,
}

/// The resources of the process.
#[derive(Clone, Copy, Debug, Default)]
struct Process {
    tasks: u64,
    fds: u64,
    rss_kib: u64,
    /// The part of the memory that the key store reports, if it was measured.
    stored_kib: u64,
}

impl Process {
    fn now() -> io::Result<Self> {
        let tasks = Handle::current().metrics().num_alive_tasks();
        let fds = fs::read_dir("/proc/self/fd")?.count();
        // `status` reports the resident memory in KiB, so the page size is not needed.
        let status = fs::read_to_string("/proc/self/status")?;
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let resident = resident.and_then(|rest| rest.trim().split(' ').next()?.parse().ok());
        Ok(Self {
            tasks: tasks.try_into().unwrap_or(u64::MAX),
            fds: fds.try_into().unwrap_or(u64::MAX),
            rss_kib: resident.ok_or_else(|| io::Error::other("no VmRSS"))?,
            stored_kib: 0,
        })
    }

    fn max(self, other: Self) -> Self {
        Self {
            tasks: self.tasks.max(other.tasks),
            fds: self.fds.max(other.fds),
            rss_kib: self.rss_kib.max(other.rss_kib),
            stored_kib: self.stored_kib.max(other.stored_kib),
        }
    }

    fn beyond(self, other: Self) -> Self {
        Self {
            tasks: self.tasks.saturating_sub(other.tasks),
            fds: self.fds.saturating_sub(other.fds),
            rss_kib: self.rss_kib.saturating_sub(other.rss_kib),
            stored_kib: self.stored_kib.saturating_sub(other.stored_kib),
        }
    }
}

pub(crate) struct ResourceMonitor {
    began: Instant,
    warm: Duration,
    before: Process,
    /// The highest values during the warm-up, and after it.
    warm_up: Process,
    load: Process,
    probes_max: u64,
    keys_max: u64,
    trips: u64,
    was_closed: bool,
    samples: u64,
    requests: u64,
    faults: u64,
    /// The number of keys at the last count.
    keys: u64,
    left: Growth,
}

/// The resources that are left at the end, and the growth under load.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Growth {
    left: Process,
    load: Process,
    permits: u64,
    probes: u64,
    executions: u64,
    keys: u64,
    probes_max: u64,
    keys_max: u64,
}

impl ResourceMonitor {
    /// Starts the measurement. The warm-up is a quarter of the time, but long enough to fill the
    /// key store.
    pub(crate) fn before(time: Duration) -> io::Result<Self> {
        let warm = (time / 4).max(RETENTION + Duration::from_secs(1));
        Ok(Self {
            began: Instant::now(),
            warm,
            before: Process::now()?,
            warm_up: Process::default(),
            load: Process::default(),
            probes_max: 0,
            keys_max: 0,
            trips: 0,
            was_closed: true,
            samples: 0,
            requests: 0,
            faults: 0,
            keys: 0,
            left: Growth::default(),
        })
    }

    fn is_warm(&self) -> bool {
        self.began.elapsed() >= self.warm
    }

    /// Measures all resources under load. Prints them once per second.
    pub(crate) fn sample(&mut self, sources: &Sources, counters: &Counters) -> io::Result<()> {
        let now = Process::now()?;
        if self.is_warm() {
            self.load = self.load.max(now);
        } else {
            self.warm_up = self.warm_up.max(now);
        }
        let circuit = sources.circuit.snapshot();
        let probes = u64::try_from(circuit.probes_in_flight()).unwrap_or(u64::MAX);
        self.probes_max = self.probes_max.max(probes);
        let is_closed = circuit.state() == State::Closed;
        self.trips += u64::from(self.was_closed && !is_closed);
        self.was_closed = is_closed;
        if self.samples % SWEEP == SWEEP - 1 {
            let store = sources.store.snapshot();
            self.keys = u64::try_from(store.records()).unwrap_or(u64::MAX);
            self.keys_max = self.keys_max.max(self.keys);
            let stored_kib = u64::try_from(store.bytes() >> 10).unwrap_or(u64::MAX);
            if self.is_warm() {
                self.load.stored_kib = self.load.stored_kib.max(stored_kib);
            } else {
                self.warm_up.stored_kib = self.warm_up.stored_kib.max(stored_kib);
            }
        }
        if self.samples.is_multiple_of(SAMPLES) && self.samples > 0 {
            let (requests, faults) = (counters.requests(), counters.faults());
            println!(
                "{:4} s {:6} requests {:5} faults {} wrong | {:5} tasks {:4} fds {:6} KiB | in flight {:2} + {:2}, executing {:2}, keys {:6}, circuit {}",
                self.began.elapsed().as_secs(),
                requests - self.requests,
                faults - self.faults,
                counters.wrong_count(),
                now.tasks,
                now.fds,
                now.rss_kib,
                sources.client.in_flight(),
                sources.server.in_flight(),
                sources.keys.snapshot().executing(),
                self.keys,
                circuit.state().label(),
            );
            (self.requests, self.faults) = (requests, faults);
        }
        self.samples += 1;
        Ok(())
    }

    /// Measures the resources after the last call. Returns true if all of them are released.
    pub(crate) fn after(&mut self, sources: &Sources) -> Result<bool, BoxError> {
        let permits = [&sources.client, &sources.server];
        let permits = permits.map(|bulkhead| u64::from(bulkhead.in_flight() + bulkhead.waiting()));
        let keys = sources.keys.snapshot();
        self.left = Growth {
            left: Process::now()?.beyond(self.before),
            load: self.load.beyond(self.warm_up),
            permits: permits.iter().sum(),
            probes: sources.circuit.snapshot().probes_in_flight().try_into()?,
            executions: u64::from(keys.executing() + keys.waiting()),
            keys: sources.store.snapshot().records().try_into()?,
            probes_max: self.probes_max,
            keys_max: self.keys_max,
        };
        Ok(self.left.left_faults().is_empty())
    }

    pub(crate) fn growth(&self) -> Growth {
        self.left
    }

    pub(crate) fn print(&self) {
        let line = |name, count| println!("{name:44} {count:9}");
        line("max tasks in the warm-up", self.warm_up.tasks);
        line("max tasks after the warm-up", self.load.tasks);
        line("max descriptors in the warm-up", self.warm_up.fds);
        line("max descriptors after the warm-up", self.load.fds);
        line("max KiB in the warm-up", self.warm_up.rss_kib);
        line("max KiB after the warm-up", self.load.rss_kib);
        line("max KiB of keys in the warm-up", self.warm_up.stored_kib);
        line("max KiB of keys after the warm-up", self.load.stored_kib);
        line("max keys", self.keys_max);
        line("max probes", self.probes_max);
        line("observed openings of the circuit", self.trips);
    }
}

impl Growth {
    /// Returns a message for each kind of resource that was not released.
    fn left_faults(&self) -> Vec<String> {
        let left = [
            (self.left.tasks, "tasks"),
            (self.left.fds, "descriptors"),
            (self.permits, "permits"),
            (self.probes, "probes"),
            (self.executions, "executions"),
            (self.keys, "keys"),
        ];
        let left = left.iter().filter(|(count, _)| *count > 0);
        left.map(|(count, name)| format!("{count} {name} are left"))
            .collect()
    }

    pub(crate) fn faults(&self) -> Vec<String> {
        let mut faults = self.left_faults();
        // The memory of additional keys is allowed: a faster machine stores more of them.
        let rss_kib = RSS_KIB + self.load.stored_kib;
        let bounds = [
            (self.load.tasks, TASKS, "more tasks than in the warm-up"),
            (self.load.fds, FDS, "more descriptors than in the warm-up"),
            (self.load.rss_kib, rss_kib, "more KiB than in the warm-up"),
            (self.probes_max, u64::from(PROBES_MAX), "concurrent probes"),
            (self.keys_max, KEYS_MAX as u64, "keys at the same time"),
        ];
        let beyond = bounds.iter().filter(|(count, bound, _)| count > bound);
        faults.extend(beyond.map(|(count, bound, name)| format!("{count} {name}, limit {bound}")));
        faults
    }

    /// Formats the result. `rss_kib` is the growth after the warm-up. All other members are the
    /// resources that are left at the end.
    pub(crate) fn json(&self) -> String {
        format!(
            r#"{{"tasks": {}, "fds": {}, "rss_kib": {}, "permits": {}, "probes": {}, "executions": {}, "keys": {}}}"#,
            self.left.tasks,
            self.left.fds,
            self.load.rss_kib,
            self.permits,
            self.probes,
            self.executions,
            self.keys,
        )
    }
}
