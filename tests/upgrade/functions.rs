//! Steps for `once`, and for the errors of a function.

use std::io;

use axum::response::IntoResponse as _;
use http::StatusCode;
use mainstay::Error;
use mainstay::breaker::BreakerConfig;
use mainstay::stack::{FunctionStack, Outage as _};

use crate::backend::Step::{Resets, Succeeds};
use crate::backend::{Backend, READ, WRITE};
use crate::changelog::Row;
use crate::clients::plain_stack;
use crate::step;

#[tokio::test(start_paused = true)]
async fn closure_takes_the_place_of_the_future_of_once() {
    async fn charge(bank: &Backend, order: &str) -> io::Result<usize> {
        bank.run(WRITE).await.map(|_| order.len())
    }
    let row = Row::of("`once` and `once_if` take a closure");
    for code in ["||", "async ||", ".await"] {
        row.assert_code(code);
    }
    let stack = FunctionStack::from(plain_stack().build().unwrap());
    let (bank, id) = (Backend::new(&[Succeeds]), 7);
    stack.once(|| charge(&bank, "order-7")).await.unwrap();
    let borrows_temporary = async || charge(&bank, &format!("order-{id}")).await;
    stack.once_if(|_| true, borrows_temporary).await.unwrap();
    assert_eq!(bank.runs(), 2);
}

#[tokio::test(start_paused = true)]
async fn match_on_an_error_needs_no_further_arm() {
    Row::of("`Error<E>` is exhaustive").assert_text("Delete that arm");
    let stack = FunctionStack::from(plain_stack().build().unwrap());
    let error = stack.once(|| Backend::new(&[Resets]).run(WRITE)).await;
    let kind = match error.unwrap_err().into_error() {
        Error::Inner(error) => error.kind(),
        Error::Rejected(_) => io::ErrorKind::Other,
    };
    assert_eq!(kind, io::ErrorKind::ConnectionReset);
}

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

    assert!(step!(Row::of("rejects a retry, a `FunctionStack`") => error.outage().is_some()));
    assert_eq!(
        error.into_response().status(),
        StatusCode::INTERNAL_SERVER_ERROR
    );
}
