//! Reloads of settings.

use mainstay::stack::{Registry, Stack};

use crate::TestResult;
use crate::monitor::Monitor;

#[tokio::test(start_paused = true)]
async fn reloads_show_rejected_settings_and_unused_tables() -> TestResult {
    let monitor = Monitor::install();
    let registry = Registry::new();
    let _stack = Stack::client("payments").registry(&registry).build()?;
    let load = |text: &str| registry.load_text("etcd", Ok(text.as_bytes()));
    load("payments.retry = 2");
    let reloads = async {
        load("payments.retry = 4");
        load("payments.retry = 5\nwarehouse.retry = 2");
        load("payments.retry = 0");
    };
    let dashboard = monitor.minute(reloads).await;

    dashboard.assert_lines("Reloads", &[("etcd applied", 2.0), ("etcd rejected", 1.0)]);
    dashboard.assert_lines("Instances that reject their settings", &[("etcd", 1.0)]);
    dashboard.assert_lines("Tables without a stack", &[("etcd", 1.0)]);
    Ok(())
}
