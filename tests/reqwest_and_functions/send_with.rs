//! Requests of reqwest that are sent with `send_with`.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use mainstay::http::{ByStatus, ReplayBody, ReqwestService};
use mainstay::retry::{Resend, RetryConfig, RetryHandle, Stop};
use mainstay::stack::{HttpStack, Outage, PerKeyLayer, SendWith, Stack};
use mainstay::{Classify, Error, Executed, Kind, Rejection};
use reqwest::multipart::{Form, Part};
use reqwest::redirect::Policy;
use reqwest::{Body, RequestBuilder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tower::BoxError;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::util::{MapRequestLayer, MapResultLayer};

use crate::mock::{Act, Mock, accept_last, client, opens_at_once, refusing, stack};

/// Returns a stack, and the handle that counts its retries.
fn counting() -> (Arc<dyn HttpStack>, RetryHandle) {
    let mut handle = None;
    let stack = stack().map_retry(|retry| {
        handle = Some(retry.handle());
        retry
    });
    (Arc::new(stack.build().unwrap()), handle.unwrap())
}

fn stream(kilobytes: usize) -> Body {
    let frame = |_| Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[7; 1000])));
    let frames = futures::stream::iter((0..kilobytes).map(frame));
    Body::wrap(StreamBody::new(frames))
}

type WithBody = fn(RequestBuilder) -> RequestBuilder;

/// Each kind of body that can be sent again, with its minimum length.
const BODIES: [(WithBody, usize); 5] = [
    (|post| post, 0),
    (|post| post.body("order"), 5),
    (|post| post.body(vec![7; 3 << 20]), 3 << 20),
    (|post| post.body(stream(60)), 60_000),
    (
        |post| {
            let file = Part::bytes(vec![7; 1 << 20]);
            post.multipart(Form::new().text("name", "scan").part("file", file))
        },
        1 << 20,
    ),
];

#[tokio::test]
async fn retry_sends_the_same_body() {
    for (with_body, least) in BODIES {
        let mock = Mock::failing_once().await;
        let post = client().post(&mock.url).header("idempotency-key", "7");
        let response = with_body(post).send_with(&counting().0).await.unwrap();
        assert_eq!(response.text().await.unwrap(), "done");
        let bodies = mock.bodies();
        assert_eq!(bodies.len(), 2, "{least}");
        assert!(
            bodies[0] == bodies[1] && bodies[0].len() >= least,
            "{least}"
        );
    }
}

#[tokio::test]
async fn long_stream_is_sent_once_and_whole() {
    let mock = Mock::failing_once().await;
    let post = client().post(&mock.url).header("idempotency-key", "7");
    let response = post.body(stream(70)).send_with(&counting().0).await;
    assert_eq!(
        response.unwrap().extensions().get(),
        Some(&Stop::NotReplayable)
    );
    assert_eq!(
        mock.bodies().iter().map(Bytes::len).collect::<Vec<_>>(),
        [70_000]
    );
}

#[tokio::test]
async fn post_without_a_key_is_not_retried_after_a_response() {
    let mock = Mock::failing_once().await;
    let result = client().post(&mock.url).send_with(&counting().0).await;
    assert_eq!(result.outage(), Some(Executed::Unknown));
    assert_eq!(result.unwrap().extensions().get(), Some(&Stop::NotSafe));
    assert_eq!(mock.bodies().len(), 1);
}

async fn refused_posts_are_retried() {
    let down = refusing();
    for url in [down.clone(), down.replace("127.0.0.1", "localhost")] {
        for (with_body, least) in BODIES {
            let (stack, retries) = counting();
            let result = with_body(client().post(&url)).send_with(&stack).await;
            assert_eq!(retries.snapshot().further_attempts(), 2, "{url}, {least}");
            assert_eq!(result.outage(), Some(Executed::No));
            assert!(result.unwrap_err().is_connect());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn post_that_was_never_sent_is_retried() {
    refused_posts_are_retried().await;
    tokio::spawn(refused_posts_are_retried()).await.unwrap();
}

/// The first server ran the POST. Later rounds find its connection in the pool.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn post_that_was_redirected_to_a_dead_host_is_sent_once() {
    // Each round takes 2 s on Windows. Six rounds have all pairs of a body and a task.
    let rounds = if cfg!(windows) { 6 } else { 30 };
    let (down, client) = (refusing(), client());
    for status in [301, 302, 303, 307, 308] {
        let mock = Mock::start(vec![Act::Redirect(status, down.clone()); rounds]).await;
        for round in 1..=rounds {
            let (post, stack) = (client.post(&mock.url), counting().0);
            let post = BODIES[round % 2].0(post);
            let call = async move { post.send_with(&stack).await };
            let result = match round % 3 {
                0 => tokio::spawn(call).await.unwrap(),
                _ => call.await,
            };
            assert_eq!(mock.bodies().len(), round, "{status}");
            assert_eq!(result.outage(), Some(Executed::Unknown), "{status}");
        }
    }
}

#[tokio::test]
async fn no_resend_setting_repeats_a_post_redirected_to_a_dead_host() {
    let down = refusing();
    for resend in [Resend::Auto, Resend::Rejected] {
        let stack = stack().retry(RetryConfig::default().attempts(2).resend(resend));
        let stack = stack.build().unwrap();
        let mock = Mock::start(vec![Act::Redirect(303, down.clone()); 2]).await;
        let post = BODIES[1].0(client().post(&mock.url));
        assert!(post.send_with(&stack).await.is_err());
        assert_eq!(mock.bodies().len(), 1, "{resend:?}");
    }
}

#[tokio::test]
async fn status_after_a_redirect_does_not_resend_a_post() {
    for status in [421, 429, 529] {
        let retry = RetryConfig::default().base_overload(Duration::from_millis(1));
        let stack = stack().retry(retry.resend(Resend::Rejected));
        let stack = stack.build().unwrap();
        // With a body in memory, the redirect may also lead to the same URL.
        for (body, to) in [(0, "/"), (1, "/"), (1, "/7"), (3, "/7"), (4, "/7")] {
            let redirect = Act::Redirect(303, to.into());
            let mock = Mock::start([redirect, Act::Status(status)]).await;
            let post = BODIES[body].0(client().post(&mock.url));
            let response = post.send_with(&stack).await.unwrap();
            assert_eq!(response.status(), status, "{body} {to}");

            let direct = Mock::start([Act::Status(status)]).await;
            let post = BODIES[body].0(client().post(&direct.url));
            assert_eq!(post.send_with(&stack).await.unwrap().status(), 200);
        }
        let mock = Mock::start([Act::Redirect(303, "/7".into()), Act::Status(status)]).await;
        let post = http::Request::post(&mock.url).body(Bytes::new()).unwrap();
        let service = stack.service(ReqwestService::new(client()));
        let response = tower::ServiceExt::oneshot(service, post).await.unwrap();
        assert_eq!(response.status(), status);
    }
}

/// The server ran the POST, stopped listening, and redirected to itself.
#[tokio::test]
async fn post_to_a_server_that_shuts_down_is_not_retried() {
    for (with_body, _) in &BODIES[..2] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let mut connection = accept_last(listener).await;
            connection.read_u8().await?;
            let response = "HTTP/1.1 303 See Other\r\nlocation: /7\r\nconnection: close\r\n\r\n";
            connection.write_all(response.as_bytes()).await?;
            connection.read_to_end(&mut Vec::new()).await
        });
        let (stack, retries) = counting();
        let error = with_body(client().post(url))
            .send_with(&stack)
            .await
            .unwrap_err();
        assert!(error.is_connect());
        assert_eq!(error.executed(), Executed::Unknown);
        assert_eq!(retries.snapshot().further_attempts(), 0);
    }
}

#[tokio::test]
async fn redirects_follow_the_policy_of_the_client() {
    let (target, stack) = (Mock::start([]).await, counting().0);
    let mock = Mock::start(vec![Act::Redirect(307, target.url.clone()); 2]).await;
    let post = client().post(&mock.url).body("order");
    let response = post.send_with(&stack).await.unwrap();
    assert_eq!(response.url().as_str(), target.url);
    assert_eq!(response.content_length(), Some(4));
    assert!(response.remote_addr().is_some(), "extensions stay");

    let stays = reqwest::Client::builder()
        .no_proxy()
        .redirect(Policy::none());
    let post = stays.build().unwrap().post(&mock.url).body("order");
    assert_eq!(post.send_with(&stack).await.unwrap().status(), 307);
    assert_eq!(target.bodies(), ["order"]);
}

/// The first attempt ran, and the later ones found no server.
#[tokio::test]
async fn executed_reflects_all_attempts() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut connection = accept_last(listener).await;
        connection.read_u8().await
    });
    let post = client().post(url).header("idempotency-key", "7");
    let error = post.send_with(&counting().0).await.unwrap_err();
    assert!(error.is_connect());
    assert_eq!(error.executed(), Executed::Unknown);

    // A 421 shows only that its own attempt did not run.
    let mock = Mock::start([502, 421, 421].map(Act::Status)).await;
    let post = client().post(&mock.url).header("idempotency-key", "7");
    let result = post.send_with(&counting().0).await;
    assert_eq!(result.outage(), Some(Executed::Unknown));
}

#[tokio::test]
async fn responses_and_caller_mistakes_are_not_outages() {
    let (mock, (stack, retries)) = (Mock::start([Act::Status(404)]).await, counting());
    let missing = client().get(&mock.url).send_with(&stack).await;
    assert_eq!(missing.outage(), None);
    let error = missing.unwrap().error_for_status().unwrap_err();
    assert_eq!(error.url().unwrap().as_str(), mock.url);

    for url in ["no url", "ftp://127.0.0.1/"] {
        let wrong = client().get(url).send_with(&stack).await;
        assert_eq!(wrong.outage(), None);
        assert!(wrong.unwrap_err().inner().unwrap().is_builder());
    }
    assert_eq!(retries.snapshot().further_attempts(), 0);
}

#[tokio::test]
async fn timeouts_of_stack_and_request_stay_in_the_chain() {
    let (mock, soon) = (
        Mock::start([Act::Hang, Act::Hang]).await,
        Duration::from_millis(20),
    );
    let limited = stack().timeout(soon).build().unwrap();
    let error = client()
        .post(&mock.url)
        .send_with(&limited)
        .await
        .unwrap_err();
    assert!(error.is_timeout() && !error.is_connect());
    assert_eq!(error.outage(), Some(Executed::Unknown));
    let error = anyhow::Error::from(error);
    assert!(error.chain().any(<dyn std::error::Error>::is::<Rejection>));

    let post = client().post(&mock.url).timeout(soon);
    let error = post.send_with(&counting().0).await.unwrap_err();
    assert!(error.is_timeout());
    let error = anyhow::Error::from(error);
    assert!(
        error
            .chain()
            .any(<dyn std::error::Error>::is::<reqwest::Error>)
    );
}

#[tokio::test]
async fn dead_host_opens_only_its_own_circuit() {
    let (down, up, client) = (refusing(), Mock::start([]).await, client());
    let make = |host| {
        Stack::client(host)
            .retry(1)
            .breaker(opens_at_once())
            .build()
    };
    let hosts = PerKeyLayer::per_host("hosts", make).unwrap();
    let mut is_open = false;
    for _ in 0..100 {
        let error = client.post(&down).send_with(&hosts).await.unwrap_err();
        assert_eq!(error.outage(), Some(Executed::No));
        is_open |= error.rejection().map(Rejection::kind) == Some(Kind::CircuitOpen);
        client.get(&up.url).send_with(&hosts).await.unwrap();
    }
    assert!(is_open);
}

#[tokio::test]
async fn optional_layers_take_effect() {
    let mock = Mock::failing_once().await;
    let stack = stack()
        .deadline(Duration::from_secs(600))
        .send_deadline(mainstay::deadline::DeadlineClientConfig::default())
        .trace()
        .hedge(mainstay::hedge::HedgeConfig::default())
        .replay_bodies()
        .build()
        .unwrap();
    let post = client().post(&mock.url).header("idempotency-key", "7");
    post.body("order").send_with(&stack).await.unwrap();
    assert_eq!(mock.bodies(), ["order", "order"]);
    assert!(mock.headers("traceparent").iter().all(|it| it.len() == 55));
}

#[tokio::test]
async fn idempotency_keys_are_the_same_for_all_attempts() {
    let (mock, stack) = (Mock::failing_once().await, stack().idempotency_keys());
    let stack = stack.build().unwrap();
    for _ in 0..2 {
        let post = client().post(&mock.url).body("order");
        assert_eq!(post.send_with(&stack).await.unwrap().status(), 200);
    }
    let keys = mock.headers("idempotency-key");
    assert!(
        !keys[0].is_empty() && keys[0] == keys[1] && keys[1] != keys[2],
        "{keys:?}"
    );
}

#[tokio::test]
async fn own_layers_see_each_call_and_each_attempt() {
    let numbering = |name: &'static str| {
        let count = Arc::new(AtomicU32::new(0));
        MapRequestLayer::new(move |mut request: http::Request<ReplayBody<Body>>| {
            request
                .headers_mut()
                .insert(name, count.fetch_add(1, Relaxed).into());
            request
        })
    };
    let stack = stack()
        .around_call(numbering("call"))
        .around_attempt(numbering("attempt"));
    let (mock, stack) = (Mock::failing_once().await, stack.build().unwrap());
    client().get(&mock.url).send_with(&stack).await.unwrap();
    assert_eq!(mock.headers("call"), ["0", "0"]);
    assert_eq!(mock.headers("attempt"), ["0", "1"]);
}

#[tokio::test]
async fn call_waits_for_an_own_layer_that_is_not_ready() {
    let permits = Arc::new(Semaphore::new(0));
    let limit = GlobalConcurrencyLimitLayer::with_semaphore(Arc::clone(&permits));
    let stack = stack().around_call(limit).build().unwrap();
    let mock = Mock::failing_once().await;
    let request = client().get(&mock.url);
    let mut call = Box::pin(request.send_with(&stack));
    assert!(futures::poll!(&mut call).is_pending());
    assert_eq!(mock.bodies(), [] as [Bytes; 0]);

    // From another task, so that only the layer's waker can resume the call.
    tokio::spawn(async move { permits.add_permits(1) });
    assert_eq!(call.await.unwrap().status(), 200);
}

/// As a layer that signs requests does, this one reads a clone of the body before it is sent.
#[tokio::test]
async fn own_layer_can_read_the_body_and_fail() {
    let sign = |request: http::Request<ReplayBody<Body>>| {
        let mut body = request.body().clone();
        let first = (&mut body)
            .collect()
            .now_or_never()
            .unwrap()
            .unwrap()
            .to_bytes();
        assert!(body.is_end_stream());
        let again = body
            .clone()
            .collect()
            .now_or_never()
            .unwrap()
            .unwrap()
            .to_bytes();
        assert_eq!([first, again], ["order"; 2]);
        request
    };
    let fail = |_: Result<http::Response<Body>, Error<BoxError>>| {
        Err::<http::Response<Body>, _>(Error::Inner(BoxError::from(fmt::Error)))
    };
    let stack = stack().around_attempt(MapRequestLayer::new(sign));
    let stack = stack
        .around_attempt(MapResultLayer::new(fail))
        .build()
        .unwrap();
    let mock = Mock::start([]).await;
    let result = client()
        .post(&mock.url)
        .body("order")
        .send_with(&stack)
        .await;
    assert!(
        anyhow::Error::from(result.unwrap_err())
            .root_cause()
            .is::<fmt::Error>()
    );
    assert_eq!(mock.bodies(), ["order"]);
}

#[tokio::test]
async fn classifier_reads_the_responses_of_reqwest() {
    let mock = Mock::start([404, 429, 503].map(Act::Status)).await;
    for status in [404, 429, 503, 200] {
        let same = http::Response::builder().status(status).body(()).unwrap();
        let response = client().get(&mock.url).send().await.unwrap();
        assert_eq!(
            ByStatus.classify(Ok::<_, &BoxError>(&response)),
            ByStatus.classify(Ok::<_, &BoxError>(&same))
        );
    }
}

#[tokio::test]
async fn body_that_stalls_is_a_timeout_for_reqwest() {
    let stalls = async || {
        axum::body::Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(stalls)).into_future());
    let stack = stack().build().unwrap();
    let response = client().get(url).send_with(&stack).await.unwrap();
    tokio::time::pause();
    let error = response.text().await.unwrap_err();
    assert!(error.is_timeout(), "{error:?}");
    let error = anyhow::Error::from(error);
    assert!(error.chain().any(<dyn std::error::Error>::is::<Rejection>));
}
