//! Release of permits and queue slots, and changes of the limit at runtime.

use std::assert_matches;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mainstay::Kind;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use test_support::SECOND;
use tokio::time::advance;
use tower::Layer as _;

use crate::fixtures::{
    PANICS_IN_CALL, PANICS_IN_FUTURE, TestBulkhead, TestResult, TestService, WithPermit, config,
    is_pending, poll, rejection,
};

#[tokio::test(start_paused = true)]
async fn dropped_waiting_call_leaves_the_queue() {
    let mut bulkhead = TestBulkhead::new(config(1, 3));
    let (reply, mut running) = bulkhead.call();
    let (_, polled) = bulkhead.call();
    let (_, mut stays) = bulkhead.call();
    let (_, unpolled) = bulkhead.call();
    let mut polled = polled;
    assert!(is_pending(&mut polled) && is_pending(&mut stays));
    drop((unpolled, polled));
    assert_eq!(bulkhead.counts(), (1, 1));
    reply.send(Ok(0)).unwrap();
    assert_matches!(poll(&mut running), Poll::Ready(Ok(0)));
    assert_eq!(bulkhead.counts(), (1, 0), "granted to the remaining call");
    assert!(is_pending(&mut stays));
    assert_eq!(bulkhead.inner.started(), [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn unused_permit_of_a_dropped_call_goes_to_the_next() {
    let mut bulkhead = TestBulkhead::new(config(1, 2));
    let (_, running) = bulkhead.call();
    let (_, mut first) = bulkhead.call();
    let (_, mut second) = bulkhead.call();
    assert!(is_pending(&mut first) && is_pending(&mut second));
    drop(running);
    drop(first);
    assert!(is_pending(&mut second));
    assert_eq!(bulkhead.inner.started(), [0, 2]);
    drop(second);
    assert_eq!(bulkhead.counts(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn permit_is_released_when_the_response_is_ready() {
    let mut bulkhead = TestBulkhead::new(config(1, 0));
    let results: [TestResult; 2] = [Ok(7), Err("no".into())];
    for (id, reply) in (0..).zip(results) {
        let (sender, mut response) = bulkhead.call();
        sender.send(reply).unwrap();
        match poll(&mut response) {
            Poll::Ready(Ok(seven)) => assert_eq!(seven, 7),
            Poll::Ready(Err(error)) => assert_eq!(error.to_string(), "no", "untouched"),
            Poll::Pending => panic!("it was answered"),
        }
        assert_eq!(bulkhead.counts(), (0, 0), "the response future still lives");
        assert_eq!(bulkhead.inner.log().last(), Some(&(id, "end")));
    }
}

/// Records in the log when the waker is woken.
struct LoggingWaker(TestService);

impl Wake for LoggingWaker {
    fn wake(self: Arc<Self>) {
        self.0.note(u32::MAX, "next");
    }
}

#[tokio::test(start_paused = true)]
async fn inner_future_is_dropped_before_the_permit_is_released() {
    for responds in [true, false] {
        let mut bulkhead = TestBulkhead::new(config(1, 1));
        let (reply, mut running) = bulkhead.call();
        assert!(is_pending(&mut running));
        let (_, mut waits) = bulkhead.call();
        let waker = Waker::from(Arc::new(LoggingWaker(bulkhead.inner.clone())));
        let mut cx = Context::from_waker(&waker);
        assert!(waits.as_mut().poll(&mut cx).is_pending());
        if responds {
            reply.send(Ok(0)).unwrap();
            assert!(poll(&mut running).is_ready());
        } else {
            drop(running);
        }
        let log = [(0, "start"), (0, "end"), (u32::MAX, "next")];
        assert_eq!(bulkhead.inner.log(), log);
    }
}

#[tokio::test(start_paused = true)]
async fn drops_and_panics_release_the_permit() {
    let mut bulkhead = TestBulkhead::new(config(1, 1));
    let (_, unpolled) = bulkhead.call();
    drop(unpolled);
    let (_, mut polled) = bulkhead.call();
    assert!(is_pending(&mut polled));
    drop(polled);
    assert_eq!(bulkhead.counts(), (0, 0));

    catch_unwind(AssertUnwindSafe(|| drop(bulkhead.call_as(PANICS_IN_CALL)))).unwrap_err();
    assert_eq!(bulkhead.counts(), (0, 0), "a panic in the inner `call`");

    let (_, mut panics) = bulkhead.call_as(PANICS_IN_FUTURE);
    catch_unwind(AssertUnwindSafe(|| drop(poll(&mut panics)))).unwrap_err();
    drop(panics);
    assert_eq!(bulkhead.counts(), (0, 0), "a panic in the inner future");

    let (_, running) = bulkhead.call();
    let (_, mut waits) = bulkhead.call_as(PANICS_IN_CALL);
    assert!(is_pending(&mut waits));
    drop(running);
    catch_unwind(AssertUnwindSafe(|| drop(poll(&mut waits)))).unwrap_err();
    assert_eq!(
        bulkhead.counts(),
        (0, 0),
        "in the inner `call`, after a wait"
    );
}

#[tokio::test(start_paused = true)]
async fn hold_can_keep_the_permit_after_the_response() {
    let layer = BulkheadLayer::new("desk", config(1, 0)).unwrap();
    let mut bulkhead = TestBulkhead::over(layer.hold(WithPermit));
    let (reply, mut response) = bulkhead.call();
    reply.send(Ok(5)).unwrap();
    let Poll::Ready(Ok((five, permit))) = poll(&mut response) else {
        panic!("it was answered");
    };
    drop(response);
    assert_eq!((five, bulkhead.counts()), (5, (1, 0)));
    assert_eq!(rejection(&mut bulkhead.call().1).kind(), Kind::BulkheadFull);
    std::thread::spawn(move || drop(permit)).join().unwrap();
    assert_eq!(bulkhead.counts(), (0, 0));

    let (reply, mut fails) = bulkhead.call();
    reply.send(Err("no".into())).unwrap();
    assert_matches!(poll(&mut fails), Poll::Ready(Err(_)));
    assert_eq!(
        bulkhead.counts(),
        (0, 0),
        "an error does not keep the permit"
    );
}

#[tokio::test(start_paused = true)]
async fn limit_can_be_changed_at_runtime() {
    let mut bulkhead = TestBulkhead::new(config(3, 9));
    let mut running: Vec<_> = (0..3).map(|_| bulkhead.call()).collect();
    bulkhead.handle.resize(1).unwrap();
    let mut waiting: Vec<_> = (0..3).map(|_| bulkhead.call()).collect();
    assert_eq!((bulkhead.counts(), bulkhead.handle.limit()), ((3, 3), 1));
    running.truncate(1);
    assert_eq!(
        bulkhead.counts(),
        (1, 3),
        "no permit is granted above the limit"
    );
    bulkhead.handle.resize(3).unwrap();
    assert_eq!(bulkhead.counts(), (3, 1));
    for (_, waits) in waiting.iter_mut().rev() {
        assert!(is_pending(waits));
    }
    assert_eq!(
        bulkhead.inner.started(),
        [0, 1, 2, 4, 3],
        "the first two waiting calls were admitted"
    );

    assert_eq!(
        bulkhead.handle.resize(0).unwrap_err().field(),
        "concurrency"
    );
    bulkhead.handle.resize(u32::MAX).unwrap();
    assert_eq!(
        (bulkhead.counts(), bulkhead.handle.limit()),
        ((4, 0), u32::MAX)
    );
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_to_new_calls_only() {
    let mut bulkhead = TestBulkhead::new(config(1, 2));
    let _running = bulkhead.call();
    let (_, mut first) = bulkhead.call();
    let (_, mut second) = bulkhead.call();
    assert!(is_pending(&mut first) && is_pending(&mut second));
    let shorter = config(1, 1).max_wait(SECOND / 2);
    bulkhead.handle.reconfigure(shorter.clone()).unwrap();
    assert_eq!(bulkhead.counts(), (1, 2));
    drop(first);
    assert_eq!(rejection(&mut bulkhead.call().1).kind(), Kind::BulkheadFull);
    advance(SECOND / 2).await;
    assert!(is_pending(&mut second), "it was queued with a longer limit");
    drop(second);
    let (_, mut third) = bulkhead.call();
    assert!(is_pending(&mut third));
    advance(SECOND / 2).await;
    assert_eq!(rejection(&mut third).kind(), Kind::QueueTimeout);

    let wrong = shorter.clone().max_wait(Duration::ZERO);
    let error = bulkhead.handle.reconfigure(wrong).unwrap_err();
    assert_eq!(error.field(), "max_wait");
    assert!(error.to_string().starts_with("max_wait is 0ns, "));
    assert_eq!(bulkhead.handle.snapshot().config(), &shorter);
}

#[tokio::test(start_paused = true)]
async fn number_is_the_concurrency_and_handle_returns_the_settings() {
    let layer = BulkheadLayer::new("desk", 7).unwrap();
    let handle = layer.handle();
    assert_eq!(handle.config(), BulkheadConfig::default().concurrency(7));
    handle.reconfigure(8).unwrap();
    assert_eq!(handle.config().validate(), Ok(()));
    assert_eq!(handle.limit(), 8);

    let mut service = layer.layer(TestService::default());
    service.get_mut().note(1, "start");
    assert_eq!(service.get_ref().started(), [1]);
    assert_eq!(service.into_inner().started(), [1]);
}
