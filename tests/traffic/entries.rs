//! Compares the ways into a stack: a middleware of reqwest and `run_if`, each with a tower service.

use std::fmt::Write as _;
use std::future::ready;
use std::io;
use std::sync::{Arc, LazyLock, Mutex};

use bytes::Bytes;
use futures::FutureExt;
use hyper_util::client::legacy::connect::HttpConnector;
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer};
use mainstay::retry::{ByClone, RetryConfig};
use mainstay::stack::{CallError, PlainClient, StackLayer};
use mainstay::{Rejection, Rng};
use reqwest_middleware::{ClientBuilder, Error, Middleware, Next};
use test_support::refusing_address;
use tokio::runtime::Runtime;
use tower::layer::layer_fn;
use tower::{BoxError, ServiceExt, service_fn};

use crate::lab::stacks::{LIMIT, RECOMMENDED, Stack};
use crate::lab::{self, Remote, Request, Response};
use crate::{FEWER_SUCCESSES, named, one_in, table};

/// Starts a stack with the settings and the random numbers of the lab's recommended client.
macro_rules! seeded {
    ($kind:ident, $rng:ident) => {
        mainstay::stack::Stack::$kind("peer")
            .timeout(LIMIT)
            .map_retry(|retry| retry.rng($rng.clone()))
            .map_breaker(|breaker| breaker.rng($rng))
    };
}

fn deadline_header() -> DeadlineClientLayer {
    DeadlineClientLayer::new("peer", DeadlineClientConfig::default()).unwrap()
}

fn through_middleware(remote: Remote, rng: Rng) -> Remote {
    let stack = seeded!(client, rng).around_attempt(deadline_header());
    let client = ClientBuilder::new(CLOSED.client.clone())
        .with(stack.build().unwrap())
        .with(Network(Mutex::new(remote)))
        .build();
    let send = async move |request: Request| {
        let (head, ()) = request.into_parts();
        let path = head.uri.path_and_query().unwrap();
        let request = client.request(head.method, format!("{}{path}", CLOSED.url));
        match request.headers(head.headers).send().await {
            Ok(response) => Ok(http::Response::from(response).map(|_| Bytes::new())),
            Err(Error::Middleware(error)) => Err(error.downcast::<Rejection>()?.into()),
            Err(error) => Err(BoxError::from(error)),
        }
    };
    service_fn(move |request| {
        let send = send.clone();
        async move { send(request).await }
    })
    .boxed_clone()
}

/// The last middleware, which calls the lab's service in place of reqwest's client.
struct Network(Mutex<Remote>);

#[async_trait::async_trait]
impl Middleware for Network {
    async fn handle(
        &self,
        request: reqwest::Request,
        _: &mut http::Extensions,
        _: Next<'_>,
    ) -> Result<reqwest::Response, Error> {
        // As reqwest does, this holds the body until the attempt ends.
        let (head, _body) = http::Request::try_from(request)?.into_parts();
        let remote = self.0.lock().unwrap().clone();
        let call = remote.oneshot(Request::from_parts(head, ()));
        match call.await {
            Ok(response) => Ok(response.into()),
            Err(error) => {
                assert!(error.is::<io::Error>(), "{error}");
                Err(CLOSED.connect_error().into())
            }
        }
    }
}

/// A local port that refuses connections. Only reqwest can make its error for that.
struct ClosedPort {
    url: String,
    client: reqwest::Client,
    runtime: Runtime,
}

static CLOSED: LazyLock<ClosedPort> = LazyLock::new(|| {
    let url = format!("http://{}", refusing_address());
    let runtime = Runtime::new().unwrap();
    // The client repeats the error of one real attempt, because each takes 2 s on Windows.
    let attempt = HttpConnector::new().oneshot(url.parse().unwrap());
    let refused = Arc::new(block_on(&runtime, attempt).unwrap_err());
    let connect = layer_fn(move |_| {
        let refused = Arc::clone(&refused);
        service_fn(move |_| ready(Err(BoxError::from(Arc::clone(&refused)))))
    });
    let client = reqwest::Client::builder().no_proxy();
    ClosedPort {
        url,
        client: client.connector_layer(connect).build().unwrap(),
        runtime,
    }
});

impl ClosedPort {
    fn connect_error(&self) -> reqwest::Error {
        block_on(&self.runtime, self.client.get(&self.url).send()).unwrap_err()
    }
}

/// Runs `work` on another runtime. Blocks, so that no virtual time passes.
fn block_on<T: Send + 'static>(
    runtime: &Runtime,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let (done, result) = std::sync::mpsc::channel();
    runtime.spawn(async move { done.send(work.await) });
    result.recv().unwrap()
}

/// The error of a function that calls the lab's service.
#[derive(Debug)]
enum Failed {
    Status(Box<Response>),
    Other(BoxError),
}

impl Failed {
    fn is_transient(&self) -> bool {
        match self {
            Self::Status(response) => !lab::counts_as_success(response.status()),
            Self::Other(_) => true,
        }
    }

    fn into_result(error: mainstay::Error<Self>) -> Result<Response, BoxError> {
        match error {
            mainstay::Error::Inner(Self::Status(response)) => Ok(*response),
            mainstay::Error::Inner(Self::Other(error)) => Err(error),
            mainstay::Error::Rejected(rejection) => Err(rejection.into()),
        }
    }
}

async fn function(remote: Remote, request: Request) -> Result<Response, Failed> {
    let response = remote.oneshot(request).await.map_err(Failed::Other)?;
    if response.status().is_success() {
        return Ok(response);
    }
    Err(Failed::Status(Box::new(response)))
}

fn plain(remote: Remote, rng: Rng) -> (Remote, StackLayer<PlainClient>) {
    let remote = tower::Layer::layer(&deadline_header(), remote).boxed_clone();
    let reads = RetryConfig::default().retry_timeouts(true);
    let stack = seeded!(plain_client, rng).retry(reads);
    let stack = stack.map_retry(|retry| retry.replay(ByClone));
    (remote, stack.build().unwrap())
}

fn through_run_if(remote: Remote, rng: Rng) -> Remote {
    let (remote, stack) = plain(remote, rng);
    service_fn(move |request: Request| {
        let (remote, stack) = (remote.clone(), stack.clone());
        async move {
            let call = move || function(remote.clone(), request.clone());
            let result = stack.run_if(Failed::is_transient, call).await;
            result
                .map_err(CallError::into_error)
                .or_else(Failed::into_result)
        }
    })
    .boxed_clone()
}

/// The same function and the same rule for errors, as a tower service.
fn through_plain_service(remote: Remote, rng: Rng) -> Remote {
    let (remote, stack) = plain(remote, rng);
    let service = service_fn(move |request| function(remote.clone(), request));
    let service = service.map_result(|result| match result {
        Err(Failed::Status(response)) if lab::counts_as_success(response.status()) => Ok(*response),
        other => other,
    });
    let service = stack.service(service);
    service_fn(move |request| {
        let call = service.clone().oneshot(request);
        call.map(|result| result.or_else(Failed::into_result))
    })
    .boxed_clone()
}

type Client = fn(Remote, Rng) -> Remote;

fn assert_same_success_rate(service: Client, other: Client, picks: impl Fn(usize) -> bool) {
    let scenarios = named(picks);
    let stacks = [service, other].map(|client| Stack {
        client,
        ..RECOMMENDED
    });
    let runs = lab::run_all(&scenarios, &stacks);
    let mut faults = String::new();
    for (scenario, reports) in scenarios.iter().zip(&runs) {
        if (reports[0].answered() - reports[1].answered()).abs() > FEWER_SUCCESSES {
            writeln!(faults, "{}: other answers", scenario.name).unwrap();
        }
    }
    println!("{}", table(&scenarios, &runs));
    assert_eq!(faults, "");
}

#[test]
fn middleware_succeeds_as_often_as_the_tower_service() {
    assert_same_success_rate(RECOMMENDED.client, through_middleware, one_in(1, 19, 24));
}

#[test]
fn run_if_succeeds_as_often_as_the_tower_service() {
    assert_same_success_rate(through_plain_service, through_run_if, one_in(1, 21, 24));
}
