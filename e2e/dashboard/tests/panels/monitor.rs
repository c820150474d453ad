//! The guide's exporter, a scraper, and the dashboard as Grafana fills it in.

use std::collections::BTreeMap;
use std::fs::read_to_string;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use metrics::LocalRecorderGuard;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use serde_json::Value;
use tokio::time::timeout;

use crate::promtool::{SCRAPE_SECONDS, evaluate};

const DASHBOARD: &str = "../../docs/dashboard.json";
const GUIDE: &str = "../../docs/guide/9-deploy.md";

/// Grafana uses four scrape intervals. Prometheus 3 needs 1 ms more to include the first scrape.
const RATE_INTERVAL: &str = "60001ms";
/// The relative error that a line may have. That millisecond adds 1/60,000 to an increase.
const TOLERANCE: f64 = 1e-4;

/// The recorder of the test's thread. Create it before the layers.
pub struct Monitor {
    exporter: PrometheusHandle,
    _guard: LocalRecorderGuard<'static>,
}

impl Monitor {
    pub fn install() -> Self {
        let builder = PrometheusBuilder::new().set_buckets(&buckets()).unwrap();
        let recorder = Box::leak(Box::new(builder.build_recorder()));
        Self {
            exporter: recorder.handle(),
            _guard: metrics::set_default_local_recorder(recorder),
        }
    }

    /// Scrapes for one minute while `work` runs. Unfinished work is dropped after the last scrape.
    pub async fn minute(&self, work: impl Future) -> Dashboard {
        let mut work = pin!(async {
            let _output = work.await;
            pending::<()>().await;
        });
        let mut scrapes = vec![self.exporter.render()];
        for _ in 0..60 / SCRAPE_SECONDS {
            _ = timeout(Duration::from_secs(SCRAPE_SECONDS), &mut work).await;
            scrapes.push(self.exporter.render());
        }
        Dashboard {
            definition: serde_json::from_str(&read_to_string(DASHBOARD).unwrap()).unwrap(),
            scrapes,
            layer: ".*",
        }
    }
}

/// The dashboard at the end of a minute.
pub struct Dashboard {
    definition: Value,
    scrapes: Vec<String>,
    layer: &'static str,
}

impl Dashboard {
    /// Selects an entry of the Layer menu.
    pub fn select_layer(&mut self, layer: &'static str) {
        self.layer = layer;
    }

    /// Returns the entries of the menu for `label`.
    pub fn menu(&self, label: &str) -> Vec<String> {
        let menu = find(&self.definition["templating"]["list"], "name", label);
        let selector = text(&menu["query"]["query"])
            .strip_prefix("label_values(")
            .and_then(|rest| rest.strip_suffix(&format!(", {label})")))
            .unwrap();
        let entries = evaluate(&self.scrapes, &format!("group by ({label}) ({selector})"));
        entries.iter().map(|it| it.labels[label].clone()).collect()
    }

    /// Asserts the values of a panel's lines, by legend. All other lines must be zero.
    ///
    /// If the panel's unit is requests a second, `expected` has the counts of the whole minute.
    #[track_caller]
    pub fn assert_lines(&self, title: &str, expected: &[(&str, f64)]) {
        let is_rate = self.panel(title)["fieldConfig"]["defaults"]["unit"] == "reqps";
        let scale = if is_rate { 60.0 } else { 1.0 };
        let mut lines = self.lines(title);
        for (legend, truth) in expected {
            assert!(*truth > 0.0, "{title}: the test did not cause `{legend}`");
            let shown = lines.remove(*legend).unwrap_or(0.0) * scale;
            assert!(
                (shown - truth).abs() <= truth * TOLERANCE,
                "{title}: `{legend}` shows {shown} instead of {truth}; other lines: {lines:?}"
            );
        }
        assert!(lines.is_empty(), "{title}: unexpected lines {lines:?}");
    }

    /// Asserts that a line is in the same bucket as the true percentile.
    #[track_caller]
    pub fn assert_percentile(&self, title: &str, legend: &str, truth: Duration) {
        let bucket = |seconds| buckets().partition_point(|bound| *bound < seconds);
        let shown = self.lines(title)[legend];
        assert!(
            bucket(shown) == bucket(truth.as_secs_f64()),
            "{title}: `{legend}` shows {shown} s instead of {truth:?}"
        );
    }

    /// Returns the lines of a panel that are not zero, by legend.
    pub fn lines(&self, title: &str) -> BTreeMap<String, f64> {
        let mut lines = BTreeMap::new();
        for target in self.panel(title)["targets"].as_array().unwrap() {
            let query = text(&target["expr"])
                .replace("$name", ".*")
                .replace("$layer", self.layer)
                .replace("$__rate_interval", RATE_INTERVAL);
            for sample in evaluate(&self.scrapes, &query) {
                let mut legend = text(&target["legendFormat"]).to_owned();
                for (label, value) in &sample.labels {
                    legend = legend.replace(&["{{", label, "}}"].concat(), value);
                }
                let earlier = lines.insert(legend, sample.value);
                assert!(earlier.is_none(), "{title}: two lines have one legend");
            }
        }
        lines.retain(|_, value| *value != 0.0 && !value.is_nan());
        lines
    }

    fn panel(&self, title: &str) -> &Value {
        find(&self.definition["panels"], "title", title)
    }
}

fn buckets() -> Vec<f64> {
    let guide = read_to_string(GUIDE).unwrap();
    let (_, rest) = guide.split_once("let buckets = [").unwrap();
    let (list, _) = rest.split_once(']').unwrap();
    let bounds = list.trim().split_terminator(',');
    bounds.map(|bound| bound.trim().parse().unwrap()).collect()
}

fn find<'a>(list: &'a Value, field: &str, value: &str) -> &'a Value {
    let mut items = list.as_array().unwrap().iter();
    let found = items.find(|item| item[field] == value);
    found.unwrap_or_else(|| panic!("the dashboard has no `{value}`"))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
