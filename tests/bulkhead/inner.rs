//! How and when the bulkhead uses its inner service.

use std::assert_matches;
use std::future::{Future, Ready, pending, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use mainstay::bulkhead::{Bulkhead, BulkheadConfig, BulkheadHandle, BulkheadLayer};
use mainstay::{Deadline, Executed, Kind, StackError};
use test_support::{SECOND, size_limit};
use tokio::sync::Semaphore;
use tokio::time::{Instant, advance};
use tower::buffer::Buffer;
use tower::limit::ConcurrencyLimit;
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

use crate::fixtures::config;

fn over<S>(config: BulkheadConfig, inner: S) -> (Bulkhead<S>, BulkheadHandle) {
    let layer = BulkheadLayer::new("inner", config).unwrap();
    (layer.layer(inner), layer.handle())
}

fn poll<F: Future + ?Sized>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Never responds to `true`, and responds immediately to `false`.
async fn serve(wait: bool) -> Result<bool, BoxError> {
    if wait {
        pending::<()>().await;
    }
    Ok(wait)
}

#[tokio::test(start_paused = true)]
async fn idle_clones_and_waiting_calls_hold_no_inner_capacity() {
    let permits = Arc::new(Semaphore::new(2));
    let limited = ConcurrencyLimit::with_semaphore(service_fn(serve), Arc::clone(&permits));
    let (service, handle) = over(config(1, 2), limited);

    let mut idle: Vec<_> = (0..20).map(|_| service.clone()).collect();
    for clone in &mut idle {
        clone.ready().await.unwrap();
    }
    assert_eq!((permits.available_permits(), handle.in_flight()), (2, 0));

    let mut running = pin!(service.clone().oneshot(true));
    let mut waiting = [true, false].map(|wait| Box::pin(service.clone().oneshot(wait)));
    assert!(poll(running.as_mut()).is_pending());
    for waits in &mut waiting {
        assert!(poll(waits.as_mut()).is_pending());
    }
    assert_eq!((handle.in_flight(), handle.waiting()), (1, 2));
    assert_eq!(
        permits.available_permits(),
        1,
        "only the running call holds one"
    );
}

/// `LoadShed` over `ConcurrencyLimit` fails this test. There, the second clone stays in the
/// semaphore's queue, takes the permit when it is free, and never uses it.
#[tokio::test(start_paused = true)]
async fn rejected_idle_clone_takes_no_permit() {
    let (service, _) = over(config(1, 0), service_fn(serve));
    let mut running = Box::pin(service.clone().oneshot(true));
    assert!(poll(running.as_mut()).is_pending());
    let mut idle = service.clone();
    let shed = idle.ready().await.unwrap().call(false).await.unwrap_err();
    assert_eq!(shed.rejection().unwrap().kind(), Kind::BulkheadFull);
    idle.ready().await.unwrap();
    drop(running);
    for _ in 0..20 {
        service.clone().oneshot(false).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn idle_clone_takes_no_slot_in_a_buffer() {
    let mut buffer = Buffer::new(service_fn(serve), 1);
    let (service, _) = over(config(3, 0), buffer.clone());
    let mut idle = [service.clone(), service.clone(), service.clone()];
    for clone in &mut idle {
        clone.ready().await.unwrap();
    }
    buffer.ready().await.unwrap();
    // The only slot is taken now. The call keeps its permit while it waits for the buffer.
    let mut waits = pin!(service.clone().oneshot(false));
    assert!(poll(waits.as_mut()).is_pending());
    drop(buffer);
    assert!(!waits.await.unwrap());
    for mut clone in idle {
        assert!(!clone.call(false).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn call_waiting_for_inner_service_counts_as_in_flight() {
    let permits = Arc::new(Semaphore::new(1));
    let limited = ConcurrencyLimit::with_semaphore(service_fn(serve), Arc::clone(&permits));
    let (mut service, handle) = over(config(3, 0), limited);
    let running = service.call(true);
    let mut dropped = Box::pin(service.call(false));
    let mut stays = Box::pin(service.call(false));
    assert!(poll(dropped.as_mut()).is_pending() && poll(stays.as_mut()).is_pending());
    assert_eq!((handle.in_flight(), handle.waiting()), (3, 0));
    drop(dropped);
    drop(running);
    assert!(!stays.await.unwrap());
    assert_eq!((handle.in_flight(), permits.available_permits()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn only_deadline_ends_the_wait_for_the_inner_service() {
    let limited = ConcurrencyLimit::with_semaphore(service_fn(serve), Arc::new(Semaphore::new(0)));
    let (service, handle) = over(config(1, 1).max_wait(2 * SECOND), limited);
    let start = Instant::now();
    let call = |seconds| {
        let call = Deadline::at(start + seconds * SECOND).scope(service.clone().oneshot(false));
        async move { (call.await.unwrap_err(), start.elapsed().as_secs()) }
    };
    // The first call has its permit from the start. The second gets it when the first has ended.
    let ends = tokio::join!(call(1), call(3));
    for ((error, after), expected) in [(ends.0, 1), (ends.1, 3)] {
        let rejection = error.rejection().unwrap();
        assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(after, expected);
    }
    assert_eq!((handle.in_flight(), handle.waiting()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn service_ready_after_the_deadline_is_not_called() {
    let permits = Arc::new(Semaphore::new(0));
    let limited = ConcurrencyLimit::with_semaphore(service_fn(serve), Arc::clone(&permits));
    let (service, handle) = over(config(1, 0), limited);
    let deadline = Deadline::within(SECOND);
    let mut waits = Box::pin(deadline.scope(service.oneshot(false)));
    assert!(poll(waits.as_mut()).is_pending());
    advance(SECOND).await;
    permits.add_permits(1);
    let Poll::Ready(Err(error)) = poll(waits.as_mut()) else {
        panic!("the deadline has passed");
    };
    assert_eq!(error.rejection().unwrap().kind(), Kind::DeadlineExceeded);
    assert_eq!(permits.available_permits(), 1);
    assert_eq!(handle.in_flight(), 0);
}

/// The state of one instance of [`Strict`].
#[derive(Clone, Copy, Debug, PartialEq)]
enum Instance {
    Fresh,
    Polled,
    Ready,
    Failed,
}

/// Becomes ready at the second poll, and fails while `failures` is above zero. Panics if an
/// instance is called without being ready, or polled after it failed.
pub(crate) struct Strict {
    instance: Instance,
    pub(crate) failures: Arc<AtomicU32>,
}

impl Clone for Strict {
    fn clone(&self) -> Self {
        Self {
            instance: Instance::Fresh,
            failures: Arc::clone(&self.failures),
        }
    }
}

impl Service<()> for Strict {
    type Response = ();
    type Error = BoxError;
    type Future = Ready<Result<(), BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        assert_ne!(self.instance, Instance::Failed, "polled after it failed");
        let left = |left: u32| left.checked_sub(1);
        if self
            .failures
            .try_update(Ordering::Relaxed, Ordering::Relaxed, left)
            .is_ok()
        {
            self.instance = Instance::Failed;
            return Poll::Ready(Err("down".into()));
        }
        if self.instance == Instance::Fresh {
            self.instance = Instance::Polled;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.instance = Instance::Ready;
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Self::Future {
        assert_eq!(self.instance, Instance::Ready, "called without being ready");
        self.instance = Instance::Fresh;
        ready(Ok(()))
    }
}

pub(crate) fn strict(failures: u32) -> Strict {
    Strict {
        instance: Instance::Fresh,
        failures: Arc::new(AtomicU32::new(failures)),
    }
}

#[tokio::test(start_paused = true)]
async fn ready_instance_is_called_and_failed_one_is_not_polled() {
    let (mut service, handle) = over(config(1, 1), strict(2));
    for _ in 0..2 {
        let error = service.ready().await.unwrap().call(()).await.unwrap_err();
        assert_eq!(error.to_string(), "down", "untouched");
        assert_eq!(handle.in_flight(), 0);
    }
    let (mut first, mut second) = (Box::pin(service.call(())), Box::pin(service.call(())));
    assert!(poll(second.as_mut()).is_pending(), "waits for a permit");
    assert_matches!(poll(first.as_mut()), Poll::Ready(Ok(())));
    assert!(poll(second.as_mut()).is_pending(), "waits for the service");
    assert_matches!(poll(second.as_mut()), Poll::Ready(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn readiness_failure_after_a_wait_releases_the_permit() {
    let inner = strict(0);
    let failures = Arc::clone(&inner.failures);
    let (mut service, handle) = over(config(1, 1), inner);
    let first = service.call(());
    let mut second = Box::pin(service.call(()));
    assert!(poll(second.as_mut()).is_pending());
    drop(first);
    failures.store(1, Ordering::Relaxed);
    assert_eq!(second.as_mut().await.unwrap_err().to_string(), "down");
    assert_eq!((handle.in_flight(), handle.waiting()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn inner_service_wakes_the_waiting_task() {
    let permits = Arc::new(Semaphore::new(0));
    let limited = ConcurrencyLimit::with_semaphore(service_fn(serve), Arc::clone(&permits));
    let (mut service, _) = over(config(1, 1), limited);
    let [admitted, queued] = [service.call(false), service.call(false)].map(tokio::spawn);
    tokio::task::yield_now().await;
    permits.add_permits(1);
    admitted.await.unwrap().unwrap();
    queued.await.unwrap().unwrap();
}

/// A service that is never ready. It records when an instance that was polled is dropped.
struct NeverReady {
    polled: bool,
    dropped: Arc<AtomicBool>,
}

impl Clone for NeverReady {
    fn clone(&self) -> Self {
        let dropped = Arc::clone(&self.dropped);
        Self {
            polled: false,
            dropped,
        }
    }
}

impl Drop for NeverReady {
    fn drop(&mut self) {
        self.dropped.fetch_or(self.polled, Ordering::Relaxed);
    }
}

impl Service<()> for NeverReady {
    type Response = ();
    type Error = BoxError;
    type Future = Ready<Result<(), BoxError>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.polled = true;
        Poll::Pending
    }

    fn call(&mut self, (): ()) -> Self::Future {
        unreachable!("it is never ready")
    }
}

/// Records whether the instance was already dropped when the waker is woken.
struct DropCheckingWaker {
    dropped: Arc<AtomicBool>,
    woken_after: AtomicBool,
}

impl Wake for DropCheckingWaker {
    fn wake(self: Arc<Self>) {
        let dropped = self.dropped.load(Ordering::Relaxed);
        self.woken_after.store(dropped, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn inner_capacity_is_released_before_the_permit() {
    let dropped = Arc::new(AtomicBool::new(false));
    let inner = NeverReady {
        polled: false,
        dropped: Arc::clone(&dropped),
    };
    let (mut service, _) = over(config(1, 1), inner);
    let (first, mut second) = (service.call(()), Box::pin(service.call(())));
    let woken_after = AtomicBool::new(false);
    let waker_state = Arc::new(DropCheckingWaker {
        dropped,
        woken_after,
    });
    let waker = Waker::from(Arc::clone(&waker_state));
    let mut cx = Context::from_waker(&waker);
    assert!(second.as_mut().poll(&mut cx).is_pending());
    drop(first);
    assert!(waker_state.woken_after.load(Ordering::Relaxed));
}

/// A service whose futures have a given size.
#[derive(Clone)]
struct Large<const SIZE: usize>;

impl<const SIZE: usize> Service<()> for Large<SIZE> {
    type Response = [u8; SIZE];
    type Error = BoxError;
    type Future = Ready<Result<[u8; SIZE], BoxError>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Self::Future {
        ready(Ok([0; SIZE]))
    }
}

#[test]
fn response_future_is_little_larger_than_the_inner_one() {
    type Response<const N: usize> =
        mainstay::bulkhead::ResponseFuture<Large<N>, (), mainstay::bulkhead::UntilResponse>;
    assert!(
        size_of::<Response<8>>() <= size_limit(288),
        "{}",
        size_of::<Response<8>>()
    );
    assert!(
        size_of::<Response<4096>>() <= 4096 + size_limit(64),
        "{}",
        size_of::<Response<4096>>()
    );
}

#[tokio::test(start_paused = true)]
async fn queued_calls_see_the_deadline_outside_its_scope() {
    let inner = service_fn(|wait: bool| {
        let deadline = Deadline::current();
        async move { serve(wait).await.map(|_| deadline) }
    });
    let (mut service, _) = over(config(1, 1), inner);
    for deadline in [Some(Deadline::within(SECOND)), None] {
        let mut running = Box::pin(service.call(true));
        assert!(poll(running.as_mut()).is_pending());
        #[expect(clippy::async_yields_async, reason = "it is polled outside the scope")]
        let call = async { service.call(false) };
        let mut queued = Box::pin(match deadline {
            Some(deadline) => deadline.scope(call).await,
            None => call.await,
        });
        assert!(poll(queued.as_mut()).is_pending());
        drop(running);
        assert_eq!(queued.await.unwrap(), deadline);
    }
}
