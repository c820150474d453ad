//! Combinators for the driver: `race` and `join` for two futures, and `pause` to sleep.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use crate::time::{self, Timer};

/// The output of the future that ended first.
#[derive(Debug)]
pub(super) enum Either<A, B> {
    Left(A),
    Right(B),
}

/// Polls `one` and then `other` until one of them has ended, and drops both.
pub(super) async fn race<A, B>(
    one: impl Future<Output = A>,
    other: impl Future<Output = B>,
) -> Either<A, B> {
    let (mut one, mut other) = (pin!(one), pin!(other));
    poll_fn(|cx| {
        if let Poll::Ready(end) = one.as_mut().poll(cx) {
            return Poll::Ready(Either::Left(end));
        }
        other.as_mut().poll(cx).map(Either::Right)
    })
    .await
}

/// Polls both futures until both have ended.
pub(super) async fn join<A, B>(one: impl Future<Output = A>, other: impl Future<Output = B>) {
    let (mut one, mut other) = (pin!(one), pin!(other));
    let (mut one_ended, mut other_ended) = (false, false);
    poll_fn(|cx| {
        one_ended = one_ended || one.as_mut().poll(cx).is_ready();
        other_ended = other_ended || other.as_mut().poll(cx).is_ready();
        if one_ended && other_ended {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// Waits for `wait`, even if another future of the same task uses up tokio's cooperative budget at
/// each poll.
pub(super) fn pause(wait: Duration) -> impl Future<Output = ()> {
    let timer = Timer::armed(time::after(time::now(), wait));
    async move {
        let mut timer = pin!(timer);
        poll_fn(|cx| timer.as_mut().poll_fired(cx)).await;
    }
}
