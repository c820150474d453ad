//! The cause of a retry: in the log, in a closure, and as the source of a rejection.

use std::error::Error as StdError;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use mainstay::http::ReplayBody;
use mainstay::retry::{Jitter, RetryConfig, RetryEvent};
use mainstay::stack::{FunctionStack, SendWith, Stack};
use mainstay::{Attempt, Error, Failure, Kind, Outcome, Rejection, StackError, fallback};
use reqwest::Body;
use test_support::Events;
use tower::util::MapRequestLayer;
use tower::{BoxError, ServiceExt, service_fn};

use crate::mock::{Act, Mock, client, opens_at_once, refusing, stack};

const LOGIN: &str = "password authentication failed";

fn exact() -> RetryConfig {
    RetryConfig::default().jitter(Jitter::None)
}

/// The second attempt of the first call finds the circuit open.
fn lines_of(events: &Events, message: &str) -> Vec<String> {
    let start = format!("message={message} ");
    let lines = events.lines().into_iter();
    let lines = lines.filter(|line| line.level == tracing::Level::DEBUG);
    let rest = lines.filter_map(|line| Some(line.fields.strip_prefix(&start)?.to_owned()));
    rest.collect()
}

fn find<'a, T: StdError + 'static>(error: &'a (dyn StdError + 'static)) -> Option<&'a T> {
    std::iter::successors(Some(error), |&error| error.source()).find_map(|it| it.downcast_ref())
}

#[tokio::test(start_paused = true)]
async fn failed_attempt_shows_in_the_error_and_in_the_log() {
    let events = Events::capture();
    let stack = Stack::plain_client("db").retry(exact());
    let stack: FunctionStack = stack.breaker(opens_at_once()).build().unwrap().into();
    let login = async || Err::<(), _>(io::Error::other(LOGIN));
    let error = stack.run(login).await.unwrap_err();
    assert_eq!(error.inner().unwrap().to_string(), LOGIN);
    let [line] = &lines_of(&events, "retrying")[..] else {
        panic!("{:?}", events.fields())
    };
    assert!(line.starts_with("layer=retry name=db attempt=2 cause="));
    assert!(
        line.contains(LOGIN) && line.ends_with("wait=50ms"),
        "{line}"
    );

    let error = stack.run(login).await.unwrap_err();
    assert!(error.rejection().unwrap().source().is_none(), "no attempt");
}

#[tokio::test(start_paused = true)]
async fn deadline_keeps_the_error_of_an_earlier_attempt() {
    let stack = Stack::plain_client("db").deadline(Duration::from_secs(1));
    let stack: FunctionStack = stack.retry(3).build().unwrap().into();
    let login = async || match Attempt::current().unwrap().number() {
        1 => Err::<(), _>(anyhow::anyhow!(LOGIN)),
        _ => std::future::pending().await,
    };
    let error = stack.run(login).await.unwrap_err().merge();
    let expected = format!("an earlier attempt failed: {LOGIN}");
    assert_eq!(error.root_cause().to_string(), expected);
    assert_eq!(
        error.downcast_ref().map(Rejection::kind),
        Some(Kind::DeadlineExceeded)
    );
}

#[tokio::test]
async fn post_that_timed_out_has_no_connect_error_in_its_chain() {
    let (down, mock) = (refusing(), Mock::start([Act::Hang]).await);
    let restarted: http::Uri = mock.url.parse().unwrap();
    let moves = MapRequestLayer::new(move |mut request: http::Request<ReplayBody<Body>>| {
        if Attempt::current().unwrap().number() > 1 {
            request.uri_mut().clone_from(&restarted);
        }
        request
    });
    let stack = stack().around_attempt(moves).build().unwrap();
    let call = client().post(&down).body("order").send_with(&stack);
    let skip_to_timeout = async {
        while mock.bodies().is_empty() {
            tokio::task::yield_now().await;
        }
        tokio::time::pause();
    };
    let error = tokio::join!(call, skip_to_timeout).0.unwrap_err();
    assert!(error.is_timeout() && find::<reqwest::Error>(&error).is_none());
    let source = error.rejection().unwrap().source().unwrap().to_string();
    assert!(
        source.starts_with("an earlier attempt failed: "),
        "{source}"
    );
    assert!(source.contains("refused"), "{source}");
}

#[tokio::test]
async fn error_of_reqwest_is_kept_and_logged_without_secrets() {
    let (events, down) = (Events::capture(), refusing());
    let url = down.replace("//", "//user:SECRET@") + "SECRET?key=SECRET";
    // A closure cannot read errors for the retry layer, as `ByStatus` does.
    let all_fail =
        |_: Result<&http::Response<_>, &Error<BoxError>>| Outcome::Failure(Failure::transient());
    let stack = stack().map_retry(|retry| retry.classify(all_fail));
    let stack = stack.breaker(opens_at_once()).build().unwrap();
    let error = client().get(url).send_with(&stack).await.unwrap_err();
    assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
    assert!(find::<reqwest::Error>(&error).unwrap().is_connect());
    let log = events.fields().concat();
    assert!(log.contains("refused") && !log.contains("SECRET"), "{log}");
}

#[tokio::test(start_paused = true)]
async fn rejection_of_a_tower_service_describes_the_last_failure() {
    let responded = "the service responded with 502";
    for (status, expected) in [(Some(502), responded), (None, LOGIN)] {
        let transport = service_fn(async |_: http::Request<String>| {
            let status = status.ok_or_else(|| io::Error::other(LOGIN))?;
            let response = http::Response::builder().status(status);
            Ok::<_, io::Error>(response.body(String::new()).unwrap())
        });
        let stack = stack().breaker(opens_at_once()).build().unwrap();
        let call = stack.service(transport).oneshot(http::Request::default());
        let error = call.await.unwrap_err();
        assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
        assert_eq!(error.source().unwrap().to_string(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_is_the_source_of_other_rejections_only() {
    let hangs = std::future::pending::<io::Result<()>>;
    for (breaker, source) in [
        (opens_at_once(), Some(Kind::Timeout)),
        (BreakerConfig::default(), None),
    ] {
        let stack = Stack::plain_client("db").retry(3).breaker(breaker);
        let error = stack.build().unwrap().run(hangs).await.unwrap_err();
        let found = error.rejection().unwrap().source().and_then(find);
        assert_eq!(found.map(Rejection::kind), source);
    }
}

#[tokio::test]
async fn closure_sees_each_retry_and_nothing_else() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let list = Arc::clone(&seen);
    let watch = move |retry: &RetryEvent<'_>| {
        let refused = retry.error().and_then(find).map(reqwest::Error::is_connect);
        let entry = (
            retry.attempt(),
            retry.wait().as_millis(),
            retry.code(),
            refused,
        );
        list.lock().unwrap().push(entry);
    };
    let quick = exact().base_delay(Duration::from_millis(1));
    let stack = stack().retry(quick).on_retry(watch).build().unwrap();
    let (mock, down) = (
        Mock::start([Act::Status(502), Act::Status(404)]).await,
        refusing(),
    );
    for url in [&mock.url, &mock.url, &down] {
        drop(client().get(url).send_with(&stack).await);
    }
    let expected = [
        (2, 1, Some(502), None),
        (2, 1, None, Some(true)),
        (3, 2, None, Some(true)),
    ];
    assert_eq!(*seen.lock().unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn fallback_logs_the_failure_that_it_replaces() {
    let events = Events::capture();
    let stack = Stack::plain_client("db").retry(3);
    let stack = stack.fallback(fallback::value(7));
    let login = async || Err::<i32, _>(LOGIN);
    assert_eq!(stack.build().unwrap().run(login).await.unwrap(), 7);
    let expected = format!("layer=fallback name=db why=error cause=Inner({LOGIN:?})");
    assert_eq!(lines_of(&events, "fell back"), [expected]);
    assert_eq!(lines_of(&events, "retrying").len(), 2);
}
