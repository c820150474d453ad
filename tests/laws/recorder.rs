//! Records the metrics of the layer under test.
//!
//! `test_support::Metrics` does not fit: it rejects the series of neighbours and labels such as
//! `endpoint`, and its readings do not show which series are gauges.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit};

use crate::subject::NAME;

/// Keeps the series whose label `name` is [`NAME`], as `mainstay_calls_total outcome=ok`.
#[derive(Default)]
pub(crate) struct Recorder {
    /// The counters, and the number of samples of each histogram.
    counts: Series,
    /// The bits of an `f64` for each gauge.
    gauges: Series,
}

impl Recorder {
    /// Returns the sum of the counters that begin with `prefix`.
    pub(crate) fn count(&self, prefix: &str) -> u64 {
        self.counts.values(prefix).into_values().sum()
    }

    /// Sets the counters that begin with `prefix` to 0.
    pub(crate) fn reset(&self, prefix: &str) {
        for (series, count) in self.counts.0.lock().unwrap().iter() {
            if series.starts_with(prefix) {
                count.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Returns the sum of the gauges that begin with `prefix`.
    pub(crate) fn gauge(&self, prefix: &str) -> f64 {
        let bits = self.gauges.values(prefix).into_values();
        bits.map(f64::from_bits).sum()
    }

    /// Returns a line for each gauge that is not 0.
    pub(crate) fn gauge_lines(&self) -> Vec<String> {
        let gauges = self.gauges.values("").into_iter();
        gauges
            .map(|(series, bits)| format!("{series} {}", f64::from_bits(bits)))
            .collect()
    }

    /// Returns a line for each series that is not 0, to compare two runs.
    ///
    /// It leaves out the gauges of a `MemoryStore`. The store's random hash decides when an expired
    /// key is forgotten.
    pub(crate) fn lines(&self) -> Vec<String> {
        let counts = self.counts.values("").into_iter();
        let counts = counts.map(|(series, count)| format!("{series} {count}"));
        let mut gauges = self.gauge_lines();
        gauges.retain(|line| !line.starts_with("mainstay_idempotency_store_"));
        counts.chain(gauges).collect()
    }
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.counts.register(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.gauges.register(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(SampleCount(self.counts.register(key))))
    }
}

#[derive(Default)]
struct Series(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

impl Series {
    /// Returns the value of a series. The value for another layer is not kept.
    fn register(&self, key: &Key) -> Arc<AtomicU64> {
        let mut words = vec![key.name().to_owned()];
        for label in key.labels() {
            match label.key() {
                "name" if label.value() != NAME => return Arc::default(),
                "name" | "layer" => {}
                own => words.push(format!("{own}={}", label.value())),
            }
        }
        Arc::clone(self.0.lock().unwrap().entry(words.join(" ")).or_default())
    }

    /// Returns the series that begin with `prefix` and are not 0.
    fn values(&self, prefix: &str) -> BTreeMap<String, u64> {
        let all = self.0.lock().unwrap();
        all.iter()
            .map(|(series, value)| (series, value.load(Ordering::Relaxed)))
            .filter(|(series, value)| *value != 0 && series.starts_with(prefix))
            .map(|(series, value)| (series.clone(), value))
            .collect()
    }
}

struct SampleCount(Arc<AtomicU64>);

impl HistogramFn for SampleCount {
    fn record(&self, _: f64) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}
