//! Logs, traces and metrics.

use std::error::Error;
use std::iter;
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::time::sleep;
use tower::BoxError;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::environment::Environment;

/// In seconds. Without buckets, the exporter computes summaries, whose upkeep can delay requests.
const BUCKETS: [f64; 14] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0,
];

pub(crate) struct Telemetry {
    pub(crate) metrics: PrometheusHandle,
    traces: SdkTracerProvider,
}

impl Telemetry {
    pub(crate) fn install(environment: &Environment) -> Result<Self, BoxError> {
        let traces = if environment.exports_traces {
            let exporter = SpanExporter::builder().with_http().build()?;
            SdkTracerProvider::builder()
                .with_batch_exporter(exporter)
                .build()
        } else {
            // Without a collector, the providers still get the caller's trace context.
            SdkTracerProvider::builder().build()
        };
        // Each has its own filter, so that a quieter log takes no spans out of the traces.
        let logs = tracing_subscriber::fmt::layer()
            .log_internal_errors(false)
            .with_filter(environment.log_levels.clone());
        let spans = tracing_opentelemetry::layer()
            .with_tracer(traces.tracer("orders"))
            .with_filter(LevelFilter::INFO);
        tracing_subscriber::registry().with(logs).with(spans).init();

        let metrics = PrometheusBuilder::new()
            .set_buckets(&BUCKETS)?
            .install_recorder()?;
        Ok(Self { metrics, traces })
    }

    /// Exports the last spans.
    pub(crate) fn flush(self) {
        if let Err(error) = self.traces.shutdown() {
            tracing::warn!(%error, "the last spans were not exported");
        }
    }
}

/// Without this task, samples pile up while no scraper reads them.
pub(crate) async fn drain_samples(metrics: PrometheusHandle) {
    loop {
        metrics.run_upkeep();
        sleep(Duration::from_secs(5)).await;
    }
}

/// Returns the text of an error and of all its causes.
pub(crate) fn with_causes(error: &(dyn Error + 'static)) -> String {
    let texts: Vec<String> = iter::successors(Some(error), |&error| error.source())
        .map(ToString::to_string)
        .collect();
    texts.join(": ")
}
