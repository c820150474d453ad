//! Request bodies that a function copies, as those of SDKs.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Body, Frame};
use tower::{ServiceExt, service_fn};

use crate::mock::stack;

/// A body that is not `Clone`.
struct SdkBody(Bytes);

impl SdkBody {
    /// Copies neither an empty body nor a stream, as octocrab's function does.
    fn try_clone(&self) -> Option<Self> {
        (self.0 == "json").then(|| Self(self.0.clone()))
    }
}

impl From<Bytes> for SdkBody {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl Body for SdkBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        unreachable!("the transport reads the field")
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }
}

#[tokio::test(start_paused = true)]
async fn request_is_retried_if_it_is_safe_and_its_body_is_copied() {
    let cases = [
        ("GET", "", 3),
        ("GET", "json", 3),
        ("GET", "stream", 1),
        ("POST", "json", 1),
    ];
    for (method, body, attempts) in cases {
        let seen = &Mutex::new(Vec::new());
        let transport = service_fn(|request: Request<SdkBody>| {
            let (head, SdkBody(body)) = request.into_parts();
            assert!(head.method == method && head.uri == "/7" && head.headers["a"] == "b");
            assert_eq!(head.extensions.get(), Some(&"kept"));
            seen.lock().unwrap().push(body);
            std::future::ready(Response::builder().status(502).body(String::new()))
        });
        let stack = stack().copy_body(SdkBody::try_clone).build().unwrap();
        let request = Request::builder().method(method).uri("/7").header("a", "b");
        let request = request
            .extension("kept")
            .body(SdkBody(body.into()))
            .unwrap();
        stack.service(transport).oneshot(request).await.unwrap();
        assert_eq!(
            *seen.lock().unwrap(),
            vec![body; attempts],
            "{method} {body}"
        );
    }
}
