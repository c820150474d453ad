//! `retry_timeouts(false)`, with each kind of time limit.

use std::assert_matches;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mainstay::grpc::{self, IdempotentMethods};
use mainstay::http::CollectBodyLayer;
use mainstay::retry::{RetryConfig, RetryLayer, Stop};
use mainstay::stack::{FunctionStack, SendWith as _, Stack};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Deadline, Executed, Kind, Rejection};
use reqwest::{ClientBuilder, RequestBuilder};
use test_support::{MS, SECOND};
use tonic::transport::Endpoint;
use tower::layer::layer_fn;
use tower::{BoxError, Layer, Service, ServiceBuilder, ServiceExt as _, service_fn};

use crate::mock::{Act, Mock};

const LIMIT: Duration = Duration::from_millis(50);

fn config(retry_timeouts: bool) -> RetryConfig {
    RetryConfig::default()
        .base_delay(MS)
        .retry_timeouts(retry_timeouts)
}

/// Returns the attempts of one call to `service`, with the setting on and off.
async fn attempts_of<S>(service: S) -> [u64; 2]
where
    S: Service<(), Error: mainstay::StackError> + Clone,
{
    let mut attempts = [0; 2];
    for (attempts, is_on) in attempts.iter_mut().zip([true, false]) {
        let retry = RetryLayer::new("bank", config(is_on)).unwrap();
        assert!(retry.layer(service.clone()).oneshot(()).await.is_err());
        *attempts = 1 + retry.handle().snapshot().further_attempts();
    }
    attempts
}

async fn hang((): ()) -> io::Result<()> {
    pending().await
}

fn timeout() -> TimeoutLayer {
    TimeoutLayer::new("bank", LIMIT).unwrap()
}

#[tokio::test(start_paused = true)]
async fn our_timeout_and_that_of_tower_are_covered() {
    let ours = (timeout(), mainstay::error::layer()).layer(service_fn(hang));
    assert_eq!(attempts_of(ours.clone()).await, [3, 1]);
    let boxed = ServiceBuilder::new().buffer(8).service(ours);
    assert_eq!(attempts_of(boxed).await, [3, 1]);
    let of_tower = ServiceBuilder::new().timeout(LIMIT).service_fn(hang);
    assert_eq!(attempts_of(of_tower).await, [3, 1]);
}

#[tokio::test(start_paused = true)]
async fn other_failures_and_unsent_attempts_are_retried() {
    let reset = service_fn(async |()| Err::<(), BoxError>("connection reset".into()));
    assert_eq!(attempts_of(reset).await, [3, 3]);
    let unsent = service_fn(async |()| {
        let rejection = Rejection::new(Kind::Timeout, Executed::No, "bank".into());
        Err::<(), BoxError>(rejection.into())
    });
    assert_eq!(attempts_of(unsent).await, [3, 3]);
}

/// The API docs list these cases.
#[tokio::test(start_paused = true)]
async fn own_and_wrapped_timeouts_are_not_covered() {
    let own = service_fn(async |()| {
        let result = tokio::time::timeout(LIMIT, hang(())).await;
        result.map_err(BoxError::from)
    });
    assert_eq!(attempts_of(own).await, [3, 3]);
    let wrapped = ServiceBuilder::new().layer(mainstay::error::layer());
    let wrapped = wrapped.timeout(LIMIT).service_fn(hang);
    assert_eq!(attempts_of(wrapped).await, [3, 3]);
}

#[tokio::test(start_paused = true)]
async fn call_stops_as_not_safe_with_its_timeout() {
    let retry = RetryLayer::new("bank", config(false)).unwrap();
    let service = (retry.clone(), timeout(), mainstay::error::layer()).layer(service_fn(hang));
    let error = service.oneshot(()).await.unwrap_err();
    assert_matches!(error, mainstay::Error::Rejected(it) if it.kind() == Kind::Timeout);
    assert_eq!(retry.handle().snapshot().stops(Stop::NotSafe), 1);
}

#[tokio::test(start_paused = true)]
async fn function_that_times_out_runs_once() {
    let stack = Stack::plain_client("bank").timeout(SECOND);
    let stack: FunctionStack = stack.retry(config(false)).build().unwrap().into();
    let runs = AtomicU32::new(0);
    let write = || {
        runs.fetch_add(1, SeqCst);
        hang(())
    };
    stack.run(write).await.unwrap_err();
    assert_eq!(runs.load(SeqCst), 1);
}

/// Calls a function that hangs, through a stack with this deadline.
async fn call_inner_stack(deadline: Duration) -> Result<(), BoxError> {
    let stack = Stack::plain_client("inner").deadline(deadline).build()?;
    Ok(FunctionStack::from(stack).run(|| hang(())).await?)
}

#[tokio::test(start_paused = true)]
async fn inner_deadline_is_covered_unless_nothing_was_sent() {
    let sent = service_fn(|()| call_inner_stack(SECOND));
    assert_eq!(attempts_of(sent).await, [3, 1]);
    let unsent = service_fn(|()| Deadline::within(Duration::ZERO).scope(call_inner_stack(SECOND)));
    assert_eq!(attempts_of(unsent).await, [3, 3]);
}

#[tokio::test(start_paused = true)]
async fn own_deadline_in_an_inner_stack_stops_as_deadline() {
    let retry = RetryLayer::new("bank", config(false)).unwrap();
    let service = retry.layer(service_fn(|()| call_inner_stack(9 * SECOND)));
    let call = Deadline::within(SECOND).scope(service.oneshot(()));
    call.await.unwrap_err();
    assert_eq!(retry.handle().snapshot().stops(Stop::Deadline), 1);
}

/// "Retry a write" in `docs/retry.md`.
#[tokio::test(start_paused = true)]
async fn write_with_both_rules_is_retried_only_if_unsent() {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset, TimedOut};

    let stack = Stack::plain_client("bank").retry(config(false));
    let stack: FunctionStack = stack.build().unwrap().into();
    let is_unsent = |error: &io::Error| error.kind() == ConnectionRefused;
    for (kind, expected) in [(ConnectionRefused, 3), (ConnectionReset, 1), (TimedOut, 1)] {
        let runs = AtomicU32::new(0);
        let write = || {
            runs.fetch_add(1, SeqCst);
            std::future::ready(io::Result::<()>::Err(kind.into()))
        };
        stack.run_if(is_unsent, write).await.unwrap_err();
        assert_eq!(runs.load(SeqCst), expected, "{kind}");
    }
}

fn builder() -> ClientBuilder {
    reqwest::Client::builder().no_proxy()
}

/// Returns the attempts of a GET to a server that always acts in one way, with the setting on and
/// off. They are counted in the client, because a busy server may not get them in time.
async fn requests_of(act: Act, get: impl Fn(&str) -> RequestBuilder) -> [u32; 2] {
    let mut attempts = [0; 2];
    for (attempts, is_on) in attempts.iter_mut().zip([true, false]) {
        let mock = Mock::start(vec![act.clone(); 3]).await;
        let retries = Arc::new(AtomicU32::new(0));
        let count = Arc::clone(&retries);
        let stack = Stack::client("api")
            .retry(config(is_on))
            .on_retry(move |_| _ = count.fetch_add(1, SeqCst))
            .around_attempt(CollectBodyLayer::new("api"));
        drop(get(&mock.url).send_with(&stack.build().unwrap()).await);
        *attempts = 1 + retries.load(SeqCst);
    }
    attempts
}

#[tokio::test]
async fn timeouts_of_reqwest_are_covered() {
    let of_client = |url: &str| builder().timeout(LIMIT).build().unwrap().get(url);
    let of_reads = |url: &str| builder().read_timeout(LIMIT).build().unwrap().get(url);
    let of_request = |url: &str| builder().build().unwrap().get(url).timeout(LIMIT);
    for act in [Act::Hang, Act::HangInBody] {
        assert_eq!(requests_of(act.clone(), of_client).await, [3, 1]);
        assert_eq!(requests_of(act.clone(), of_reads).await, [3, 1]);
        assert_eq!(requests_of(act, of_request).await, [3, 1]);
    }
}

#[tokio::test]
async fn connect_timeout_and_504_are_retried() {
    let never_connects = |url: &str| {
        let stall = layer_fn(|_| service_fn(|_| pending::<Result<_, BoxError>>()));
        let builder = builder().connector_layer(stall).connect_timeout(LIMIT);
        builder.build().unwrap().get(url)
    };
    assert_eq!(requests_of(Act::Hang, never_connects).await, [3, 3]);
    let plain = |url: &str| builder().build().unwrap().get(url);
    assert_eq!(requests_of(Act::Status(504), plain).await, [3, 3]);
}

#[tokio::test]
async fn timeout_of_a_tonic_endpoint_is_covered() {
    // The listener accepts connections, and never responds.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    for (is_on, expected) in [(true, 2), (false, 0)] {
        let reads = IdempotentMethods::new(["/kit.Kit/Get"]).unwrap();
        let retry = RetryLayer::grpc("kit", config(is_on))
            .unwrap()
            .replay(reads);
        let endpoint = Endpoint::from_shared(url.clone()).unwrap().timeout(LIMIT);
        let request = http::Request::post("/kit.Kit/Get").body(tonic::body::Body::empty());
        let service = grpc::channel(retry.clone()).layer(endpoint.connect_lazy());
        service.oneshot(request.unwrap()).await.unwrap_err();
        let retries = retry.handle().snapshot();
        assert_eq!(retries.further_attempts(), expected);
    }
}
