//! A user's own layers around the call and around each attempt.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::{Registry, Stack};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Attempt, Kind, Rejection, StackError};
use serde_json::json;
use tower::layer::layer_fn;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, Service, ServiceBuilder, ServiceExt, service_fn};

const SECOND: Duration = Duration::from_secs(1);

type Log = Arc<Mutex<Vec<String>>>;

/// Logs its name for each request, with the attempt and the header that the stack has set so far.
#[derive(Clone)]
struct Mark<S>(&'static str, Log, S);

impl<S: Service<Request<String>>> Service<Request<String>> for Mark<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.2.poll_ready(cx)
    }

    fn call(&mut self, request: Request<String>) -> S::Future {
        let attempt = Attempt::current().map_or(0, Attempt::number);
        let is_traced = request.headers().contains_key("traceparent");
        let trace = if is_traced { " traced" } else { "" };
        let line = format!("{} {attempt}{trace}", self.0);
        self.1.lock().unwrap().push(line);
        self.2.call(request)
    }
}

fn mark<S>(name: &'static str, log: &Log) -> impl Layer<S, Service = Mark<S>> + Clone + use<S> {
    let log = Arc::clone(log);
    layer_fn(move |inner| Mark(name, Arc::clone(&log), inner))
}

/// Fails the first two attempts of each call, and logs the key of each attempt.
fn flaky(keys: &Log) -> BoxCloneSyncService<Request<String>, Response<String>, Infallible> {
    let keys = Arc::clone(keys);
    BoxCloneSyncService::new(service_fn(move |request: Request<String>| {
        let key = request.headers().get("idempotency-key");
        let key = key.map(|key| key.to_str().unwrap().to_owned());
        keys.lock().unwrap().extend(key);
        let mut response = Response::new(String::new());
        if Attempt::current().is_some_and(|attempt| attempt.number() < 3) {
            *response.status_mut() = StatusCode::BAD_GATEWAY;
        }
        std::future::ready(Ok(response))
    }))
}

fn request(method: &str) -> Request<String> {
    let request = Request::builder().method(method);
    request.body(String::new()).unwrap()
}

fn taken(log: &Log) -> Vec<String> {
    std::mem::take(&mut log.lock().unwrap())
}

#[tokio::test(start_paused = true)]
async fn own_layers_work_with_retries_registry_and_boxed() -> Result<(), BoxError> {
    let (log, registry) = (Log::default(), Registry::new());
    let stack = Stack::client("stock")
        .around_attempt(mark("sign", &log))
        .around_call(mark("cache", &log))
        .deadline(60 * SECOND)
        .trace()
        .around_call(mark("id", &log))
        .around_attempt(mark("fault", &log))
        .registry(&registry)
        .build()?;
    let client = stack.boxed(flaky(&Log::default()));
    registry.apply(json!({ "stock": { "retry": { "attempts": 2 } } }))?;
    let response = client.oneshot(request("GET")).await?;
    assert_eq!(response.status(), StatusCode::BAD_GATEWAY);
    let expected = [
        "cache 0",
        "id 0",
        "sign 1 traced",
        "fault 1 traced",
        "sign 2 traced",
        "fault 2 traced",
    ];
    assert_eq!(taken(&log), expected);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn layer_that_hangs_in_an_attempt_is_timed_out() -> Result<(), BoxError> {
    let hangs = ServiceBuilder::new().then(|result| async {
        std::future::pending::<()>().await;
        result
    });
    let stack = Stack::client("stock").timeout(SECOND).around_attempt(hangs);
    let client = stack.build()?.service(flaky(&Log::default()));
    let error: mainstay::Error<Infallible> = client.oneshot(request("GET")).await.unwrap_err();
    assert_eq!(error.rejection().map(Rejection::kind), Some(Kind::Timeout));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn added_layer_follows_the_settings_file() -> Result<(), BoxError> {
    let registry = Registry::new();
    let rate = RateLayer::http("stock", Rate::per_second(100))?;
    let stack = Stack::client("stock").part(rate.handle()).around_call(rate);
    let stack = stack.registry(&registry).build()?;
    let client = stack.boxed(flaky(&Log::default()));
    let limits = json!({ "limits": [{ "count": 1, "period": "1h" }] });
    registry.apply(json!({ "stock": { "rate": limits } }))?;
    client.clone().oneshot(request("GET")).await?;
    let error = client.oneshot(request("GET")).await.unwrap_err();
    let kind = error.rejection().map(Rejection::kind);
    assert_eq!(kind, Some(Kind::RateLimited));
    Ok(())
}

#[test]
fn second_layer_of_a_kind_is_an_error_in_any_order() -> Result<(), BoxError> {
    let timeout = TimeoutLayer::new("stock", SECOND)?;
    let stack = || Stack::client("stock").part(timeout.handle());
    let wrong = stack().build().unwrap_err();
    assert_eq!((wrong.field(), wrong.value()), ("part", "timeout"));
    stack().without_timeout().build()?;

    let hedge = mainstay::hedge::HedgeConfig::default();
    let own = mainstay::hedge::HedgeLayer::new("stock", hedge.clone())?;
    let stack = Stack::client("stock").part(own.handle()).hedge(hedge);
    assert_eq!(stack.build().unwrap_err().value(), "hedge");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn own_error_keeps_the_layers_in_either_order() -> Result<(), BoxError> {
    let log = Log::default();
    let transport = || flaky(&Log::default()).map_err(BoxError::from);
    let early = Stack::client("stock").own_error();
    let early = early.around_attempt(mark("sign", &log)).build()?;
    let late = Stack::client("stock").around_attempt(mark("sign", &log));
    let late = late.own_error().build()?;
    for client in [early.boxed(transport()), late.boxed(transport())] {
        let response: Result<_, BoxError> = client.oneshot(request("POST")).await;
        response?;
        assert_eq!(taken(&log), ["sign 1"]);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn post_gets_one_key_for_all_its_attempts() -> Result<(), BoxError> {
    let keys = Log::default();
    let stack = Stack::client("payments").idempotency_keys().build()?;
    let client = stack.boxed(flaky(&keys));
    let mut of_calls = Vec::new();
    for _ in 0..2 {
        let response = client.clone().oneshot(request("POST")).await?;
        assert_eq!(response.status(), StatusCode::OK);
        let keys = taken(&keys);
        assert_eq!(keys, [keys[0].as_str(); 3]);
        of_calls.push(keys);
    }
    assert_ne!(of_calls[0], of_calls[1]);

    let mut own = request("POST");
    own.headers_mut().insert("idempotency-key", "7".parse()?);
    client.clone().oneshot(own).await?;
    client.oneshot(request("GET")).await?;
    assert_eq!(taken(&keys), ["7"; 3]);
    Ok(())
}
