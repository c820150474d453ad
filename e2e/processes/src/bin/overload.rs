//! Measures a server whose handler computes for 20 ms, over real sockets. Callers arrive at random
//! times and wait for 500 ms. Run it on a quiet machine with a core more than it has workers.
//!
//! ```text
//! cargo run -p mainstay-rigs --bin overload                # one worker, 10 s for each row
//! cargo run -p mainstay-rigs --bin overload -- 4 30        # four workers, 30 s
//! ```

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use futures::future::join_all;
use http::{Request, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::stack::Stack;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep, sleep_until};
use tower::BoxError;

const WORK: Duration = Duration::from_millis(20);
const DEADLINE: Duration = Duration::from_millis(500);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let workers: usize = arguments.next().map_or(Ok(1), |text| text.parse())?;
    let seconds: u32 = arguments.next().map_or(Ok(10), |text| text.parse())?;
    let on = BulkheadConfig::default();
    let off = BulkheadConfig::default().max_lag(Duration::MAX);

    let server = Server::start(workers, off.clone(), Traffic::Kept).await?;
    let capacity = server.capacity(4 * workers).await?;
    drop(server);
    println!("capacity: {capacity:.0} calls a second\n");
    println!("| Load | Traffic | Shedding | Rejected | Others in time | Capacity used in time |");
    println!("|---|---|---|---|---|---|");
    for (load, traffic, config) in [
        (0.5, Traffic::Kept, &on),
        (0.5, Traffic::New, &on),
        (0.5, Traffic::AfterWait, &on),
        (2.0, Traffic::Kept, &on),
        (2.0, Traffic::New, &on),
        (2.0, Traffic::AfterWait, &on),
        (2.0, Traffic::Kept, &off),
    ] {
        let server = Server::start(workers, config.clone(), traffic).await?;
        let ends = server.load(load * capacity, seconds).await;
        let count = |end| {
            ends.iter()
                .filter(|each| **each == end)
                .fold(0.0, |sum, _| sum + 1.0)
        };
        let (rejected, timely, late) = (count(End::Rejected), count(End::InTime), count(End::Late));
        println!(
            "| {load} | {traffic:?} | {} | {:.1} % | {:.1} % | {:.0} % |",
            if *config == on { "default" } else { "off" },
            100.0 * rejected / (rejected + timely + late),
            100.0 * timely / (timely + late),
            100.0 * timely / (capacity * f64::from(seconds)),
        );
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Traffic {
    /// Connections are kept alive.
    Kept,
    /// Each call has a new connection.
    New,
    /// As `Kept`, but the handler first waits for 5 ms, as for a database.
    AfterWait,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    InTime,
    Rejected,
    /// The response came too late, or the call failed.
    Late,
}

/// A server on a runtime of its own, and a client for it.
struct Server {
    runtime: Option<Runtime>,
    uri: String,
    client: Client<HttpConnector, Body>,
}

impl Server {
    async fn start(
        workers: usize,
        config: BulkheadConfig,
        traffic: Traffic,
    ) -> Result<Self, BoxError> {
        let compute = async move || {
            if traffic == Traffic::AfterWait {
                sleep(Duration::from_millis(5)).await;
            }
            let start = Instant::now();
            while start.elapsed() < WORK {}
        };
        let stack = Stack::server("api").read_deadline();
        let stack = stack.bulkhead(config).build()?;
        let app = Router::new().route("/", get(compute)).layer(stack);
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .enable_all()
            .build()?;
        let listener = runtime.spawn(TcpListener::bind("127.0.0.1:0")).await??;
        let uri = format!("http://{}/", listener.local_addr()?);
        runtime.spawn(axum::serve(listener, app).into_future());
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(if traffic == Traffic::New {
                0
            } else {
                usize::MAX
            })
            .build_http();
        Ok(Self {
            runtime: Some(runtime),
            uri,
            client,
        })
    }

    fn call(&self) -> impl Future<Output = Result<StatusCode, BoxError>> + use<> {
        let request = Request::get(&self.uri)
            .header("x-request-timeout-ms", DEADLINE.as_millis().to_string());
        let (request, client) = (request.body(Body::empty()), self.client.clone());
        async move {
            let (head, body) = client.request(request?).await?.into_parts();
            axum::body::to_bytes(Body::new(body), usize::MAX).await?;
            Ok(head.status)
        }
    }

    /// Returns the calls a second of callers that each wait for their response.
    async fn capacity(&self, callers: usize) -> Result<f64, BoxError> {
        let start = Instant::now();
        let caller = async |_| {
            for _ in 0..25 {
                self.call().await?;
            }
            Ok::<_, BoxError>(25.0)
        };
        let calls: Result<f64, _> = join_all((0..callers).map(caller)).await.into_iter().sum();
        Ok(calls? / start.elapsed().as_secs_f64())
    }

    /// Sends calls at random times, without regard to the responses.
    async fn load(&self, per_second: f64, seconds: u32) -> Vec<End> {
        let (start, mut rng) = (Instant::now(), StdRng::seed_from_u64(1));
        let (mut at, mut calls) = (0.0, Vec::new());
        while at < f64::from(seconds) {
            let sent = start + Duration::from_secs_f64(at);
            sleep_until(sent).await;
            let call = tokio::time::timeout(4 * DEADLINE, self.call());
            calls.push(tokio::spawn(async move {
                match call.await {
                    Ok(Ok(StatusCode::SERVICE_UNAVAILABLE)) => End::Rejected,
                    Ok(Ok(StatusCode::OK)) if sent.elapsed() <= DEADLINE => End::InTime,
                    _ => End::Late,
                }
            }));
            at -= (1.0 - rng.random::<f64>()).ln() / per_second;
        }
        let ends = join_all(calls).await.into_iter();
        ends.map(|end| end.unwrap_or(End::Late)).collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
