//! Instruments for builds without the `metrics` feature. They record nothing.

use super::{ExtraLabels, Labels};

#[derive(Clone, Debug)]
pub(crate) struct Counter;

impl Counter {
    #[expect(clippy::unused_self, reason = "the shape of metrics::Counter")]
    pub(crate) const fn is_recorded(&self) -> bool {
        false
    }

    #[expect(clippy::unused_self, reason = "the shape of metrics::Counter")]
    pub(crate) fn increment(&self, _by: u64) {}
}

#[derive(Clone, Debug)]
pub(crate) struct Gauge;

#[expect(clippy::unused_self, reason = "the shape of metrics::Gauge")]
impl Gauge {
    pub(crate) fn increment(&self, _by: f64) {}
    pub(crate) fn decrement(&self, _by: f64) {}
    pub(crate) fn set(&self, _value: f64) {}
}

#[derive(Clone, Debug)]
pub(crate) struct Histogram;

#[expect(clippy::unused_self, reason = "the shape of the recorded histogram")]
impl Histogram {
    pub(crate) const fn is_recorded(&self) -> bool {
        false
    }

    pub(crate) fn record(&self, _value: std::time::Duration) {}
}

#[expect(
    clippy::unused_self,
    reason = "the shape of the methods in recorded.rs"
)]
impl Labels {
    pub(crate) fn counter_by(&self, _metric: &str, _text: &str, _: ExtraLabels<'_>) -> Counter {
        Counter
    }

    pub(crate) fn gauge_by(&self, _metric: &str, _text: &str, _: ExtraLabels<'_>) -> Gauge {
        Gauge
    }

    pub(crate) fn histogram(&self, _metric: &str, _text: &str) -> Histogram {
        Histogram
    }
}
