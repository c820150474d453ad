//! The lines of a call that ends without a further attempt.

use std::future::pending;
use std::io;

use mainstay::rate::RateLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{FunctionStack, Preset, SendWith as _, Stack};
use mainstay::{Deadline, Rate};
use reqwest::dns::{Name, Resolve, Resolving};
use test_support::{Events, MS, SECOND, refusing_address};
use tower::{BoxError, Layer as _, Service as _, ServiceExt as _, service_fn};

use crate::fixtures::{Web, assert_logged, get, lines, name, request, send, web};

/// Makes a call through a client's stack, and returns its events.
async fn call(config: RetryConfig, method: &str, transport: Web) -> Events {
    let stack = Stack::client(name())
        .timeout(SECOND)
        .retry(config)
        .build()
        .unwrap();
    let events = Events::capture();
    let call = stack.service(transport).oneshot(request(method, &[]));
    drop(Deadline::within(5 * SECOND).scope(call).await);
    events
}

#[tokio::test(start_paused = true)]
async fn failed_call_names_the_setting_that_ended_its_retries() {
    let config = RetryConfig::default;
    let asks_for_wait = || web(MS, 503, &[("retry-after", "6")]);
    for (config, transport, text) in [
        (
            config(),
            web(MS, 502, &[]),
            "`attempts` is 3; last failure: the service responded with 502",
        ),
        (
            config().max_delay(2 * SECOND),
            asks_for_wait(),
            "the service requested (6s) is above `max_delay`, which is 2s",
        ),
        (config(), asks_for_wait(), "(6s) would exceed the deadline"),
        (
            config(),
            web(MS, 503, &[("x-should-retry", "false")]),
            "forbids a retry",
        ),
        (
            config().max_elapsed(500 * MS),
            web(900 * MS, 502, &[]),
            "`max_elapsed`, which is 500ms",
        ),
        (
            config().retry_timeouts(false),
            web(2 * SECOND, 200, &[]),
            "`retry_timeouts` is false",
        ),
    ] {
        assert_logged(&call(config, "GET", transport).await, text);
    }
}

#[tokio::test(start_paused = true)]
async fn post_that_may_have_run_is_logged_as_not_safe() {
    let events = call(RetryConfig::default(), "POST", web(MS, 502, &[])).await;
    assert_logged(&events, "not_safe: the request may have run");
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_not_failures_log_nothing() {
    for status in [200, 404] {
        let events = call(RetryConfig::default(), "POST", web(MS, status, &[])).await;
        assert_eq!(lines(&events), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn failure_inside_another_retry_layer_names_nested() {
    for is_on in [true, false] {
        let events = Events::capture();
        let inner = RetryLayer::new(name(), RetryConfig::default().enabled(is_on)).unwrap();
        let layers = (RetryLayer::new(name(), 2).unwrap(), inner);
        let fails = service_fn(async |()| Err::<(), BoxError>("secret".into()));
        send(layers.layer(fails), [()]).await;
        assert_eq!(lines(&events).concat().contains("`nested` is"), is_on);
        let message = "a failed call was left to an outer retry layer";
        assert_eq!(lines(&events).concat().contains(message), is_on);
    }
}

#[tokio::test]
async fn error_of_a_client_is_quoted_without_its_path_or_query() {
    let events = Events::capture();
    let stack = Stack::client(name()).retry(1).build().unwrap();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let url = format!("http://{}/secret?token=secret", refusing_address());
    let result = client.get(url).send_with(&stack).await;
    result.unwrap_err();
    assert_logged(&events, "error sending request");
    assert_logged(&events, "refused");
}

#[tokio::test(start_paused = true)]
async fn error_of_a_middleware_in_an_http_stack_is_not_quoted() {
    let fails = service_fn(async |_| Err(io::Error::other("a secret key")));
    let events = call(RetryConfig::default(), "POST", Web::new(fails)).await;
    assert_logged(&events, "last failure: an I/O error");
}

#[tokio::test(start_paused = true)]
async fn text_of_another_services_error_is_not_logged() {
    let events = Events::capture();
    let fails = service_fn(async |is_io| -> Result<(), BoxError> {
        if is_io {
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, "secret").into());
        }
        Err("a secret row".into())
    });
    for is_io in [false, true] {
        send(RetryLayer::new(name(), 2).unwrap().layer(fails), [is_io]).await;
    }
    assert_logged(&events, "not logged, because it may contain private data");
    assert_logged(&events, "I/O error: connection refused");
}

#[tokio::test(start_paused = true)]
async fn function_stack_logs_no_row_and_no_private_type() {
    let events = Events::capture();
    let stack: FunctionStack = Stack::plain_client(name()).retry(3).build().unwrap().into();
    for _ in 0..30 {
        let call = stack.run(async || Err::<(), _>(io::Error::other("a secret row")));
        call.await.unwrap_err();
    }
    let failure = "last failure: the function returned an error";
    assert_logged(
        &events,
        "`attempts` is 3; last failure: not logged, because",
    );
    assert_logged(&events, &format!("calls failed; {failure}"));
}

#[tokio::test(start_paused = true)]
async fn wait_of_an_inner_layer_is_not_blamed_on_the_service() {
    let events = Events::capture();
    let rate = RateLayer::http(name(), Rate::per_day(1)).unwrap();
    let stack = Stack::preset(Preset::Batch, name()).around_attempt(rate);
    let client = stack.build().unwrap().service(web(MS, 200, &[]));
    for _ in 0..2 {
        drop(client.clone().oneshot(get()).await);
    }
    assert_logged(&events, "the wait that an inner layer requested");
}

/// Fails for the host `unknown`, and hangs for any other.
struct BrokenResolver;

impl Resolve for BrokenResolver {
    fn resolve(&self, host: Name) -> Resolving {
        match host.as_str() {
            "unknown" => Box::pin(async { Err("a secret key".into()) }),
            _ => Box::pin(pending()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn error_of_a_client_is_quoted_without_a_foreign_source() {
    let client = reqwest::Client::builder().no_proxy().timeout(SECOND);
    let client = client.dns_resolver(BrokenResolver).build().unwrap();
    for (url, text) in [
        ("http://unknown", "dns error"),
        ("http://slow", "operation timed out"),
    ] {
        let events = Events::capture();
        let stack = Stack::client(name()).retry(1).build().unwrap();
        client.get(url).send_with(&stack).await.unwrap_err();
        assert_logged(&events, text);
    }
}

#[tokio::test(start_paused = true)]
async fn layer_that_is_enabled_during_a_call_does_not_blame_nested() {
    let layer = RetryLayer::new(name(), RetryConfig::default().enabled(false)).unwrap();
    let fails = service_fn(async |()| Err::<(), BoxError>("down".into()));
    let call = layer.layer(fails).ready().await.unwrap().call(());
    layer.handle().reconfigure(RetryConfig::default()).unwrap();
    let events = Events::capture();
    call.await.unwrap_err();
    assert_eq!(lines(&events), [""; 0]);
}
