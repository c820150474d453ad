//! The endpoints of a balancer.

use std::future::pending;
use std::time::Duration;

use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::stack::Stack;
use tokio::time::timeout;
use tower::{ServiceExt as _, service_fn};

use crate::monitor::{Dashboard, Monitor};
use crate::traffic::{Tally, millis, seconds, send};

/// Calls two endpoints that behave as their names say. The stack's timeout is 1 s.
async fn call(names: [&'static str; 2], patience: Duration) -> (Dashboard, Tally) {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let endpoints = names.map(|name| {
        let service = service_fn(move |()| async move {
            tally.add(name);
            match name {
                "healthy" => Ok(()),
                "hung" => pending().await,
                _ => Err("down"),
            }
        });
        Endpoint::new(name, service)
    });
    // A balancer avoids a bad endpoint, so several failures would take a random time.
    let config = BalanceConfig::default().eject_after(1);
    let pool = Balance::new("stock", endpoints, config).unwrap();
    let stack = Stack::plain_client("stock").retry(3).timeout(seconds(1));
    let client = stack.build().unwrap().service(pool);
    let calls = send(500, millis(100), async |_| {
        _ = timeout(patience, client.clone().oneshot(())).await;
    });
    (monitor.minute(calls).await, tally)
}

#[tokio::test(start_paused = true)]
async fn endpoint_that_fails_or_times_out_shows_as_ejected() {
    for name in ["down", "hung"] {
        let (dashboard, tally) = call(["healthy", name], seconds(9)).await;

        let legend = format!("stock {name}");
        let bad = (legend.as_str(), tally.count(name));
        let good = ("stock healthy", tally.count("healthy"));
        dashboard.assert_lines("Attempts by endpoint", &[good, bad]);
        dashboard.assert_lines("Failures by endpoint", &[bad]);
        dashboard.assert_lines("Ejected endpoints", &[(&legend, 1.0)]);
    }
}

#[tokio::test(start_paused = true)]
async fn hung_endpoint_whose_callers_leave_shows_as_cancelled() {
    let (dashboard, tally) = call(["healthy", "hung"], millis(500)).await;

    let cancelled = ("stock hung cancelled", tally.count("hung"));
    dashboard.assert_lines("Failures by endpoint", &[cancelled]);
}

#[tokio::test(start_paused = true)]
async fn total_outage_shows_at_most_half_as_ejected() {
    let (dashboard, tally) = call(["down", "dead"], seconds(9)).await;

    dashboard.assert_lines(
        "Failures by endpoint",
        &[
            ("stock down", tally.count("down")),
            ("stock dead", tally.count("dead")),
        ],
    );
    assert!(dashboard.lines("Ejected endpoints").len() <= 1);
}
