//! The ways of the README, a cache hit and a balanced call, each beside other crates.

use std::hint::black_box;
use std::io;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use bytes::Bytes;
use http::{HeaderMap, Request, Uri};
use http_body_util::Full;
use http_cache_reqwest::{Cache, CacheMode, HttpCache, HttpCacheOptions, MokaManager};
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::cache::{CacheConfig, CacheLayer};
use mainstay::stack::{ClientStack, FunctionStack, SendWith, Stack};
use reqwest::{Client, Response, Url};
use reqwest_middleware::{ClientBuilder, Middleware};
use reqwest_retry::RetryTransientMiddleware;
use reqwest_retry::policies::ExponentialBackoff;
use tower::ServiceExt;
use tower::balance::p2c;
use tower::buffer::Buffer;
use tower::discover::ServiceList;
use tower::load::{CompleteOnResponse, PeakEwmaDiscover};

use crate::clients::{LIMIT, MakeClient, bare, calls};
use crate::servers::RESPONSE;

/// A `GET` of reqwest over a socket.
pub fn reqwest() -> Vec<(&'static str, MakeClient)> {
    let stack = || Stack::client("payments").timeout(LIMIT).build();
    let stack = || stack().expect("valid");
    let retries = || {
        let policy = ExponentialBackoff::builder().build_with_max_retries(2);
        RetryTransientMiddleware::new_with_policy(policy)
    };
    let alone = |client: Client, url, headers| client.get(url).headers(headers).send();
    let backon = move |client: Client, url: Url, headers: HeaderMap| {
        let send = move || alone(client.clone(), url.clone(), headers.clone());
        send.retry(ExponentialBuilder::default())
    };
    vec![
        ("reqwest alone", requests(None, |client| client, alone)),
        (
            "reqwest-retry with reqwest's timeout",
            chain(Some(LIMIT), retries()),
        ),
        ("reqwest-retry", chain(None, retries())),
        ("backon", requests(None, |client| client, backon)),
        ("**`send_with`**", send_with(stack().into())),
        ("**the middleware**", chain(None, stack())),
        (
            "the middleware as a `ClientStack`",
            chain(None, ClientStack::from(stack())),
        ),
    ]
}

/// Calls that need no socket: a function that is ready, and a response that is stored.
pub fn local() -> Vec<(&'static str, MakeClient)> {
    async fn query() -> io::Result<u32> {
        Ok(black_box(7))
    }
    let typed = || {
        Stack::plain_client("db")
            .retry(3)
            .timeout(LIMIT)
            .build()
            .expect("valid")
    };
    let erased: &FunctionStack = Box::leak(Box::new(typed().into()));
    let typed = &*Box::leak(Box::new(typed()));
    let cache = CacheLayer::http("catalog", CacheConfig::default()).expect("valid");
    let cached = Stack::client("catalog")
        .cache(cache.scope(|_| ""))
        .build()
        .expect("valid");
    let theirs = Cache(HttpCache {
        mode: CacheMode::Default,
        manager: MokaManager::default(),
        options: HttpCacheOptions::default(),
    });
    vec![
        ("a task with the function alone", function(query)),
        (
            "backon",
            function(|| query.retry(ExponentialBuilder::default())),
        ),
        ("**`FunctionStack::run`**", function(|| erased.run(query))),
        ("`StackLayer::run`", function(|| typed.run(query))),
        ("a cache hit of http-cache-reqwest", chain(None, theirs)),
        ("**a cache hit of `send_with`**", send_with(cached.into())),
    ]
}

/// One of three endpoints, which share hyper's client. Each thread has a balancer of its own.
pub fn balancers() -> Vec<(&'static str, MakeClient)> {
    let tower: MakeClient = Box::new(|transport| {
        let list = ServiceList::new([(); 3].map(|()| transport.clone()));
        let (first, decay) = (Duration::from_millis(30), Duration::from_secs(10));
        let done = CompleteOnResponse::default();
        let loads = PeakEwmaDiscover::new::<Request<Full<Bytes>>>(list, first, decay, done);
        calls(Buffer::new(p2c::Balance::new(loads), 1024).boxed_clone())
    });
    let ours: MakeClient = Box::new(|transport| {
        let endpoints = ["a", "b", "c"].map(|name| Endpoint::new(name, transport.clone()));
        calls(Balance::http("stock", endpoints, BalanceConfig::default()).expect("valid"))
    });
    vec![
        ("hyper's client alone", bare()),
        ("tower: power of two choices by peak EWMA, buffer", tower),
        ("**`Balance`**", ours),
    ]
}

fn function<F, E>(call: impl Fn() -> F + Copy + Send + Sync + 'static) -> MakeClient
where
    F: Future<Output = Result<u32, E>> + Send + 'static,
{
    let task = move || async move { assert_eq!(call().await.ok(), Some(7)) };
    Box::new(move |_| Box::new(move |_, _| tokio::spawn(task())))
}

fn send_with(stack: ClientStack) -> MakeClient {
    let send = |(client, stack): (Client, ClientStack), url, headers| async move {
        client.get(url).headers(headers).send_with(&stack).await
    };
    requests(None, move |client| (client, stack.clone()), send)
}

fn chain(timeout: Option<Duration>, middleware: impl Middleware) -> MakeClient {
    let middleware: std::sync::Arc<dyn Middleware> = std::sync::Arc::new(middleware);
    let build = move |client| {
        ClientBuilder::new(client)
            .with_arc(middleware.clone())
            .build()
    };
    requests(timeout, build, |client, url, headers| {
        client.get(url).headers(headers).send()
    })
}

/// Gives each thread a client of reqwest, which `wrap` can put into another.
fn requests<C, F, E>(
    timeout: Option<Duration>,
    wrap: impl Fn(Client) -> C + Send + Sync + 'static,
    send: impl Fn(C, Url, HeaderMap) -> F + Copy + Send + Sync + 'static,
) -> MakeClient
where
    C: Clone + Send + 'static,
    F: Future<Output = Result<Response, E>> + Send + 'static,
    E: std::fmt::Debug,
{
    Box::new(move |_hyper| {
        let builder = timeout
            .into_iter()
            .fold(Client::builder(), |it, limit| it.timeout(limit));
        let client = wrap(builder.no_proxy().build().expect("a client"));
        Box::new(move |uri: Uri, headers| {
            let (client, url) = (client.clone(), uri.to_string().parse().expect("valid"));
            tokio::spawn(async move {
                let response = send(client, url, headers).await.expect("a response");
                assert_eq!(response.status(), 200);
                assert_eq!(response.bytes().await.expect("a body"), RESPONSE);
            })
        })
    })
}
