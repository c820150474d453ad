//! Tests of stored results and their replays.

use std::error::Error as _;
use std::time::Duration;

use mainstay::idempotency::{IdempotencyConfig, OnError, Stored, Tombstone};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::trace::TraceContext;
use mainstay::{Attempt, Deadline, Executed, Kind, Rng};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{
    Act, App, LEASE, Request, Response, TestHandler, TextCapture, expect_rejection, kind, layer,
    layer_of, pay, text, without_key,
};
use crate::map_store::{Fault, MapStore, Op, State};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

/// The layer keeps a tombstone.
#[tokio::test(start_paused = true)]
async fn tombstone_prevents_a_second_run() {
    for config in [at_most_once(), IdempotencyConfig::at_least_once()] {
        let app = App::new(config, [Act::Huge]);
        assert_eq!(text(&app.call(pay()).await), "huge 1");
        let kept = State::Done(Stored::Tombstone(Tombstone::TooLarge));
        assert_eq!(app.store.only().state, kept);
        for _ in 0..2 {
            let rejection = expect_rejection(&app.call(pay()).await);
            assert_eq!(rejection.kind(), Kind::ResultUnavailable);
            assert_eq!(rejection.executed(), Executed::Yes);
            assert_eq!(rejection.retry_after(), None);
            sleep(LEASE * 2).await;
        }
        assert_eq!(app.handler.runs(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_record_prevents_a_second_run() {
    let app = App::new(IdempotencyConfig::at_least_once(), [Act::Garbled]);
    assert_eq!(text(&app.call(pay()).await), "garbled 1");
    let rejection = expect_rejection(&app.call(pay()).await);
    assert_eq!(rejection.kind(), Kind::ResultUnavailable);
    assert_eq!(
        rejection.source().unwrap().to_string(),
        "the record cannot be read"
    );
    assert_eq!(app.handler.runs(), 1);
}

/// The `executed` value of an inner rejection decides.
#[tokio::test(start_paused = true)]
async fn inner_rejection_decides_by_its_executed_value() {
    for on_error in [OnError::Tombstone, OnError::Release, OnError::Unknown] {
        for (executed, then) in [
            (Executed::No, None),
            (Executed::Unknown, Some(Kind::OutcomeUnknown)),
            (Executed::Yes, Some(Kind::ResultUnavailable)),
        ] {
            let node = MapStore::default().node();
            let layer = layer_of("pay", at_most_once(), TextCapture { on_error }, &node);
            let app = App::with_layer(layer, node, [Act::Reject(executed)]);
            assert_eq!(kind(&app.call(pay()).await), Kind::CircuitOpen);
            let result = app.call(pay()).await;
            match then {
                None => assert_eq!(text(&result), "run 2"),
                Some(expected) => assert_eq!(kind(&result), expected),
            }
        }
    }
}

/// Work of the first execution may still take effect, so the next one waits for the lease.
#[tokio::test(start_paused = true)]
async fn takeover_after_an_unknown_outcome_waits_for_the_lease() {
    let app = App::new(
        IdempotencyConfig::at_least_once(),
        [Act::Reject(Executed::Unknown)],
    );
    app.call(pay()).await.unwrap_err();
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    sleep(LEASE).await;
    assert_eq!(text(&app.call(pay()).await), "run 2");
}

/// The capture decides about errors of the handler.
#[tokio::test(start_paused = true)]
async fn on_error_decides_about_a_handler_error() {
    for (on_error, then) in [
        (OnError::Release, None),
        (OnError::Unknown, Some(Kind::OutcomeUnknown)),
        (OnError::Tombstone, Some(Kind::ResultUnavailable)),
    ] {
        let node = MapStore::default().node();
        let layer = layer_of("pay", at_most_once(), TextCapture { on_error }, &node);
        let app = App::with_layer(layer, node, [Act::Fail]);
        let error = app.call(pay()).await.unwrap_err();
        assert_eq!(error.to_string(), "failed 1", "untouched");
        let result = app.call(pay()).await;
        match then {
            None => assert_eq!(text(&result), "run 2"),
            Some(expected) => assert_eq!(kind(&result), expected),
        }
    }
}

/// A service that becomes ready when the test opens it.
#[derive(Clone)]
struct Gate {
    handler: TestHandler,
    open: tokio::sync::watch::Receiver<Option<bool>>,
    wait_future: std::sync::Arc<std::sync::Mutex<Option<futures::future::BoxFuture<'static, ()>>>>,
}

impl Gate {
    fn new(handler: &TestHandler) -> (Self, tokio::sync::watch::Sender<Option<bool>>) {
        let (opener, open) = tokio::sync::watch::channel(None);
        let handler = handler.clone();
        let wait_future = std::sync::Arc::default();
        (
            Self {
                handler,
                open,
                wait_future,
            },
            opener,
        )
    }
}

impl tower::Service<Request> for Gate {
    type Response = Response;
    type Error = BoxError;
    type Future = futures::future::BoxFuture<'static, Result<Response, BoxError>>;

    fn poll_ready(
        &mut self,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), BoxError>> {
        use futures::FutureExt as _;
        use std::task::Poll;
        let open = *self.open.borrow();
        match open {
            Some(true) => Poll::Ready(Ok(())),
            Some(false) => Poll::Ready(Err("the gate is broken".into())),
            None => {
                let mut open = self.open.clone();
                let mut wait_future = self.wait_future.lock().unwrap();
                let wait = wait_future.get_or_insert_with(|| {
                    async move { drop(open.wait_for(Option::is_some).await) }.boxed()
                });
                match wait.poll_unpin(cx) {
                    Poll::Pending => Poll::Pending,
                    Poll::Ready(()) => {
                        *wait_future = None;
                        cx.waker().wake_by_ref();
                        Poll::Pending
                    }
                }
            }
        }
    }

    fn call(&mut self, request: Request) -> Self::Future {
        Box::pin(self.handler.service().oneshot(request))
    }
}

fn app_behind_gate(store: &MapStore) -> (App, tokio::sync::watch::Sender<Option<bool>>) {
    let node = store.node();
    let mut app = App::with_layer(layer(at_most_once(), &node), node, []);
    let (gate, opener) = Gate::new(&app.handler);
    app.service = BoxCloneSyncService::new(app.layer.layer(gate));
    (app, opener)
}

#[tokio::test(start_paused = true)]
async fn duplicate_gets_its_result_while_inner_is_not_ready() {
    let store = MapStore::default();
    let before = App::with(&store, at_most_once(), []);
    before.call(pay()).await.unwrap();
    let (app, _opens) = app_behind_gate(&store);
    assert!(app.call(pay()).await.unwrap().is_replay);
    assert_eq!(app.handler.runs(), 0);
}

/// The lease is renewed during the wait, and the request runs when the inner service is ready.
#[tokio::test(start_paused = true)]
async fn request_keeps_its_key_while_inner_is_not_ready() {
    let (app, opener) = app_behind_gate(&MapStore::default());
    let first = app.start(pay()).await;
    sleep(LEASE * 2).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    opener.send_replace(Some(true));
    assert_eq!(text(&first.await.unwrap()), "run 1");
    // The same without a key.
    let (app, opener) = app_behind_gate(&MapStore::default());
    let first = app.start(without_key()).await;
    opener.send_replace(Some(true));
    assert_eq!(text(&first.await.unwrap()), "run 1");
}

#[tokio::test(start_paused = true)]
async fn readiness_error_frees_the_key() {
    let (app, opener) = app_behind_gate(&MapStore::default());
    opener.send_replace(Some(false));
    // The key is released before the response, so that a retry finds it free.
    let slow = Fault::Delay(MS * 100);
    app.node.always(Op::Release, slow);
    for request in [pay(), without_key()] {
        let error = app.call(request).await.unwrap_err();
        assert_eq!(error.to_string(), "the gate is broken");
    }
    assert!(app.store.entries().is_empty());
    assert_eq!(app.handler.runs(), 0);
}

/// A request does not start after its caller has gone.
#[tokio::test(start_paused = true)]
async fn request_abandoned_before_it_starts_frees_the_key() {
    let (app, opener) = app_behind_gate(&MapStore::default());
    let call = app.start(pay()).await;
    assert_eq!(app.store.entries().len(), 1);
    call.abort();
    sleep(MS).await;
    assert!(app.store.entries().is_empty());
    opener.send_replace(Some(true));
    sleep(SECOND).await;
    assert_eq!(app.handler.runs(), 0);

    let (app, _opens) = app_behind_gate(&MapStore::default());
    let call = Deadline::within(SECOND).scope(async { app.call(pay()).await });
    let rejection = expect_rejection(&call.await);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert!(app.store.entries().is_empty());

    // A request does not start either if its lease cannot be renewed.
    let (app, _opens) = app_behind_gate(&MapStore::default());
    app.node.always(Op::Renew, Fault::Hang);
    let rejection = expect_rejection(&app.call(pay()).await);
    assert_eq!(
        (rejection.kind(), rejection.executed()),
        (Kind::NotReady, Executed::No)
    );
    assert!(app.store.entries().is_empty());
}

/// The handler runs in its own task, without the caller's deadline. Otherwise its later calls would
/// fail, and that failure would be stored as the result.
#[tokio::test(start_paused = true)]
async fn handler_inherits_attempt_and_trace_but_no_deadline() {
    let app = App::new(at_most_once(), []);
    let seen = std::sync::Arc::new(std::sync::Mutex::new(None));
    let writes = std::sync::Arc::clone(&seen);
    let inner = tower::service_fn(move |_: Request| {
        let attempt = Attempt::current().map(Attempt::number);
        *writes.lock().unwrap() = Some((Deadline::current(), attempt, TraceContext::current()));
        async { Err::<Response, BoxError>("seen".into()) }
    });
    let retry = RetryLayer::new("shop", RetryConfig::default()).unwrap();
    let service = retry.layer(app.layer.layer(inner));
    let deadline = Deadline::within(Duration::from_secs(7));
    let trace = TraceContext::root(&Rng::seeded(1));
    let call = deadline.scope(async { service.oneshot(pay()).await });
    trace.clone().in_scope(call).await.unwrap_err();
    let seen = seen.lock().unwrap().take().unwrap();
    assert_eq!(seen, (None, Some(1), Some(trace)));
}
