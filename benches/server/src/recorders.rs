//! The Prometheus recorders. Times and counts use the same ones, so that the counts explain the
//! times.

use std::sync::LazyLock;

use metrics_0_24::LocalRecorderGuard;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use metrics_exporter_prometheus_0_18 as exporter_0_18;

static RECORDER_0_24: LazyLock<exporter_0_18::PrometheusRecorder> =
    LazyLock::new(|| exporter_0_18::PrometheusBuilder::new().build_recorder());

pub struct Recorders(PrometheusHandle);

impl Recorders {
    pub fn install() -> Self {
        let recorder = PrometheusBuilder::new().install_recorder();
        Self(recorder.expect("no recorder is installed yet"))
    }

    pub fn run_upkeep(&self) {
        self.0.run_upkeep();
        RECORDER_0_24.handle().run_upkeep();
    }
}

/// Gives this thread a recorder of `metrics` 0.24, the only version that tower-resilience supports.
/// It is not global, because mainstay would then prefer it to the newest exporter.
pub fn enter_0_24() -> LocalRecorderGuard<'static> {
    metrics_0_24::set_default_local_recorder(&*RECORDER_0_24)
}
