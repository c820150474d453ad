//! Leader locks.

use mainstay::coordination::LocalNode;

use crate::TestResult;
use crate::monitor::Monitor;

#[tokio::test(start_paused = true)]
async fn disconnected_leader_shows_as_one_lost_term() -> TestResult {
    let monitor = Monitor::install();
    let [first, second, _third] = LocalNode::quorum("jobs")?;
    let guard = first.election().campaign().await?;
    let dashboard = monitor.minute(async {}).await;

    assert_eq!(dashboard.menu("name"), ["jobs"]);
    dashboard.assert_lines("Leaders", &[("jobs", 1.0)]);
    dashboard.assert_lines("Terms that ended", &[]);
    dashboard.assert_lines("Renewals that failed", &[]);

    first.disconnect();
    let dashboard = monitor.minute(second.election().campaign()).await;

    assert!(!guard.is_valid());
    dashboard.assert_lines("Leaders", &[("jobs", 1.0)]);
    dashboard.assert_lines("Terms that ended", &[("jobs lost", 1.0)]);
    let renewals = dashboard.lines("Renewals that failed");
    assert!(renewals["jobs"] >= 1.0);
    assert_eq!(renewals["jobs half of the lease passed"].round(), 1.0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn leaders_of_separate_locks_with_one_name_add_up() -> TestResult {
    let monitor = Monitor::install();
    let [first] = LocalNode::quorum("reports")?;
    let [second] = LocalNode::quorum("reports")?;
    let _first = first.election().campaign().await?;
    let _second = second.election().campaign().await?;
    let dashboard = monitor.minute(async {}).await;

    dashboard.assert_lines("Leaders", &[("reports", 2.0)]);
    Ok(())
}
