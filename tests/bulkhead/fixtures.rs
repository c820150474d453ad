//! Shared fixtures: a service that responds on demand, behind a bulkhead.

use std::assert_matches;
use std::fmt;
use std::future::Future;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use mainstay::bulkhead::{
    Bulkhead, BulkheadConfig, BulkheadHandle, BulkheadLayer, Hold, Permit, UntilResponse,
};
use mainstay::{Deadline, Rejection, StackError};
use tokio::sync::oneshot;
use tower::{BoxError, Layer, Service};

/// Requests with these ids make the service panic.
pub(crate) const PANICS_IN_CALL: u32 = u32::MAX;
pub(crate) const PANICS_IN_FUTURE: u32 = u32::MAX - 1;

pub(crate) type TestResult = Result<u32, BoxError>;
pub(crate) type Response<T = u32> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;

/// A service that responds when the test sends the response. It logs the start and the end of each
/// request.
#[derive(Clone, Default)]
pub(crate) struct TestService {
    log: Arc<Mutex<Vec<(u32, &'static str)>>>,
}

pub(crate) struct TestRequest {
    id: u32,
    reply: oneshot::Receiver<TestResult>,
}

pub(crate) struct TestFuture {
    request: TestRequest,
    inner: TestService,
}

impl TestService {
    pub(crate) fn note(&self, id: u32, what: &'static str) {
        self.log.lock().unwrap().push((id, what));
    }

    pub(crate) fn started(&self) -> Vec<u32> {
        let log = self.log.lock().unwrap();
        let starts = log.iter().filter(|(_, what)| *what == "start");
        starts.map(|(id, _)| *id).collect()
    }

    pub(crate) fn log(&self) -> Vec<(u32, &'static str)> {
        self.log.lock().unwrap().clone()
    }
}

impl Service<TestRequest> for TestService {
    type Response = u32;
    type Error = BoxError;
    type Future = TestFuture;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: TestRequest) -> TestFuture {
        if request.id == PANICS_IN_CALL {
            resume_unwind(Box::new("panic in the inner `call`"));
        }
        self.note(request.id, "start");
        let inner = self.clone();
        TestFuture { request, inner }
    }
}

impl Future for TestFuture {
    type Output = TestResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TestResult> {
        if self.request.id == PANICS_IN_FUTURE {
            resume_unwind(Box::new("panic in the inner future"));
        }
        match Pin::new(&mut self.request.reply).poll(cx) {
            Poll::Ready(Ok(reply)) => Poll::Ready(reply),
            Poll::Ready(Err(_)) | Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for TestFuture {
    fn drop(&mut self) {
        self.inner.note(self.request.id, "end");
    }
}

/// The test service behind a bulkhead.
pub(crate) struct TestBulkhead<H = UntilResponse> {
    pub(crate) service: Bulkhead<TestService, H>,
    pub(crate) handle: BulkheadHandle,
    pub(crate) inner: TestService,
    next: u32,
}

impl TestBulkhead {
    pub(crate) fn new(config: BulkheadConfig) -> Self {
        Self::over(BulkheadLayer::new("desk", config).unwrap())
    }
}

impl<H> TestBulkhead<H>
where
    H: Hold<u32> + Clone + Send + 'static,
{
    pub(crate) fn over(layer: BulkheadLayer<H>) -> Self {
        let inner = TestService::default();
        Self {
            service: layer.layer(inner.clone()),
            handle: layer.handle(),
            inner,
            next: 0,
        }
    }

    /// Sends the next request; ids count from 0. Returns a sender for the service's response, and
    /// the response future.
    pub(crate) fn call(&mut self) -> (oneshot::Sender<TestResult>, Response<H::Response>) {
        let id = self.next;
        self.next += 1;
        self.call_as(id)
    }

    pub(crate) fn call_as(
        &mut self,
        id: u32,
    ) -> (oneshot::Sender<TestResult>, Response<H::Response>) {
        let (sender, reply) = oneshot::channel();
        let mut cx = Context::from_waker(Waker::noop());
        assert_matches!(self.service.poll_ready(&mut cx), Poll::Ready(Ok(())));
        (
            sender,
            Box::pin(self.service.call(TestRequest { id, reply })),
        )
    }

    /// Sends the next request with a deadline. The service never responds to it.
    pub(crate) async fn call_by(&mut self, deadline: Deadline) -> Response<H::Response> {
        deadline.scope(async { self.call() }).await.1
    }

    /// Returns the number of calls in flight and of waiting calls.
    pub(crate) fn counts(&self) -> (u32, u32) {
        (self.handle.in_flight(), self.handle.waiting())
    }
}

/// Returns the permit to the caller together with the response.
#[derive(Clone)]
pub(crate) struct WithPermit;

impl Hold<u32> for WithPermit {
    type Response = (u32, Permit);

    fn hold(&self, response: u32, permit: Permit) -> (u32, Permit) {
        (response, permit)
    }
}

pub(crate) fn poll<T>(response: &mut Response<T>) -> Poll<Result<T, BoxError>> {
    let mut cx = Context::from_waker(Waker::noop());
    response.as_mut().poll(&mut cx)
}

pub(crate) fn is_pending<T>(response: &mut Response<T>) -> bool {
    poll(response).is_pending()
}

pub(crate) fn rejection<T: fmt::Debug>(response: &mut Response<T>) -> Rejection {
    match poll(response) {
        Poll::Ready(Err(error)) => error.rejection().expect("a rejection").clone(),
        other => panic!("expected a rejection, got {other:?}"),
    }
}

pub(crate) fn config(concurrency: u32, queue: u32) -> BulkheadConfig {
    BulkheadConfig::default()
        .concurrency(concurrency)
        .queue(queue)
}
