//! The latency histogram of a stack, compared with the durations that its callers measure.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use http::{Request, Response};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use metrics_exporter_prometheus::PrometheusBuilder;
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::{Service, ServiceExt as _, service_fn};

const BUCKETS: [f64; 4] = [0.01, 0.1, 1.0, 10.0];

/// The calls of consecutive seconds, and their latency in milliseconds.
const TRAFFIC: [(u32, u32); 7] = [
    (20, 5),
    (99, 50),
    (100, 5),
    (101, 500),
    (900, 50),
    (30, 2000),
    (1, 5),
];

async fn respond<B>(request: Request<B>) -> Result<Response<Body>, Infallible> {
    sleep(*request.extensions().get::<Duration>().unwrap()).await;
    Ok(Response::default())
}

/// Sends `calls` evenly within one second. Returns their durations in seconds.
async fn send<S>(service: &S, calls: u32, latency: Duration) -> Vec<f64>
where
    S: Service<Request<String>> + Clone,
{
    let call = async |number| {
        sleep(SECOND * number / calls).await;
        let request = Request::builder().extension(latency).body(String::new());
        let start = Instant::now();
        assert!(service.clone().oneshot(request.unwrap()).await.is_ok());
        start.elapsed().as_secs_f64()
    };
    join_all((0..calls).map(call)).await
}

/// Returns the counts of the finite buckets in a scrape.
fn exported_buckets(scrape: &str) -> Vec<usize> {
    scrape
        .lines()
        .filter(|line| line.starts_with("mainstay_call_duration_seconds_bucket"))
        .filter(|line| !line.contains("+Inf"))
        .map(|line| line.rsplit_once(' ').unwrap().1.parse().unwrap())
        .collect()
}

async fn assert_true_buckets<S>(build: impl Fn(&Registry) -> S)
where
    S: Service<Request<String>> + Clone,
{
    for has_status_page in [false, true] {
        let exporter = PrometheusBuilder::new().set_buckets(&BUCKETS).unwrap();
        let recorder = exporter.build_recorder();
        let _current = metrics::set_default_local_recorder(&recorder);
        let registry = Registry::new();
        let service = build(&registry);
        let _page = has_status_page.then(|| Health::new(&registry).router::<()>());
        let mut durations = Vec::new();
        for (calls, millis) in TRAFFIC {
            durations.extend(send(&service, calls, millis * MS).await);
            let count_up_to = |bound| durations.iter().filter(|it| **it <= bound).count();
            assert_eq!(
                exported_buckets(&recorder.handle().render()),
                BUCKETS.map(count_up_to),
                "{calls} calls a second, status page: {has_status_page}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn client_buckets_match_the_durations_at_every_rate() {
    assert_true_buckets(|registry| {
        let stack = Stack::client("stock").registry(registry).build().unwrap();
        stack.service(service_fn(respond))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn server_buckets_match_the_durations_at_every_rate() {
    assert_true_buckets(|registry| {
        let stack = Stack::server("stock").registry(registry).build().unwrap();
        stack.service(service_fn(respond))
    })
    .await;
}
