//! A user's own `Capture`, and a wrapper of ours.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use mainstay::Error;
use mainstay::http::{RecordResponse, route};
use mainstay::idempotency::{
    Capture, CaptureContext, Disposition, IdempotencyConfig, OnError, Tombstone, Unreadable,
};
use test_support::MS;
use tower::BoxError;

use crate::key_settings::{keys, post};

/// Stores the bytes of a response.
struct Raw;

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Capture<Bytes, BoxError> for Raw {
    type Outer = Bytes;

    async fn capture(
        &self,
        result: Result<Bytes, BoxError>,
        context: CaptureContext,
    ) -> (Result<Bytes, BoxError>, Disposition) {
        let otherwise: OnError = context.on_error();
        match result {
            Ok(bytes) => (Ok(bytes.clone()), Disposition::Keep(bytes)),
            Err(error) => {
                let disposition = context.disposition(&error, otherwise);
                (Err(error), disposition)
            }
        }
    }

    fn pass(&self, response: Bytes) -> Bytes {
        response
    }

    fn replay(&self, record: Bytes) -> Result<Bytes, Unreadable> {
        Ok(record)
    }
}

#[tokio::test(start_paused = true)]
async fn own_capture_keeps_the_key_of_a_failed_handler() {
    let context = CaptureContext::default();
    let (_, disposition) = Raw.capture(Err("broken".into()), context).await;
    assert_eq!(disposition, Disposition::Tombstone(Tombstone::Unrecordable));
}

struct Wrapper(RecordResponse);

type Failed = Error<Infallible>;

impl Capture<Response<Body>, Failed> for Wrapper {
    type Outer = <RecordResponse as Capture<Response<Body>, Failed>>::Outer;

    async fn capture(
        &self,
        result: Result<Response<Body>, Failed>,
        context: CaptureContext,
    ) -> (Result<Self::Outer, Failed>, Disposition) {
        self.0.capture(result, context).await
    }

    fn pass(&self, response: Response<Body>) -> Self::Outer {
        Capture::<_, Failed>::pass(&self.0, response)
    }

    fn replay(&self, record: Bytes) -> Result<Self::Outer, Unreadable> {
        Capture::<Response<Body>, Failed>::replay(&self.0, record)
    }

    fn is_failure(&self, replayed: &Self::Outer) -> bool {
        Capture::<Response<Body>, Failed>::is_failure(&self.0, replayed)
    }
}

#[tokio::test(start_paused = true)]
async fn wrapper_with_is_failure_logs_a_replayed_500() {
    let events = test_support::Events::capture();
    let keys = keys(IdempotencyConfig::at_most_once()).capture(Wrapper(RecordResponse::default()));
    let app = Router::new().fallback(async || StatusCode::INTERNAL_SERVER_ERROR);
    let app = app.layer(route(keys));
    for _ in 0..2 {
        assert_eq!(post(&app, "/", 1, 100 * MS).await, Some(500));
    }
    let is_replay = |line: &String| line.contains("a stored failure was replayed");
    assert!(events.fields().iter().any(is_replay));
}
