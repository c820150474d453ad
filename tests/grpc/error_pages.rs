//! The error page of a proxy gets the gRPC code of its HTTP status.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use mainstay::Executed;
use mainstay::grpc::IdempotentMethods;
use mainstay::stack::{Outage as _, Stack, TonicChannel};
use test_support::headers;
use test_support::tonic_fixtures::KitClient;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{ServiceExt as _, service_fn};

const MESSAGE: &str = "\0\0\0\0\x02hi";

/// A response of the proxy. Without a `grpc_status` for its trailers, its body never ends.
#[derive(Clone, Copy)]
struct Page {
    status: u16,
    content_type: &'static str,
    chunks: &'static [&'static str],
    grpc_status: Option<&'static str>,
}

const HTML: Page = Page {
    status: 502,
    content_type: "text/html",
    chunks: &["<html>", "\0"],
    grpc_status: None,
};

impl Page {
    fn response(self) -> Response<Body> {
        let data = self.chunks.iter().map(|it| Frame::data(Bytes::from(*it)));
        let end = match self.grpc_status {
            Some(code) => {
                stream::iter([Frame::trailers(headers(&[("grpc-status", code)]))]).boxed()
            }
            None => stream::pending().boxed(),
        };
        let frames = stream::iter(data).chain(end).map(Ok::<_, Infallible>);
        let response = Response::builder()
            .status(self.status)
            .header("content-type", self.content_type)
            .header("content-length", 7);
        response.body(Body::new(StreamBody::new(frames))).unwrap()
    }

    fn channel(self) -> TonicChannel {
        let proxy = service_fn(move |_| async move { Ok::<_, Infallible>(self.response()) });
        let stack = Stack::tonic_client("kit", IdempotentMethods::default());
        stack.build().unwrap().boxed(proxy)
    }

    async fn write(self) -> Result<Bytes, Status> {
        let mut client = KitClient::new(self.channel());
        client.unary("/kit.Kit/Put", Bytes::new()).await
    }
}

#[tokio::test(start_paused = true)]
async fn page_gets_the_code_of_its_http_status() {
    let codes = [
        (400, Code::Internal),
        (401, Code::Unauthenticated),
        (403, Code::PermissionDenied),
        (404, Code::Unimplemented),
        (500, Code::Unknown),
        (502, Code::Unavailable),
        (503, Code::Unavailable),
        (504, Code::Unavailable),
    ];
    for (status, code) in codes {
        for chunks in [HTML.chunks, &["", "{"], &["no upstream"]] {
            let page = Page {
                status,
                chunks,
                ..HTML
            };
            let error = page.write().await.unwrap_err();
            assert_eq!(error.code(), code, "{status} {chunks:?}");
            assert!(!error.metadata().contains_key("content-length"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn write_behind_a_bad_gateway_may_have_run() {
    assert_eq!(HTML.write().await.outage(), Some(Executed::Unknown));
}

#[tokio::test(start_paused = true)]
async fn status_in_the_trailers_wins_over_the_http_status() {
    for content_type in ["application/grpc", "text/plain"] {
        for chunks in [&[][..], &[""], &[MESSAGE], &["\0\0\0\0\x02", "hi"]] {
            let page = Page {
                content_type,
                chunks,
                grpc_status: Some("5"),
                ..HTML
            };
            let code = page.write().await.unwrap_err().code();
            assert_eq!(code, Code::NotFound, "{content_type} {chunks:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_page_stays_at_its_end() {
    let request = Request::post("/kit.Kit/Put").body(Body::empty()).unwrap();
    let mut body = HTML.channel().oneshot(request).await.unwrap().into_body();
    for _ in 0..2 {
        assert!(body.frame().await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn body_of_a_successful_response_is_kept() {
    for status in [200, 201] {
        let request = Request::post("/kit.Kit/Put").body(Body::empty()).unwrap();
        let response = Page { status, ..HTML }.channel().oneshot(request).await;
        let frame = response.unwrap().into_body().frame().await.unwrap();
        assert_eq!(frame.unwrap().into_data().unwrap(), "<html>");
    }
}
