//! Recorders of `metrics` 0.24 and 0.25 get the series of the layers and of the companion crates.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mainstay::Name;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::stack::{Registry, Stack};
use mainstay::telemetry::with_metrics_adapter;
use metrics::Unit;
use metrics_exporter_prometheus::PrometheusBuilder as OldExporter;
use metrics_exporter_prometheus_0_19::PrometheusBuilder as NewExporter;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

/// Makes one call through a new layer, and updates each kind of series as a companion crate does.
async fn record() {
    let name = Name::from("shop").timed();
    let layer = BulkheadLayer::new(name, BulkheadConfig::default()).unwrap();
    let service = layer.layer(service_fn(async |()| Ok::<_, BoxError>(())));
    service.oneshot(()).await.unwrap();

    with_metrics_adapter(|| {
        metrics::describe_counter!("reads", "Reads.");
        metrics::describe_gauge!("lag", Unit::Seconds, "Lag.");
        metrics::describe_histogram!("sizes", Unit::Bytes, "Sizes.");
    });
    let reads = with_metrics_adapter(|| metrics::counter!("reads", "from" => "replica"));
    reads.increment(1);
    reads.absolute(5);
    let lag = with_metrics_adapter(|| metrics::gauge!("lag"));
    lag.increment(100);
    lag.set(8);
    lag.increment(2);
    lag.decrement(1);
    with_metrics_adapter(|| metrics::histogram!("sizes")).record(3);
}

#[track_caller]
fn assert_recorded(page: &str) {
    for line in [
        r#"mainstay_calls_total{layer="bulkhead",name="shop",outcome="ok"} 1"#,
        r#"mainstay_call_duration_seconds_count{layer="bulkhead",name="shop"} 1"#,
        r#"reads{from="replica"} 5"#,
        "lag 9",
        "sizes_sum 3",
    ] {
        assert!(page.lines().any(|it| it == line), "{line} in {page}");
    }
}

#[test]
fn fixed_bulkhead_of_a_stack_exports_its_limit_after_a_reload() {
    let recorder = OldExporter::new().build_recorder();
    let registry = Registry::new();
    let build = || {
        Stack::plain_client("db")
            .bulkhead(7)
            .registry(&registry)
            .build()
    };
    let _stack = metrics::with_local_recorder(&recorder, build).unwrap();
    let shows = |limit| {
        let line = format!(r#"mainstay_bulkhead_permits{{layer="bulkhead",name="db"}} {limit}"#);
        recorder.handle().render().lines().any(|it| it == line)
    };
    assert!(shows(7));
    let file = "db.bulkhead.concurrency = 9".parse::<toml::Table>();
    registry.apply(file.unwrap()).unwrap();
    assert!(shows(9));
}

/// Returns true in a process that runs only this test. Otherwise, runs the test in such a process.
/// A global recorder cannot be removed.
fn has_own_process(test: &str) -> bool {
    const VARIABLE: &str = "MAINSTAY_OWN_PROCESS";
    if std::env::var_os(VARIABLE).is_some() {
        return true;
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command.args(["--exact", test]).env(VARIABLE, "1").output();
    let report = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(report.contains(" 1 passed"), "{report}");
    false
}

/// A recorder of both versions. It keeps only the sum of `mainstay_calls_total`, in [`CALLS`].
struct ZeroSized;

thread_local!(static CALLS: Arc<AtomicU64> = Arc::default());

fn zero_sized_calls() -> u64 {
    CALLS.with(|calls| calls.load(Ordering::Relaxed))
}

macro_rules! impl_recorder {
    ($version:ident) => {
        const _: () = {
            use $version::{Counter, Gauge, Histogram, Key, KeyName, Metadata, SharedString, Unit};

            impl $version::Recorder for ZeroSized {
                fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
                fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
                fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

                fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
                    match key.name() {
                        "mainstay_calls_total" => CALLS.with(Arc::clone).into(),
                        _ => Counter::noop(),
                    }
                }

                fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
                    Gauge::noop()
                }

                fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
                    Histogram::noop()
                }
            }
        };
    };
}

impl_recorder!(metrics);
impl_recorder!(metrics_0_25);

#[tokio::test(start_paused = true)]
async fn local_exporters_of_both_versions_get_equal_series() {
    // With this setting, the names of the series show their units.
    let old = OldExporter::new().with_recommended_naming(true);
    let new = NewExporter::new().with_recommended_naming(true);
    // The two exporters round their quantiles differently, but buckets are exact.
    let old = old.set_buckets(&[1.0, 5.0]).unwrap().build_recorder();
    let new = new.set_buckets(&[1.0, 5.0]).unwrap().build_recorder();
    let _new = metrics_0_25::set_default_local_recorder(&new);
    record().await;
    let _old = metrics::set_default_local_recorder(&old);
    record().await;

    let [old, new] = [old.handle().render(), new.handle().render()].map(|page| {
        assert!(page.contains("\nlag_seconds 9\n"), "{page}");
        let mut lines: Vec<_> = page.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    });
    assert_eq!(old, new);
}

#[tokio::test(start_paused = true)]
async fn global_exporter_of_0_25_gets_the_series() {
    if has_own_process("global_exporter_of_0_25_gets_the_series") {
        let new = NewExporter::new().install_recorder().unwrap();
        record().await;
        assert_recorded(&new.render());
        let old = OldExporter::new().install_recorder();
        assert!(old.is_ok(), "the adapter must not be a global recorder");
    }
}

#[tokio::test(start_paused = true)]
async fn global_exporter_of_0_24_takes_precedence() {
    if has_own_process("global_exporter_of_0_24_takes_precedence") {
        let old = OldExporter::new().install_recorder().unwrap();
        let new = NewExporter::new().install_recorder().unwrap();
        record().await;
        assert_recorded(&old.render());
        assert_eq!(new.render(), "");
    }
}

/// A user's own bridge to 0.25 is such a recorder. With the adapter too, calls would count twice.
#[tokio::test(start_paused = true)]
async fn global_zero_sized_0_24_recorder_takes_precedence() {
    if has_own_process("global_zero_sized_0_24_recorder_takes_precedence") {
        metrics::set_global_recorder(ZeroSized).unwrap();
        let new = NewExporter::new().install_recorder().unwrap();
        record().await;
        assert_eq!(zero_sized_calls(), 1);
        assert_eq!(new.render(), "");
    }
}

#[tokio::test(start_paused = true)]
async fn global_zero_sized_0_25_recorder_gets_the_calls() {
    if has_own_process("global_zero_sized_0_25_recorder_gets_the_calls") {
        metrics_0_25::set_global_recorder(ZeroSized).unwrap();
        record().await;
        assert_eq!(zero_sized_calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn local_zero_sized_0_24_recorder_always_gets_the_calls() {
    static RECORDER: ZeroSized = ZeroSized;
    let _old = metrics::set_default_local_recorder(&RECORDER);
    record().await;
    assert_eq!(zero_sized_calls(), 1);

    let new = NewExporter::new().build_recorder();
    let _new = metrics_0_25::set_default_local_recorder(&new);
    record().await;
    assert_eq!(zero_sized_calls(), 2);
}
