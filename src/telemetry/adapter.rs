//! Forwards the series of `metrics` 0.24 to a recorder of 0.25. Each version of that crate has its
//! own recorder.

use std::sync::Arc;

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Label, Metadata,
    Recorder, SharedString, Unit,
};

use super::recorder::{RecorderId, address};

/// Calls `run` with an adapter if only `metrics` 0.25 has a recorder, and otherwise with `None`.
pub(super) fn with_adapter<T>(run: impl FnOnce(Option<(&dyn Recorder, RecorderId)>) -> T) -> T {
    metrics::with_recorder(|old| {
        if is_installed(old) {
            return run(None);
        }
        metrics_0_25::with_recorder(|new| {
            if is_installed(new) {
                run(Some((&Adapter { old, new }, RecorderId::adapted(old, new))))
            } else {
                run(None)
            }
        })
    })
}

/// Returns true if the recorder is not the no-op recorder. `metrics` has no function for this.
///
/// The no-op recorder is a zero-sized static. A global recorder is in a box, and the address of a
/// zero-sized box is its alignment. A local zero-sized recorder can look like the no-op recorder.
fn is_installed<R: ?Sized>(recorder: &R) -> bool {
    size_of_val(recorder) > 0 || address(recorder) == align_of_val(recorder)
}

/// The recorders of 0.24 and 0.25, or their handles to one series.
struct Adapter<Old, New> {
    /// Usually a no-op. It gets every update too, because it may be a local zero-sized recorder.
    old: Old,
    new: New,
}

macro_rules! forward {
    ($describe:ident, $register:ident, $handle:ident) => {
        fn $describe(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
            self.new.$describe(
                name.as_str().to_owned().into(),
                unit.and_then(|unit| metrics_0_25::Unit::from_string(unit.as_str())),
                text.to_string().into(),
            );
            self.old.$describe(name, unit, text);
        }

        fn $register(&self, key: &Key, metadata: &Metadata<'_>) -> $handle {
            let old = self.old.$register(key, metadata);
            let new = self
                .new
                .$register(&convert_key(key), &convert_metadata(metadata));
            $handle::from_arc(Arc::new(Adapter { old, new }))
        }
    };
}

impl Recorder for Adapter<&dyn Recorder, &dyn metrics_0_25::Recorder> {
    forward!(describe_counter, register_counter, Counter);
    forward!(describe_gauge, register_gauge, Gauge);
    forward!(describe_histogram, register_histogram, Histogram);
}

impl CounterFn for Adapter<Counter, metrics_0_25::Counter> {
    fn increment(&self, value: u64) {
        self.old.increment(value);
        self.new.increment(value);
    }

    fn absolute(&self, value: u64) {
        self.old.absolute(value);
        self.new.absolute(value);
    }
}

impl GaugeFn for Adapter<Gauge, metrics_0_25::Gauge> {
    fn increment(&self, value: f64) {
        self.old.increment(value);
        self.new.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.old.decrement(value);
        self.new.decrement(value);
    }

    fn set(&self, value: f64) {
        self.old.set(value);
        self.new.set(value);
    }
}

impl HistogramFn for Adapter<Histogram, metrics_0_25::Histogram> {
    fn record(&self, value: f64) {
        self.old.record(value);
        self.new.record(value);
    }
}

fn convert_key(key: &Key) -> metrics_0_25::Key {
    let labels: Vec<_> = key.labels().map(convert_label).collect();
    metrics_0_25::Key::from_parts(key.name().to_owned(), labels)
}

fn convert_label(label: &Label) -> metrics_0_25::Label {
    metrics_0_25::Label::new(label.key().to_owned(), label.value().to_owned())
}

fn convert_metadata<'a>(metadata: &Metadata<'a>) -> metrics_0_25::Metadata<'a> {
    // All our series have this level.
    let level = metrics_0_25::Level::INFO;
    metrics_0_25::Metadata::new(metadata.target(), level, metadata.module_path())
}
