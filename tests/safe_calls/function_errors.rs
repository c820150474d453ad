//! The error of a function whose retry an open circuit has rejected.

use std::io;

use axum::response::IntoResponse as _;
use http::StatusCode;
use mainstay::breaker::BreakerConfig;
use mainstay::stack::{FunctionStack, Outage as _};

use crate::backend::Step::Resets;
use crate::backend::{Backend, READ};
use crate::clients::plain_stack;

#[tokio::test(start_paused = true)]
async fn outage_shows_a_handler_when_to_respond_with_503() {
    let opens_at_once = BreakerConfig::default().consecutive_failures(1);
    let stack = plain_stack().retry(3).breaker(opens_at_once).build();
    let (stack, backend) = (FunctionStack::from(stack.unwrap()), Backend::new(&[Resets]));
    let error = stack.run(|| backend.run(READ)).await.unwrap_err();
    assert_eq!(backend.runs(), 1, "the circuit has rejected the retry");
    assert_eq!(
        error.inner().unwrap().kind(),
        io::ErrorKind::ConnectionReset
    );

    assert!(error.outage().is_some());
    assert_eq!(
        error.into_response().status(),
        StatusCode::INTERNAL_SERVER_ERROR
    );
}
