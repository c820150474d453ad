//! The layers with their HTTP defaults, over services that return statuses.

use std::assert_matches;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::http::{
    AttemptHeader, ReplayBody, ReplayBodyLayer, RequestContext, RespondLayer, UntilBodyEnd,
};
use mainstay::retry::{RetryConfig, RetryLayer, Stop};
use mainstay::{Attempt, Deadline, Error, Ratio, error};
use tokio::time::Instant;
use tower::{Layer, Service, ServiceBuilder, ServiceExt};

type Upload =
    StreamBody<futures::stream::Iter<std::vec::IntoIter<Result<Frame<Bytes>, Infallible>>>>;

/// A request that the upstream received.
#[derive(Debug, PartialEq)]
struct Sent {
    attempt: Option<String>,
    body: Bytes,
}

/// Returns scripted responses. Reads one frame of the body before a 503, and the whole body before
/// any other status.
#[derive(Clone, Default)]
struct Upstream {
    responses: Arc<Mutex<VecDeque<(StatusCode, &'static str)>>>,
    sent: Arc<Mutex<Vec<Sent>>>,
}

impl Upstream {
    fn of<const N: usize>(responses: [(StatusCode, &'static str); N]) -> Self {
        let upstream = Self::default();
        upstream.responses.lock().unwrap().extend(responses);
        upstream
    }

    async fn respond(
        self,
        request: Request<ReplayBody<Upload>>,
    ) -> Result<Response<()>, Infallible> {
        assert!(request.extensions().get::<Attempt>().is_some());
        let scripted = self.responses.lock().unwrap().pop_front();
        let (status, retry_after) = scripted.unwrap_or((StatusCode::OK, ""));
        let attempt = request.headers().get("x-retry-attempt");
        let attempt = attempt.map(|value| value.to_str().unwrap().to_owned());
        let mut body = request.into_body();
        let body = if status == StatusCode::SERVICE_UNAVAILABLE {
            body.frame().await.unwrap().unwrap().into_data().unwrap()
        } else {
            body.collect().await.unwrap().to_bytes()
        };
        self.sent.lock().unwrap().push(Sent { attempt, body });
        let mut response = Response::builder().status(status);
        if !retry_after.is_empty() {
            response = response.header("retry-after", retry_after);
        }
        Ok(response.body(()).unwrap())
    }

    async fn ask(&self, request: Request<Upload>, cap: usize) -> Response<()> {
        let upstream = self.clone();
        let context = RequestContext::default().attempt_header(AttemptHeader::XRetryAttempt);
        let retry = RetryLayer::http("ledger", RetryConfig::default()).unwrap();
        let service = ServiceBuilder::new()
            .layer(ReplayBodyLayer::new().cap(cap))
            .layer(retry.context(context))
            .layer(error::layer())
            .service_fn(move |request| upstream.clone().respond(request));
        service.oneshot(request).await.unwrap()
    }

    fn sent(&self) -> Vec<Sent> {
        std::mem::take(&mut *self.sent.lock().unwrap())
    }
}

fn sent(attempt: &str, body: &'static str) -> Sent {
    Sent {
        attempt: Some(attempt.into()),
        body: Bytes::from_static(body.as_bytes()),
    }
}

fn upload(method: Method, key: &str) -> Request<Upload> {
    let frames = ["ab", "cd", "ef"].map(|text| Ok(Frame::data(Bytes::from(text))));
    let body = StreamBody::new(futures::stream::iter(Vec::from(frames)));
    let request = Request::builder().method(method);
    request.header("idempotency-key", key).body(body).unwrap()
}

const BUSY: (StatusCode, &str) = (StatusCode::SERVICE_UNAVAILABLE, "2");

#[tokio::test(start_paused = true)]
async fn streamed_upload_with_a_key_is_retried_completely() {
    let upstream = Upstream::of([BUSY, BUSY]);
    let started = Instant::now();
    let response = upstream.ask(upload(Method::POST, "k"), 6).await;
    assert_eq!(response.status(), StatusCode::OK);
    let waited = started.elapsed();
    let asked = Duration::from_secs(4);
    assert!(
        (asked..=asked + Duration::from_secs(2)).contains(&waited),
        "{waited:?}"
    );
    let expected = [sent("1", "ab"), sent("2", "ab"), sent("3", "abcdef")];
    assert_eq!(upstream.sent(), expected);
}

#[tokio::test(start_paused = true)]
async fn unsafe_or_uncopyable_request_is_sent_once() {
    let failed = [(StatusCode::BAD_GATEWAY, "2")];
    for (request, cap) in [
        (upload(Method::POST, ""), 64),
        (upload(Method::PUT, ""), 64),
        (upload(Method::POST, "k"), 5),
        (upload(Method::GET, ""), 5),
    ] {
        let upstream = Upstream::of(failed);
        let response = upstream.ask(request, cap).await;
        assert_eq!(response.status(), StatusCode::BAD_GATEWAY);
        assert_eq!(response.headers()["retry-after"], "2");
        assert_eq!(upstream.sent(), [sent("1", "abcdef")]);
    }
}

#[tokio::test(start_paused = true)]
async fn statuses_that_request_a_retry_are_retried() {
    // With a key, a conflict can be a duplicate that is still running. A 421 did not run.
    for (status, retry_after, key) in [(409, "2", "k"), (425, "", "k"), (421, "", "")] {
        let status = StatusCode::from_u16(status).unwrap();
        let upstream = Upstream::of([(status, retry_after)]);
        let response = upstream.ask(upload(Method::POST, key), 64).await;
        assert_eq!(response.status(), StatusCode::OK, "after {status}");
        assert_eq!(upstream.sent().len(), 2, "{status}");
    }
    for (status, retry_after, key) in [
        (409, "2", ""),
        (409, "", "k"),
        (425, "", ""),
        (501, "2", "k"),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        let upstream = Upstream::of([(status, retry_after)]);
        let response = upstream.ask(upload(Method::POST, key), 64).await;
        assert_eq!(response.status(), status);
        assert_eq!(upstream.sent().len(), 1, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn permit_is_held_until_the_body_has_been_read() {
    let config = BulkheadConfig::default().concurrency(1);
    let layer = BulkheadLayer::http("files", config)
        .unwrap()
        .hold(UntilBodyEnd);
    let handle = layer.handle();
    let mut service = ServiceBuilder::new()
        .layer(layer)
        .layer(error::layer())
        .service_fn(|request: Request<&'static str>| async move {
            Ok::<_, Infallible>(Response::new(Full::<Bytes>::from(request.into_body())))
        });
    let mut ask = async |body| {
        service
            .ready()
            .await
            .unwrap()
            .call(Request::new(body))
            .await
    };
    let response = ask("abc").await.unwrap();
    assert_eq!(handle.in_flight(), 1);
    assert_matches!(ask("def").await, Err(Error::Rejected(_)));
    response.into_body().collect().await.unwrap();
    assert_eq!(handle.in_flight(), 0);
    drop(ask("abc").await.unwrap());
    assert_eq!(handle.in_flight(), 0);
    let response = ask("").await.unwrap();
    assert_eq!(
        handle.in_flight(),
        0,
        "a response without a body holds no permit"
    );
    drop(response);
}

#[tokio::test(start_paused = true)]
async fn breaker_opens_on_5xx_but_not_on_4xx() {
    let config = BreakerConfig::default()
        .failure_ratio(Ratio::percent(50).unwrap())
        .open_base(Duration::from_secs(5));
    let layer = BreakerLayer::http("ledger", config).unwrap();
    let mut service = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer)
        .layer(error::layer())
        .service_fn(|request: Request<StatusCode>| async move {
            let mut response = Response::new(Full::<Bytes>::default());
            *response.status_mut() = request.into_body();
            Ok::<_, Infallible>(response)
        });
    let mut ask = async |status| {
        let service = service.ready().await.unwrap();
        service.call(Request::new(status)).await.unwrap()
    };
    for (status, count) in [(StatusCode::NOT_FOUND, 50), (StatusCode::BAD_GATEWAY, 60)] {
        for _ in 0..count {
            ask(status).await;
        }
        let response = ask(StatusCode::OK).await;
        if status == StatusCode::NOT_FOUND {
            assert_eq!(response.status(), StatusCode::OK);
        } else {
            assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
            let seconds = response.headers()["retry-after"].to_str().unwrap();
            assert!(
                (1..=8).contains(&seconds.parse::<u32>().unwrap()),
                "{seconds}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn uncounted_statuses_leave_the_circuit_closed() {
    let layer = BreakerLayer::http("ledger", BreakerConfig::default()).unwrap();
    let circuit = layer.handle();
    let service = layer.layer(error::layer().layer(tower::service_fn(
        |request: Request<u16>| async move {
            let response = Response::builder().status(request.into_body());
            Ok::<_, Infallible>(response.header("retry-after", "5").body(()).unwrap())
        },
    )));
    for status in [409, 421, 425, 429, 501, 505] {
        for _ in 0..50 {
            let response = service.clone().oneshot(Request::new(status)).await;
            assert_eq!(response.unwrap().status(), status);
        }
    }
    assert_eq!(circuit.snapshot().failures(), 0);
}

/// Inner layers find the deadline in the request and in the task's context.
#[tokio::test(start_paused = true)]
async fn deadline_of_the_request_reaches_inner_services() {
    let below = || {
        error::layer().layer(tower::service_fn(|_: Request<()>| {
            let seen = Deadline::current();
            async move { Ok::<_, Infallible>(Response::new(seen)) }
        }))
    };
    let deadline = Deadline::within(Duration::from_secs(1));
    let mut request = Request::new(());
    deadline.attach(request.extensions_mut());

    let bulkhead = BulkheadLayer::http("ledger", BulkheadConfig::default()).unwrap();
    let seen = bulkhead
        .layer(below())
        .oneshot(request.clone())
        .await
        .unwrap();
    assert_eq!(seen.into_body(), Some(deadline));

    let retry = RetryLayer::http("ledger", RetryConfig::default()).unwrap();
    let seen = retry.layer(below()).oneshot(request).await.unwrap();
    assert_eq!(seen.into_body(), Some(deadline));
}

#[tokio::test(start_paused = true)]
async fn response_carries_the_reason_for_no_retry() {
    let fails = |status: u16| {
        let layer = RetryLayer::http("api", RetryConfig::default()).unwrap();
        ServiceBuilder::new()
            .layer(layer)
            .layer(error::layer())
            .service_fn(move |_: Request<&'static str>| async move {
                let response = Response::builder()
                    .status(status)
                    .body("the table is locked");
                Ok::<_, Infallible>(response.unwrap())
            })
    };
    for (method, status, reason) in [
        ("GET", 500, Some(Stop::Attempts)),
        ("POST", 500, Some(Stop::NotSafe)),
        ("GET", 404, None),
    ] {
        let request = Request::builder().method(method).uri("/").body("");
        let response = fails(status).oneshot(request.unwrap()).await.unwrap();
        assert_eq!(
            response.extensions().get::<Stop>().copied(),
            reason,
            "{method}"
        );
        assert_eq!(*response.body(), "the table is locked");
    }
}
