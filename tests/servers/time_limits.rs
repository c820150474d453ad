//! The documented limits of timeouts and deadlines between two services, and their remedies.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::num::NonZeroU32;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt as _;
use mainstay::Deadline;
use mainstay::breaker::BreakerConfig;
use mainstay::deadline::DeadlineClientConfig;
use mainstay::stack::{FunctionStack, Stack};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::{ServiceExt as _, service_fn};

use crate::growing_service::Runs;
use crate::{request, status};

const DEADLINE: &str = "x-request-timeout-ms";

fn textbook() -> BreakerConfig {
    BreakerConfig::textbook(30 * SECOND).consecutive_failures(NonZeroU32::new(5))
}

/// Returns a route that sends its deadline to a healthy service, which takes 300 ms.
fn gateway(breaker: BreakerConfig, forwards_headers: bool) -> Router {
    let quotes = Router::new().route("/", get(|| sleep(300 * MS)));
    let quotes = quotes.layer(Stack::server("quotes").read_deadline().build().unwrap());
    // As over a socket, the two services share no task and no extensions.
    let network = service_fn(move |mut request: Request<String>| {
        request.extensions_mut().clear();
        let call = tokio::spawn(quotes.clone().oneshot(request));
        async {
            let mut response = call.await?.unwrap();
            response.extensions_mut().clear();
            io::Result::Ok(response)
        }
    });
    let stack = Stack::client("quotes")
        .breaker(breaker)
        .send_deadline(DeadlineClientConfig::default());
    let client = stack.build().unwrap().boxed(network);
    let handler = async move |headers: HeaderMap| {
        let mut request = Request::new(String::new());
        if forwards_headers {
            *request.headers_mut() = headers;
        }
        let result = client.oneshot(request).await;
        result.map_or(StatusCode::SERVICE_UNAVAILABLE, |response| {
            response.status()
        })
    };
    Router::new().route("/", get(handler))
}

async fn status_after_five_impatient_callers(app: &Router) -> u16 {
    for _ in 0..5 {
        status(app, request("/", &[(DEADLINE, "100")])).await;
    }
    status(app, request("/", &[])).await
}

#[tokio::test(start_paused = true)]
async fn five_short_deadlines_open_only_a_textbook_circuit() {
    for (breaker, expected) in [(textbook(), 503), (BreakerConfig::default(), 200)] {
        let app =
            gateway(breaker, false).layer(Stack::server("edge").read_deadline().build().unwrap());
        assert_eq!(status_after_five_impatient_callers(&app).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn circuit_stays_closed_if_the_edge_drops_the_deadlines() {
    for (forwards_headers, expected) in [(false, 200), (true, 503)] {
        let stack = Stack::server("edge").map_deadline(|layer| layer.formats([]));
        let app = gateway(textbook(), forwards_headers).layer(stack.build().unwrap());
        assert_eq!(status_after_five_impatient_callers(&app).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_body_outlasts_the_timeout_but_not_the_deadline() {
    let trickle = async || {
        Body::from_stream(stream::iter(0..4).then(|_| async {
            sleep(10 * SECOND).await;
            Ok::<_, Infallible>("chunk")
        }))
    };
    let builder = || Stack::client("orders").timeout(SECOND);
    let server: Router = Router::new().route("/", get(trickle));
    let with_timeout = builder().build().unwrap().boxed(server.clone());
    let with_deadline = builder()
        .deadline(2 * SECOND)
        .build()
        .unwrap()
        .boxed(server);
    for (client, is_whole, seconds) in [(with_timeout, true, 40), (with_deadline, false, 2)] {
        let start = Instant::now();
        let response = client.oneshot(Request::new(String::new())).await.unwrap();
        assert_eq!(response.into_body().collect().await.is_ok(), is_whole);
        assert_eq!(start.elapsed(), seconds * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn late_rollback_is_sent_only_without_the_deadline() {
    for (passes_deadline, sent) in [(true, 0), (false, 1)] {
        let stack: FunctionStack = Stack::plain_client("db").build().unwrap().into();
        let runs = Runs::default();
        let counter = runs.clone();
        let rollback = async move {
            sleep(2 * SECOND).await;
            let send = || {
                counter.add();
                ready(io::Result::Ok(()))
            };
            drop(stack.run(send).await);
        };
        let handler = async {
            if passes_deadline {
                tokio::spawn(Deadline::current().unwrap().scope(rollback));
            } else {
                tokio::spawn(rollback);
            }
        };
        Deadline::within(SECOND).scope(handler).await;
        sleep(3 * SECOND).await;
        assert_eq!(runs.take(), sent);
    }
}
