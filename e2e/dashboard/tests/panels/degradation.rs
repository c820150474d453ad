//! Fallbacks, switches and injected faults.

use std::future::pending;

use axum::http::{Request, Response};
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::stack::{PerKeyLayer, Stack};
use mainstay::switch::Switch;
use mainstay::{Name, Ratio, fallback};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::TestResult;
use crate::monitor::Monitor;
use crate::traffic::{Tally, millis, seconds, send};

#[tokio::test(start_paused = true)]
async fn fallbacks_show_apart_from_the_failures_that_got_none() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let service = service_fn(async |request: Request<String>| {
        let status = match request.uri().path() {
            "/hung" => pending().await,
            "/broken" => 500,
            _ => 200,
        };
        Response::builder().status(status).body(String::new())
    });
    let substitute = Response::builder().status(203).body("[]")?;
    let stack = Stack::client("offers")
        .timeout(millis(500))
        .fallback(fallback::value(substitute));
    let client = stack.build()?.service(service);
    let calls = send(100, millis(500), async |number| {
        let (method, path) = match number % 20 {
            5 => ("GET", "/hung"),
            10 | 15 => ("GET", "/broken"),
            17..20 => ("POST", "/broken"),
            _ => ("GET", "/"),
        };
        let request = Request::builder().method(method).uri(path);
        let request = request.body(String::new()).unwrap();
        let response = client.clone().oneshot(request).await.unwrap();
        tally.add(&format!("{path} {}", response.status().as_u16()));
    });
    let dashboard = monitor.minute(calls).await;

    dashboard.assert_lines(
        "Fallbacks",
        &[
            ("offers rejection", tally.count("/hung 203")),
            ("offers response", tally.count("/broken 203")),
            ("offers missed: may_have_run", tally.count("/broken 500")),
        ],
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn switch_shows_the_share_of_users_without_the_feature() -> TestResult {
    let monitor = Monitor::install();
    let switch = Switch::new("offers", false);
    switch.reconfigure(Ratio::percent(30)?)?;
    let dashboard = monitor.minute(async {}).await;

    let users = (0..10_000).filter(|user| !switch.is_on_for(user.to_string()));
    assert!((6800..7200).contains(&users.count()));
    dashboard.assert_lines("Switched off", &[("offers", 0.7)]);
    Ok(())
}

/// The panel's description states this limit of the gauge.
#[tokio::test(start_paused = true)]
async fn shares_of_the_switches_of_keys_add_up() -> TestResult {
    let monitor = Monitor::install();
    let stack = |name: Name| {
        let switch = Switch::new(name.clone(), false);
        Stack::plain_client(name).switch(switch.layer()).build()
    };
    let service = service_fn(async |_: u32| Ok::<_, BoxError>(()));
    let service = PerKeyLayer::new("hosts", u32::to_string, 10, stack)?.layer(service);
    let calls = send(2, seconds(1), async |key| {
        service.clone().oneshot(key).await.unwrap_err();
    });
    let dashboard = monitor.minute(calls).await;

    // Two keys and the overflow stack.
    dashboard.assert_lines("Switched off", &[("hosts", 3.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn injected_faults_show_by_kind() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let config = ChaosConfig::default()
        .enabled(true)
        .fail(Ratio::percent(20)?)
        .lose_response(Ratio::percent(10)?)
        .seed(1);
    let service = ChaosLayer::new("db", config)?.layer(service_fn(move |()| async move {
        tally.add("ran");
        Ok::<_, BoxError>(())
    }));
    let calls = send(500, millis(100), async |_| {
        tally.add_result(service.clone().oneshot(()).await);
    });
    let dashboard = monitor.minute(calls).await;

    let ran = tally.count("ran");
    dashboard.assert_lines(
        "Injected faults",
        &[
            ("db fail", 500.0 - ran),
            ("db lose_response", ran - tally.count("ok")),
        ],
    );
    Ok(())
}
