//! Sends a token through the body of a response.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::Buf;
use http::{Request, Response};
use http_body::{Body, Frame};
use mainstay::error;
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, TimedBody};
use mainstay::test_util::{Probe, Token};
use tower::ServiceBuilder;

use super::subject::Stack;

/// Puts a body timeout above the probe. Each token passes through it as the body of a response.
pub(crate) fn body_timeout(probe: Probe) -> impl Stack {
    let config = BodyTimeoutConfig::default();
    let layer = BodyTimeoutLayer::new("contract", config).expect("the settings are valid");
    ServiceBuilder::new()
        .map_request(Request::new)
        .map_response(|response: Response<TimedBody<OneFrame>>| read(response))
        .layer(layer)
        .map_request(Request::into_body)
        .map_response(|token| Response::new(OneFrame(Some(token))))
        .layer(error::layer())
        .service(probe)
}

/// A body with a single frame, which is ready immediately and contains the token.
struct OneFrame(Option<Token>);

/// Data of zero length that owns a token.
struct TokenData(Token);

impl Buf for TokenData {
    fn remaining(&self) -> usize {
        0
    }

    fn chunk(&self) -> &[u8] {
        &[]
    }

    fn advance(&mut self, count: usize) {
        assert_eq!(count, 0);
    }
}

impl Body for OneFrame {
    type Data = TokenData;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<TokenData>, Infallible>>> {
        Poll::Ready(self.0.take().map(|token| Ok(Frame::data(TokenData(token)))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

/// Reads the body to its end.
fn read<B: Body<Data = TokenData>>(response: Response<B>) -> Token {
    let mut body = pin!(response.into_body());
    let frame = body
        .as_mut()
        .poll_frame(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(Some(Ok(frame))) = frame else {
        panic!("the frame is not ready");
    };
    assert!(body.is_end_stream(), "the body has more frames");
    let carried = frame.into_data().ok();
    carried.expect("the frame is data").0
}
