//! Sends the attempts of a stack through a chain of middleware that the call only borrows.
//!
//! A `ClientStack` with further layers may need a `'static` transport. So the transport only queues
//! each attempt, and the caller's future runs it.

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use reqwest::Response;
use tokio::sync::oneshot;
use tower::BoxError;

use crate::context::CapturedContext;
use crate::error::Error;
use crate::sync::Lock;
use crate::telemetry::CallSpan;

use super::HttpStack;
use super::call::{BoxFuture, Sent, Transport};
use super::client_info::ClientInfo;
use super::conversion::{Original, Outgoing, Request};

#[derive(Default)]
struct Queue {
    attempts: Vec<Queued>,
    /// The caller's task while it waits. A layer may send from another task.
    caller: Option<Waker>,
}

impl Queue {
    /// Adds an attempt, and returns the task to wake.
    fn push(&mut self, attempt: Queued) -> Option<Waker> {
        self.attempts.reserve_exact(1);
        self.attempts.push(attempt);
        self.caller.take()
    }
}

/// An attempt, with the context that the layers have given it.
struct Queued {
    outgoing: Outgoing,
    context: CapturedContext,
    span: CallSpan,
    reply: oneshot::Sender<Result<Response, BoxError>>,
}

/// Runs a call through `stack`, and sends each attempt with `send`.
pub(super) async fn run_queued<'a>(
    stack: &dyn HttpStack,
    original: Original,
    request: Request,
    send: impl Fn(Outgoing) -> Sent<'a>,
) -> Result<Response, Error<BoxError>> {
    let queue = Arc::new(Lock::<Queue>::default());
    let weak = Arc::downgrade(&queue);
    let transport = Transport::new(ClientInfo::default(), original, move |outgoing| {
        Box::pin(enqueue(Weak::clone(&weak), outgoing))
    });
    let mut call = stack.send(transport, request);
    // Declared last, so that a cancelled call drops its attempts before their permits.
    let mut running: Vec<BoxFuture<'a, ()>> = Vec::new();
    // The closure owns only `send`, which need not be `Sync`. It borrows the rest, to keep the
    // order in which they are dropped.
    let call = &mut call;
    let running = &mut running;
    let queue = &queue;
    poll_fn(move |cx| {
        loop {
            queue.lock().caller = None;
            running.retain_mut(|attempt| attempt.as_mut().poll(cx).is_pending());
            if let Poll::Ready(result) = call.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            let mut locked = queue.lock();
            if locked.attempts.is_empty() {
                locked.caller = Some(cx.waker().clone());
                return Poll::Pending;
            }
            let attempts = mem::take(&mut locked.attempts);
            drop(locked);
            running.extend(attempts.into_iter().map(|attempt| attempt.start(&send)));
        }
    })
    .await
}

async fn enqueue(queue: Weak<Lock<Queue>>, outgoing: Outgoing) -> Result<Response, BoxError> {
    let (reply, result) = oneshot::channel();
    if let Some(queue) = queue.upgrade() {
        let attempt = Queued {
            outgoing,
            context: CapturedContext::take(),
            span: CallSpan::take(),
            reply,
        };
        let caller = queue.lock().push(attempt);
        if let Some(caller) = caller {
            caller.wake();
        }
    }
    result.await.map_err(|_| "the call has ended")?
}

impl Queued {
    /// Returns a future that ends with the attempt, or when the layers drop their side of it.
    fn start<'a>(self, send: impl Fn(Outgoing) -> Sent<'a>) -> BoxFuture<'a, ()> {
        let attempt = self.span.over(self.context.over(send(self.outgoing)));
        let mut reply = self.reply;
        Box::pin(async move {
            let mut attempt = pin!(attempt);
            let result = poll_fn(|cx| match reply.poll_closed(cx) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => attempt.as_mut().poll(cx).map(Some),
            });
            if let Some(result) = result.await {
                drop(reply.send(result));
            }
        })
    }
}
