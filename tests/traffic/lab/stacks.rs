//! The stacks that are compared.

use std::convert::Infallible;

use bytes::Bytes;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use mainstay::http::RespondLayer;
use mainstay::rate::{RateConfig, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Preset;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{ConfigError, Rng, StackError};
use tower::{BoxError, Layer, ServiceBuilder, ServiceExt};

use super::{Remote, Request, Response, ms};

/// The layers of clients and gateways around their calls, and of servers around their handlers.
#[derive(Clone, Copy)]
pub(crate) struct Stack {
    pub(crate) client: fn(Remote, Rng) -> Remote,
    pub(crate) server: fn(Remote) -> Remote,
}

/// A client with only a timeout of this many milliseconds, and a server without layers.
macro_rules! only_limit {
    ($millis:literal) => {
        Stack {
            client: |remote, _| {
                ServiceBuilder::new()
                    .layer(tower::timeout::TimeoutLayer::new(ms($millis)))
                    .service(remote)
                    .boxed_clone()
            },
            server: |handler| handler,
        }
    };
}

macro_rules! preset {
    ($preset:ident) => {
        Stack {
            client: |remote, rng| {
                preset_client(Preset::$preset, remote, rng).expect("the preset is valid")
            },
            server: |handler| recommended_server(handler).expect("the defaults are valid"),
        }
    };
}

/// A client with only a timeout, and a server without layers.
pub(crate) const BARE: Stack = only_limit!(1_000);

/// The client and the server that the documentation recommends, with their defaults.
pub(crate) const RECOMMENDED: Stack = Stack {
    client: |remote, rng| recommended_client(remote, rng).expect("the defaults are valid"),
    server: |handler| recommended_server(handler).expect("the defaults are valid"),
};

/// The same in front of a service that limits the rate of each client, with the default limit.
pub(crate) const RATE_LIMITED: Stack = Stack {
    client: |remote, rng| {
        let limited = rate_limited(remote).expect("the defaults are valid");
        recommended_client(limited, rng).expect("the defaults are valid")
    },
    server: |handler| recommended_server(handler).expect("the defaults are valid"),
};

fn rate_limited(service: Remote) -> Result<Remote, BoxError> {
    Ok(ServiceBuilder::new()
        .map_err(|never: Infallible| match never {})
        .layer(RespondLayer::new())
        .layer(RateLayer::http("api", RateConfig::default())?)
        .service(service)
        .boxed_clone())
}

/// The presets of the builder, each beside a client with only the preset's limit.
pub(crate) const INTERACTIVE: [Stack; 2] = [only_limit!(3_000), preset!(Interactive)];
pub(crate) const CRITICAL: [Stack; 2] = [only_limit!(10_000), preset!(Critical)];
pub(crate) const BATCH: [Stack; 2] = [only_limit!(60_000), preset!(Batch)];

/// A server that handles 10 calls at once and queues 40, without and with shedding.
pub(crate) const SHEDDING: [Stack; 2] = [
    Stack {
        client: priority_client,
        server: |handler| limited_server(handler, BulkheadConfig::from(10).queue(40)),
    },
    Stack {
        client: priority_client,
        server: |handler| {
            let bulkhead = BulkheadConfig::from(10).queue(40).by_priority(true);
            let bulkhead = bulkhead.backlog_wait(ms(50)).backlog_after(ms(1000));
            limited_server(handler, bulkhead)
        },
    },
];

fn priority_client(remote: Remote, _: Rng) -> Remote {
    let config = DeadlineClientConfig::default().send_priority(true);
    ServiceBuilder::new()
        .layer(tower::timeout::TimeoutLayer::new(LIMIT))
        .layer(DeadlineClientLayer::new("peer", config).expect("the settings are valid"))
        .service(remote)
        .boxed_clone()
}

fn limited_server(handler: Remote, bulkhead: BulkheadConfig) -> Remote {
    let deadline = DeadlineServerConfig::default().trust_priority(true);
    ServiceBuilder::new()
        .map_err(|never: Infallible| match never {})
        .layer(RespondLayer::new())
        .layer(DeadlineServerLayer::new("api", deadline).expect("the settings are valid"))
        .layer(BulkheadLayer::http("api", bulkhead).expect("the settings are valid"))
        .service(handler)
        .boxed_clone()
}

fn preset_client(preset: Preset, remote: Remote, rng: Rng) -> Result<Remote, ConfigError> {
    let jitter = rng.clone();
    let stack = mainstay::stack::Stack::preset(preset, "peer")
        .map_retry(|retry| retry.rng(jitter))
        .map_breaker(|breaker| breaker.rng(rng))
        .without_body_timeout()
        .own_error()
        .build()?;
    let deadline = DeadlineClientLayer::new("peer", DeadlineClientConfig::default())?;
    Ok(stack.service(deadline.layer(remote)).boxed_clone())
}

/// The time limit of each attempt, in every stack.
pub(crate) const LIMIT: std::time::Duration = ms(1000);

fn recommended_client(remote: Remote, rng: Rng) -> Result<Remote, BoxError> {
    let limit = TimeoutConfig::default().limit(LIMIT);
    let deadline = DeadlineClientLayer::new("peer", DeadlineClientConfig::default())?;
    Ok(ServiceBuilder::new()
        .layer(RetryLayer::http("peer", RetryConfig::default())?.rng(rng.clone()))
        .layer(BulkheadLayer::http("peer", BulkheadConfig::default())?)
        .layer(BreakerLayer::http("peer", BreakerConfig::default())?.rng(rng))
        .layer(TimeoutLayer::http("peer", limit)?)
        .layer(deadline)
        .service(remote)
        .boxed_clone())
}

fn recommended_server(handler: Remote) -> Result<Remote, BoxError> {
    let deadline = DeadlineServerLayer::new("api", DeadlineServerConfig::default())?;
    Ok(ServiceBuilder::new()
        .map_err(|never: Infallible| match never {})
        .layer(RespondLayer::new())
        .layer(deadline)
        .layer(BulkheadLayer::http("api", BulkheadConfig::default())?)
        .layer(TimeoutLayer::http("api", TimeoutConfig::default())?)
        .service(handler)
        .boxed_clone())
}

/// A server that forwards each request to `next`, as if over a network connection. It receives only
/// the header fields of a request, and its callers receive its errors as a status.
pub(crate) fn gateway(next: Remote, stack: Stack) -> Remote {
    let server = (stack.server)(next);
    tower::service_fn(move |request: Request| {
        let (mut head, ()) = request.into_parts();
        head.extensions.clear();
        let reply = server.clone().oneshot(http::Request::from_parts(head, ()));
        let task = AbortOnDrop(tokio::spawn(reply));
        async move { Ok::<_, BoxError>(task.await?.unwrap_or_else(|error| of_error(&error))) }
    })
    .boxed_clone()
}

fn of_error(error: &BoxError) -> Response {
    let timed_out = error.is::<tower::timeout::error::Elapsed>() || error.rejection().is_some();
    let status = if timed_out { 504 } else { 502 };
    let response = http::Response::builder().status(status);
    response.body(Bytes::new()).expect("the status is valid")
}

/// Aborts the server's task when the caller leaves, as hyper does.
struct AbortOnDrop<T>(tokio::task::JoinHandle<T>);

impl<T> Future for AbortOnDrop<T> {
    type Output = Result<T, tokio::task::JoinError>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        std::pin::Pin::new(&mut self.0).poll(cx)
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
