//! Each test follows the advice of a line, and sees that it works.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use http::{Request, Response};
use mainstay::Ratio;
use mainstay::grpc::IdempotentMethods;
use mainstay::retry::{Resend, RetryConfig, RetryLayer, TokenBudget, TokenConfig};
use mainstay::stack::Stack;
use test_support::connection::connection;
use test_support::{Events, MS, SECOND};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Server};
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};

use crate::fixtures::{Web, assert_logged, lines, name, request, send, web};

/// Counts the requests that reach a service.
#[derive(Clone, Default)]
struct Runs(Arc<AtomicU32>);

impl Runs {
    fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self, transport: Web) -> Web {
        let runs = self.clone();
        Web::new(transport.map_request(move |request| {
            runs.add();
            request
        }))
    }

    /// Makes a call, and returns the number of its attempts.
    async fn of<S: Service<R>, R>(&self, client: S, request: R) -> u32 {
        drop(client.oneshot(request).await);
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// Returns how often a client's stack sends a POST.
async fn sends_of_post(config: RetryConfig, transport: Web) -> u32 {
    let runs = Runs::default();
    let stack = Stack::client(name()).timeout(SECOND).retry(config);
    let client = stack.build().unwrap().service(runs.count(transport));
    runs.of(client, request("POST", &[])).await
}

#[tokio::test(start_paused = true)]
async fn post_that_the_service_declined_names_resend() {
    let asks_for_wait = &[("retry-after", "1")];
    for (transport, resend) in [
        (web(MS, 429, &[]), Resend::RateLimited),
        (web(MS, 403, asks_for_wait), Resend::RateLimited),
        (web(MS, 529, &[]), Resend::Rejected),
    ] {
        let events = Events::capture();
        let config = RetryConfig::default();
        assert_eq!(sends_of_post(config.clone(), transport.clone()).await, 1);
        assert_logged(&events, &format!("set `resend` to `{resend:?}`"));
        assert!(!lines(&events).concat().contains("retry_methods"));

        let config = config.resend(resend);
        assert_eq!(sends_of_post(config.clone(), transport).await, 3);
        // A POST that times out may have run.
        assert_eq!(sends_of_post(config, web(2 * SECOND, 200, &[])).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn layer_that_ignores_keys_names_resend_after_a_429() {
    let events = Events::capture();
    let layer = RetryLayer::http(name(), 3).unwrap().ignore_keys();
    let service = layer.layer(web(MS, 429, &[]).map_err(BoxError::from));
    send(service, [request("POST", &[])]).await;
    assert_logged(&events, "set `resend` to `RateLimited`");
}

#[tokio::test(start_paused = true)]
async fn post_that_may_have_run_names_its_method_and_a_key() {
    let (events, runs) = (Events::capture(), Runs::default());
    let transport = runs.count(web(MS, 502, &[]));
    let stack = Stack::client(name()).build().unwrap();
    let client = stack.service(transport.clone());
    assert_eq!(runs.of(client.clone(), request("POST", &[])).await, 1);
    assert_logged(&events, "list a read in `retry_methods` (HTTP)");
    assert_logged(&events, "give a write a key (HTTP)");
    assert!(!lines(&events).concat().contains("resend"));

    let keyed = request("POST", &[("idempotency-key", "order-1")]);
    assert_eq!(runs.of(client, keyed).await, 3);
    let stack = Stack::client(name()).retry_methods(["POST"]);
    let client = stack.build().unwrap().service(transport);
    assert_eq!(runs.of(client, request("POST", &[])).await, 3);
}

/// Returns a channel to a server that responds with `UNAVAILABLE`.
fn unavailable_server(runs: &Runs) -> Channel {
    let (channel, incoming) = connection();
    let runs = runs.clone();
    let service = service_fn(move |_: Request<Body>| {
        runs.add();
        let response: Response<Body> = Status::unavailable("down").into_http();
        async { Ok::<_, Infallible>(response) }
    });
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    channel
}

#[tokio::test(start_paused = true)]
async fn grpc_call_names_the_lists_of_reads_and_of_writes() {
    const METHOD: &str = "/shop.Stock/Reserve";
    let (events, runs) = (Events::capture(), Runs::default());
    let channel = unavailable_server(&runs);
    let call = || Request::post(METHOD).body(Body::empty()).unwrap();
    let stack = |reads| Stack::tonic_client(name(), reads);

    let unlisted = stack(IdempotentMethods::default()).build().unwrap();
    assert_eq!(runs.of(unlisted.boxed(channel.clone()), call()).await, 1);
    assert_logged(&events, "`IdempotentMethods` (gRPC)");
    assert_logged(&events, "list it in a stack's `keyed_writes` (gRPC)");

    let write = stack(IdempotentMethods::default()).keyed_writes([METHOD]);
    let write = write.build().unwrap();
    assert_eq!(runs.of(write.boxed(channel.clone()), call()).await, 3);
    let read = stack(IdempotentMethods::new([METHOD]).unwrap());
    let read = read.build().unwrap();
    assert_eq!(runs.of(read.boxed(channel), call()).await, 3);
}

/// Lets 40 calls fail at once, and returns the number of their retries.
async fn retries_of_a_burst(layer: &RetryLayer) -> u64 {
    let before = layer.handle().snapshot().further_attempts();
    let fails = service_fn(async |()| Err::<(), BoxError>("down".into()));
    send(layer.layer(fails), [(); 40]).await;
    layer.handle().snapshot().further_attempts() - before
}

#[tokio::test(start_paused = true)]
async fn exhausted_budget_names_the_settings_that_enlarge_it() {
    let small = || {
        RetryConfig::default()
            .attempts(2)
            .budget_ratio(Ratio::ZERO)
            .budget_floor(1)
            .budget_reserve(5)
    };
    for larger in [
        small().budget_ratio(Ratio::ONE),
        small().budget_floor(4),
        small().budget_reserve(200),
    ] {
        let events = Events::capture();
        let layer = RetryLayer::new(name(), RetryConfig::default()).unwrap();
        layer.handle().reconfigure(small()).unwrap();
        assert_eq!(retries_of_a_burst(&layer).await, 11);
        let settings = "`budget_ratio` is 0, `budget_floor` is 1 and `budget_reserve` is 5";
        assert_logged(&events, &format!("are not retried; {settings}"));

        let layer = RetryLayer::new(name(), larger).unwrap();
        assert!(retries_of_a_burst(&layer).await > 11);
    }
}

#[tokio::test(start_paused = true)]
async fn budget_from_the_code_is_not_blamed_on_the_settings() {
    let events = Events::capture();
    let budget = TokenBudget::new(TokenConfig::default().capacity(50)).unwrap();
    let layer = RetryLayer::new(name(), 2).unwrap().budget(budget);
    retries_of_a_burst(&layer).await;
    assert_logged(&events, "the budget is the one from `RetryLayer::budget`");
    assert!(!lines(&events).concat().contains("budget_ratio"));
}
