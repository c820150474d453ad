//! The metrics of a layer under test.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use metrics::{
    Counter, Gauge, Histogram, Key, KeyName, Label, Metadata, Recorder, SharedString, Unit,
};
use metrics_util::registry::{AtomicStorage, Registry};

/// The labels that a series may have besides `layer` and `name`.
const OWN_LABELS: [&str; 10] = [
    "outcome",
    "kind",
    "limit",
    "action",
    "disposition",
    "reason",
    "result",
    "end",
    "state",
    "to",
];

/// Records the metrics of one layer. All series must have its labels `layer` and `name`.
///
/// The debugging recorder of `metrics-util` resets gauges when they are read.
#[derive(Clone, Debug)]
pub struct Metrics(Arc<Recorded>);

struct Recorded {
    labels: [Label; 2],
    series: Registry<Key, AtomicStorage>,
    previous: Mutex<HashMap<Key, f64>>,
}

/// The value of a counter or a gauge, or the samples of a histogram.
#[derive(Clone, Debug)]
enum Value {
    Number(f64),
    Samples(Vec<f64>),
}

/// The change of one series since the last reading.
#[derive(Clone, Debug)]
pub struct Change {
    /// The metric without `mainstay_`.
    pub metric: String,
    /// The value of the series' own label, or an empty string.
    pub label: String,
    /// The difference. For a histogram, the number of new samples.
    pub by: f64,
    /// True for a histogram.
    pub is_histogram: bool,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.metric)?;
        if !self.label.is_empty() {
            write!(f, "{{{}}}", self.label)?;
        }
        let times = if self.is_histogram { "x" } else { "" };
        write!(f, " {times}{}", self.by)
    }
}

impl Metrics {
    /// Creates a recorder for the layer with these labels.
    pub fn of(layer: &'static str, name: &'static str) -> Self {
        Self(Arc::new(Recorded {
            labels: [Label::new("layer", layer), Label::new("name", name)],
            series: Registry::atomic(),
            previous: Mutex::default(),
        }))
    }

    /// Creates a recorder for the series `layer="stack"`. It ignores those of the stack's layers.
    pub fn of_stack(name: &'static str) -> Self {
        Self::of("stack", name)
    }

    /// Runs `make` with this recorder. A layer keeps the recorder with which it was made.
    pub fn record<T>(&self, make: impl FnOnce() -> T) -> T {
        metrics::with_local_recorder(&*self.0, make)
    }

    /// Returns the changes since the last reading, sorted: `calls_total{ok} 1`, or
    /// `wait_seconds x1` for a histogram.
    pub fn changes(&self) -> Vec<String> {
        let mut lines: Vec<_> = self.read().iter().map(ToString::to_string).collect();
        lines.sort();
        lines
    }

    /// Returns the changes since the last reading.
    pub fn read(&self) -> Vec<Change> {
        let mut previous = self.0.previous.lock().unwrap();
        let changes = self.0.values().into_iter().map(|(key, value)| {
            let (metric, label) = self.0.title(&key);
            let is_histogram = matches!(value, Value::Samples(_));
            let now = value.count();
            let before = previous.insert(key, now).unwrap_or_default();
            Change {
                metric,
                label,
                by: now - before,
                is_histogram,
            }
        });
        changes.filter(|change| change.by != 0.0).collect()
    }

    /// Returns the current values by metric and label: `calls_total ok`. The value of a histogram
    /// is the sum of its samples.
    pub fn totals(&self) -> BTreeMap<String, f64> {
        let totals = self.0.values().into_iter().map(|(key, value)| {
            let (metric, label) = self.0.title(&key);
            let series = format!("{metric} {label}").trim_end().to_owned();
            (series, value.total())
        });
        totals.collect()
    }

    /// Returns the current value of the series with this label besides `layer` and `name`.
    pub fn value(&self, metric: &'static str, label: Option<(&'static str, &'static str)>) -> f64 {
        let own = label.map(|(key, value)| Label::new(key, value));
        let labels: Vec<_> = self.0.labels.iter().cloned().chain(own).collect();
        let series = Key::from_parts(metric, labels);
        let mut values = self.0.values().into_iter();
        let found = values.find(|(key, _)| *key == series);
        found.expect("the series is registered").1.total()
    }

    /// Returns the samples of a histogram.
    pub fn samples(&self, metric: &str) -> Vec<f64> {
        let mut values = self.0.values().into_iter();
        match values.find(|(key, _)| key.name() == metric) {
            Some((_, Value::Samples(samples))) => samples,
            other => panic!("{metric} is no histogram: {other:?}"),
        }
    }

    /// Returns the durations of all calls, in seconds.
    pub fn durations(&self) -> Vec<f64> {
        self.samples("mainstay_call_duration_seconds")
    }

    /// Returns the number of series.
    pub fn series(&self) -> usize {
        self.0.values().len()
    }
}

impl Value {
    /// Returns the number, or the sum of the samples.
    fn total(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::Samples(samples) => samples.iter().sum(),
        }
    }

    /// Returns the number, or the number of samples.
    #[expect(clippy::cast_precision_loss, reason = "tests have few samples")]
    fn count(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::Samples(samples) => samples.len() as f64,
        }
    }
}

impl Recorded {
    #[expect(clippy::cast_precision_loss, reason = "tests count few calls")]
    fn values(&self) -> Vec<(Key, Value)> {
        let mut values = Vec::new();
        for (key, count) in self.series.get_counter_handles() {
            values.push((key, Value::Number(count.load(Ordering::Relaxed) as f64)));
        }
        for (key, bits) in self.series.get_gauge_handles() {
            let value = f64::from_bits(bits.load(Ordering::Relaxed));
            values.push((key, Value::Number(value)));
        }
        for (key, samples) in self.series.get_histogram_handles() {
            values.push((key, Value::Samples(samples.data())));
        }
        let [layer, _] = &self.labels;
        if layer.value() == "stack" {
            values.retain(|(key, _)| key.labels().next() == Some(layer));
        }
        values
    }

    /// Returns the metric without `mainstay_`, and the value of the series' own label.
    fn title(&self, key: &Key) -> (String, String) {
        let metric = key.name().strip_prefix("mainstay_");
        let mut labels = key.labels();
        let common = labels.by_ref().take(2);
        assert!(common.eq(&self.labels), "a series of another layer: {key}");
        let label = labels.next().map_or("", |label| {
            assert!(OWN_LABELS.contains(&label.key()), "an unknown label: {key}");
            label.value()
        });
        (metric.expect("a prefix").to_owned(), label.to_owned())
    }
}

impl fmt::Debug for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.values()).finish()
    }
}

impl Recorder for Recorded {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let handle = |count: &Arc<_>| Counter::from_arc(Arc::clone(count));
        self.series.get_or_create_counter(key, handle)
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let handle = |value: &Arc<_>| Gauge::from_arc(Arc::clone(value));
        self.series.get_or_create_gauge(key, handle)
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let handle = |samples: &Arc<_>| Histogram::from_arc(Arc::clone(samples));
        self.series.get_or_create_histogram(key, handle)
    }
}
