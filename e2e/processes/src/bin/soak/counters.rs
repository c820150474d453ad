//! Counts the events of the load test.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use super::monitor::Growth;

/// The number of wrong results that are printed.
const PRINTED: u64 = 20;

/// Counts events by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    counts: Mutex<BTreeMap<&'static str, u64>>,
    requests: AtomicU64,
    successes: AtomicU64,
    faults: AtomicU64,
    cuts: AtomicU64,
    wrong: AtomicU64,
}

impl Counters {
    /// Calls that failed because of a broken connection or an unreadable response.
    pub(crate) const LOST: &'static str = "call: connection lost";

    pub(crate) fn count(&self, name: &'static str) {
        let mut counts = self
            .shared
            .counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *counts.entry(name).or_default() += 1;
    }

    pub(crate) fn started(&self) {
        self.shared.requests.fetch_add(1, Relaxed);
    }

    pub(crate) fn succeeded(&self) {
        self.shared.successes.fetch_add(1, Relaxed);
    }

    pub(crate) fn fault(&self, name: &'static str, is_cut: bool) {
        self.shared.faults.fetch_add(1, Relaxed);
        self.shared.cuts.fetch_add(u64::from(is_cut), Relaxed);
        self.count(name);
    }

    pub(crate) fn wrong(&self, name: &'static str, details: &dyn fmt::Debug) {
        if self.shared.wrong.fetch_add(1, Relaxed) < PRINTED {
            eprintln!("wrong: {name}: {details:?}");
        }
        self.count(name);
    }

    pub(crate) fn requests(&self) -> u64 {
        self.shared.requests.load(Relaxed)
    }

    pub(crate) fn successes(&self) -> u64 {
        self.shared.successes.load(Relaxed)
    }

    pub(crate) fn faults(&self) -> u64 {
        self.shared.faults.load(Relaxed)
    }

    pub(crate) fn wrong_count(&self) -> u64 {
        self.shared.wrong.load(Relaxed)
    }

    /// Returns an error if more calls were lost than connections were cut: one cut ends at most one
    /// call.
    pub(crate) fn excess_lost_calls(&self) -> Option<String> {
        let counts = self
            .shared
            .counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let lost = counts.get(Self::LOST).copied().unwrap_or_default();
        let cuts = self.shared.cuts.load(Relaxed);
        (lost > cuts)
            .then(|| format!("{lost} calls were lost, but only {cuts} connections were cut"))
    }

    pub(crate) fn print(&self) {
        let counts = self
            .shared
            .counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for (name, count) in counts.iter() {
            println!("{name:44} {count:9}");
        }
        println!("{:44} {:9}", "requests", self.requests());
        println!("{:44} {:9}", "successful calls", self.successes());
        println!("{:44} {:9}", "faults", self.faults());
        println!("{:44} {:9}", "wrong", self.wrong_count());
    }

    pub(crate) fn json(&self, growth: &Growth) -> String {
        format!(
            r#"{{"requests": {}, "faults": {}, "wrong": {}, "growth": {}}}"#,
            self.requests(),
            self.faults(),
            self.wrong_count(),
            growth.json()
        )
    }
}
