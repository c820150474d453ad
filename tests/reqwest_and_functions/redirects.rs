//! A POST that was redirected is not sent again, whatever its body and its way to reqwest are.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Extensions;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::http::ReqwestService;
use mainstay::retry::{Resend, RetryConfig};
use mainstay::stack::{BuildWith as _, SendWith as _};
use reqwest::multipart::Form;
use reqwest::{Client, Request, Response};
use reqwest_middleware::{ClientBuilder, Error, Next};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::coop::consume_budget;
use tower::ServiceExt as _;

use crate::mock::{Act, Mock, client, stack};

#[derive(Clone, Copy, Debug)]
enum Way {
    Bytes,
    Stream,
    Middleware,
    BuildWith,
    Service,
    ServiceWithStream,
}

const WAYS: [Way; 6] = [
    Way::Bytes,
    Way::Stream,
    Way::Middleware,
    Way::BuildWith,
    Way::Service,
    Way::ServiceWithStream,
];

/// Keeps a copy of the request, as a middleware does that renews a token after a 401. It also
/// builds the response again and without its URL, as a logger of bodies does.
fn keeps_copy<'a>(
    request: Request,
    extensions: &'a mut Extensions,
    next: Next<'a>,
) -> BoxFuture<'a, Result<Response, Error>> {
    Box::pin(async move {
        let copy = request.try_clone();
        let response = next.run(request, extensions).await?;
        drop(copy);
        Ok(http::Response::from(response).into())
    })
}

/// Sends a POST through a stack that sends it again after a 429, and returns the last status.
async fn post(way: Way, client: Client, url: &str) -> u16 {
    let retry = RetryConfig::default().base_overload(Duration::from_millis(1));
    let builder = stack().retry(retry.resend(Resend::Rejected));
    let chain = ClientBuilder::new(client.clone());
    let status = match way {
        Way::Bytes | Way::Stream => {
            let request = match way {
                Way::Bytes => client.post(url).body("7"),
                _ => client.post(url).multipart(Form::new().text("amount", "7")),
            };
            let stack = builder.build().unwrap();
            request.send_with(&stack).await.unwrap().status()
        }
        Way::Middleware | Way::BuildWith => {
            let stack = builder.build().unwrap();
            let chain = match way {
                Way::Middleware => chain.with(stack).with(keeps_copy).build(),
                _ => chain.build_with(stack, |attempts| attempts.with(keeps_copy)),
            };
            chain.post(url).body("7").send().await.unwrap().status()
        }
        Way::Service => {
            let service = builder
                .build()
                .unwrap()
                .service(ReqwestService::new(client));
            let request = http::Request::post(url).body(Bytes::from("7")).unwrap();
            service.oneshot(request).await.unwrap().status()
        }
        Way::ServiceWithStream => {
            let stack = builder.replay_bodies().build().unwrap();
            let service = stack.service(ReqwestService::new(client));
            let request = http::Request::post(url).body(reqwest::Body::from("7"));
            service.oneshot(request.unwrap()).await.unwrap().status()
        }
    };
    status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_post_without_a_redirect_is_sent_again() {
    for way in WAYS {
        for (code, to) in [(301, "/"), (302, "/?done"), (303, "/"), (303, "/7")] {
            let mock = Mock::start([Act::Redirect(code, to.into()), Act::Status(429)]).await;
            let status = post(way, client(), &mock.url).await;
            assert_eq!(status, 429, "{way:?} {code} {to}");
        }
        let direct = Mock::start([Act::Status(429), Act::Status(429)]).await;
        assert_eq!(post(way, client(), &direct.url).await, 200, "{way:?}");
    }
}

/// The server redirects before it has read the body, so the connection still holds it.
#[tokio::test]
async fn early_redirect_of_a_large_post_is_recognised() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut open = Vec::new();
        for status in ["303 See Other\r\nlocation: /", "429 Busy", "200 OK"] {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.read_u8().await.unwrap();
            let head =
                format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            connection.write_all(head.as_bytes()).await.unwrap();
            open.push(connection);
        }
        std::future::pending::<()>().await;
    });
    let stack = stack().retry(RetryConfig::default().resend(Resend::Rejected));
    let stack = stack.build().unwrap();
    let request = client().post(url).body(vec![7; 32 << 20]);
    assert_eq!(request.send_with(&stack).await.unwrap().status(), 429);
}

/// In `main`, a task that has used up tokio's budget is woken as after a redirect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exhausted_task_budget_is_not_taken_for_a_redirect() {
    for way in WAYS {
        let mock = Mock::start([Act::Status(429)]).await;
        let mut call = pin!(post(way, client(), &mock.url));
        let mut is_starved = false;
        let status = poll_fn(|cx| {
            is_starved = !is_starved;
            while is_starved && pin!(consume_budget()).poll(cx).is_ready() {}
            call.as_mut().poll(cx)
        });
        assert_eq!(status.await, 200, "{way:?}");
    }
}

/// A new HTTP/2 connection wakes its own request through the pool.
#[tokio::test]
async fn new_http2_connection_is_not_taken_for_a_redirect() {
    for way in WAYS {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicU32::new(0));
        let busy_once = hyper::service::service_fn(move |_| {
            let is_first = requests.fetch_add(1, SeqCst) == 0;
            let response = http::Response::builder().status(if is_first { 429 } else { 200 });
            async { Ok::<_, Infallible>(response.body(String::new()).unwrap()) }
        });
        tokio::spawn(async move {
            let connection = TokioIo::new(listener.accept().await.unwrap().0);
            let server = http2::Builder::new(TokioExecutor::new());
            server.serve_connection(connection, busy_once).await
        });
        let client = Client::builder().no_proxy().http2_prior_knowledge();
        assert_eq!(
            post(way, client.build().unwrap(), &url).await,
            200,
            "{way:?}"
        );
    }
}
