//! Earlier failures delay the opening of the default circuit, but by a bounded number of calls.

use axum::extract::Path;
use axum::{Router, body::Body, routing::get};
use http::{Request, StatusCode};
use mainstay::breaker::State;
use test_support::MS;
use tokio::time::sleep;

use super::*;

/// An axum route behind the default breaker. It responds with the status in the request's path.
struct Route {
    app: Router,
    circuit: BreakerHandle,
}

impl Route {
    fn new() -> Self {
        let layer = BreakerLayer::http("stock", BreakerConfig::default()).unwrap();
        let circuit = layer.handle();
        let echo = async |Path(status): Path<u16>| StatusCode::from_u16(status).unwrap();
        let app = Router::new().route("/{status}", get(echo));
        let app = app.layer(mainstay::http::route(layer));
        Self { app, circuit }
    }

    /// Makes five calls a second.
    async fn calls(&self, count: u32, status: u16) {
        for _ in 0..count {
            sleep(200 * MS).await;
            let request = Request::get(format!("/{status}")).body(Body::empty());
            self.app.clone().oneshot(request.unwrap()).await.unwrap();
        }
    }

    /// Returns the number of failures that open the circuit.
    async fn open(&self) -> u32 {
        assert_eq!(self.circuit.state(), State::Closed);
        let mut failures = 0;
        while self.circuit.state() == State::Closed && failures < 1000 {
            self.calls(1, 500).await;
            failures += 1;
        }
        failures
    }

    /// Opens the circuit, lets the outage last for 30 s more, and then makes successful calls.
    async fn outage_and(&self, successes: u32) -> u32 {
        let failures = self.open().await;
        self.calls(150, 500).await;
        sleep(SECOND).await;
        self.calls(successes, 200).await;
        failures
    }
}

#[tokio::test(start_paused = true)]
async fn early_failures_hardly_delay_the_opening() {
    for (failures, successes, expected) in [(0, 2, 18), (1, 1, 18), (5, 3, 22)] {
        let route = Route::new();
        route.calls(failures, 500).await;
        route.calls(successes, 200).await;
        assert_eq!(route.open().await, expected, "{failures} early failures");
    }
}

#[tokio::test(start_paused = true)]
async fn circuit_opens_closes_and_opens_again() {
    let hour = 3600 * SECOND;
    for (successes, idle, expected) in [
        (1, hour, 87),
        (5, SECOND, 67),
        (5, hour, 67),
        (50, hour, 20),
    ] {
        let route = Route::new();
        assert_eq!(route.outage_and(successes).await, 20);
        sleep(idle).await;
        assert_eq!(route.open().await, expected, "{successes}, {idle:?}");
    }
}

/// After the first outage, the service no longer counts as one that mostly works. So all failures
/// of the second outage raise its usual failure rate.
#[tokio::test(start_paused = true)]
async fn third_outage_after_few_successes_needs_500_failures() {
    let mut needed = Vec::new();
    for successes in [5, 20] {
        let route = Route::new();
        route.outage_and(successes).await;
        let second = route.outage_and(successes).await;
        let third = route.open().await;
        println!("{successes} successes between outages: {second}, then {third} failures");
        needed.push(third);
    }
    assert_eq!(needed, [500, 45]);
}

#[tokio::test(start_paused = true)]
async fn flapping_service_needs_at_most_500_failures() {
    let route = Route::new();
    let mut needed = Vec::new();
    for _ in 0..12 {
        needed.push(route.outage_and(1).await);
    }
    assert_eq!(needed.iter().max(), Some(&500), "{needed:?}");

    route.outage_and(100).await;
    sleep(60 * SECOND).await;
    assert_eq!(route.open().await, 20, "100 successes restore the trust");
}
