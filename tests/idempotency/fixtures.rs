//! The requests, the responses and the handler of the tests.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use mainstay::idempotency::{
    By, ByMessageId, Capture, CaptureContext, Disposition, Execution, Fingerprint, Hasher,
    IdempotencyConfig, IdempotencyLayer, OnError, Prepare, Tombstone, Unfit, Unreadable,
};
use mainstay::{Executed, Kind, Rejection, StackError};
use test_support::{MS, SECOND};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt};

use crate::map_store::{MapStore, Node};

pub(crate) const LEASE: Duration = Duration::from_secs(30);

pub(crate) fn just_before(end: Duration) -> Duration {
    end.saturating_sub(MS)
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Request {
    pub(crate) tenant: Option<&'static str>,
    pub(crate) key: Option<String>,
    pub(crate) body: &'static str,
}

/// A request of the tenant `acme`.
pub(crate) fn with_key(key: &str, body: &'static str) -> Request {
    Request {
        tenant: Some("acme"),
        key: Some(key.to_owned()),
        body,
    }
}

pub(crate) fn without_key() -> Request {
    Request {
        tenant: None,
        key: None,
        body: "",
    }
}

/// The default request of the tests. Two of them are duplicates.
pub(crate) fn pay() -> Request {
    with_key("k-1", "pay 5")
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Response {
    pub(crate) text: String,
    pub(crate) is_replay: bool,
    pub(crate) is_bypass: bool,
}

/// The behaviour of the handler in one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Act {
    Respond,
    RespondAfter(Duration),
    Fail,
    Reject(Executed),
    RejectAfter(Duration, Executed),
    Panic,
    PanicAfter(Duration),
    /// Declares that nothing was done, and then fails or panics.
    FreeAndFail,
    PanicFree,
    Hang,
    /// Returns a response that is too large to be stored.
    Huge,
    /// Returns a response whose record cannot be read later.
    Garbled,
    /// Waits until its lease is lost, and has no effect.
    UntilLost,
}

/// A recorded run of the handler.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) attempt: Option<u64>,
    pub(crate) execution: Option<Execution>,
}

/// The handler. Its response contains the number of the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestHandler {
    acts: Arc<Mutex<VecDeque<Act>>>,
    pub(crate) runs: Arc<Mutex<Vec<Run>>>,
}

pub(crate) type Service = BoxCloneSyncService<Request, Response, BoxError>;
pub(crate) type CallResult = Result<Response, BoxError>;

type ById = ByMessageId<fn(&Request) -> Option<String>, fn(&Request) -> Fingerprint>;
pub(crate) type Tenant = fn(&Request) -> Option<&'static str>;
pub(crate) type TestLayer = IdempotencyLayer<TestPrepare, TextCapture, Node, By<Tenant>>;

impl TestHandler {
    pub(crate) fn scripted(acts: impl IntoIterator<Item = Act>) -> Self {
        let handler = Self::default();
        handler.acts.lock().unwrap().extend(acts);
        handler
    }

    pub(crate) fn runs(&self) -> usize {
        self.runs.lock().unwrap().len()
    }

    pub(crate) fn attempts(&self) -> Vec<u64> {
        let runs = self.runs.lock().unwrap();
        runs.iter().map(|run| run.attempt.unwrap_or(0)).collect()
    }

    /// Returns the handler as a service with the error type `BoxError`, which is also that of the
    /// layer's rejections.
    pub(crate) fn service(&self) -> Service {
        let handler = self.clone();
        BoxCloneSyncService::new(tower::service_fn(move |_: Request| {
            let handler = handler.clone();
            async move { handler.work().await }
        }))
    }

    async fn work(self) -> CallResult {
        let act = self
            .acts
            .lock()
            .unwrap()
            .pop_front()
            .unwrap_or(Act::Respond);
        let execution = Execution::current();
        let number = {
            let mut runs = self.runs.lock().unwrap();
            runs.push(Run {
                attempt: execution.as_ref().map(Execution::attempt),
                execution: execution.clone(),
            });
            runs.len()
        };
        if let Act::RespondAfter(wait) | Act::RejectAfter(wait, _) | Act::PanicAfter(wait) = act {
            sleep(wait).await;
        }
        match act {
            Act::Respond | Act::RespondAfter(_) => Ok(response(format!("run {number}"))),
            Act::Huge => Ok(response(format!("huge {number}"))),
            Act::Garbled => Ok(response(format!("garbled {number}"))),
            Act::Fail => Err(format!("failed {number}").into()),
            Act::Reject(executed) | Act::RejectAfter(_, executed) => {
                Err(Rejection::new(Kind::CircuitOpen, executed, "inner".into()).into())
            }
            Act::Panic | Act::PanicAfter(_) => panic!("scripted panic"),
            Act::FreeAndFail | Act::PanicFree => {
                execution.expect("the execution has a claim").release();
                assert_eq!(act, Act::FreeAndFail, "scripted panic");
                Err("nothing was done".into())
            }
            Act::Hang => std::future::pending().await,
            Act::UntilLost => {
                execution
                    .expect("the execution has a claim")
                    .lease_lost()
                    .await;
                Err(Rejection::new(Kind::Timeout, Executed::No, "inner".into()).into())
            }
        }
    }
}

pub(crate) fn response(text: String) -> Response {
    Response {
        text,
        is_replay: false,
        is_bypass: false,
    }
}

/// Finds the key and the fingerprint. Some request bodies make it fail or wait.
pub(crate) struct TestPrepare(ById);

impl Default for TestPrepare {
    fn default() -> Self {
        let fingerprint = |request: &Request| {
            Fingerprint::hashed(Hasher::new("body").part(request.body.as_bytes()))
        };
        Self(
            ByMessageId::new((|request| request.key.clone()) as fn(&Request) -> Option<String>)
                .fingerprint_by(fingerprint as fn(&Request) -> Fingerprint),
        )
    }
}

impl Prepare<Request> for TestPrepare {
    type Inner = Request;

    fn key(&self, request: &Request) -> Result<Option<mainstay::idempotency::ClientKey>, Unfit> {
        if request.key.as_deref() == Some("malformed") {
            return Err(Unfit::new(Kind::KeyMalformed));
        }
        self.0.key(request)
    }

    fn pass(&self, request: Request) -> Request {
        request
    }

    async fn fingerprint(&self, request: Request) -> Result<(Request, Fingerprint), Unfit> {
        match request.body {
            "too large" => Err(Unfit::new(Kind::BodyTooLarge)),
            "broken" => Err(Unfit::new(Kind::BodyFailed)),
            "slow" => {
                sleep(SECOND).await;
                self.0.fingerprint(request).await
            }
            _ => self.0.fingerprint(request).await,
        }
    }
}

/// Stores the text of the response.
#[derive(Default)]
pub(crate) struct TextCapture {
    pub(crate) on_error: OnError,
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Capture<Response, BoxError> for TextCapture {
    type Outer = Response;

    async fn capture(
        &self,
        result: CallResult,
        context: CaptureContext,
    ) -> (CallResult, Disposition) {
        let disposition = match &result {
            Ok(response) if response.text.starts_with("huge") => {
                Disposition::Tombstone(Tombstone::TooLarge)
            }
            Ok(response) => Disposition::Keep(Bytes::from(response.text.clone())),
            Err(error) => context.disposition(error, self.on_error),
        };
        (result, disposition)
    }

    fn pass(&self, response: Response) -> Response {
        response
    }

    fn replay(&self, record: Bytes) -> Result<Response, Unreadable> {
        let text = String::from_utf8(record.to_vec()).map_err(|_| Unreadable)?;
        if text.starts_with("garbled") {
            return Err(Unreadable);
        }
        Ok(Response {
            is_replay: true,
            ..response(text)
        })
    }

    fn bypassed(&self, mut response: Response) -> Response {
        response.is_bypass = true;
        response
    }
}

pub(crate) fn layer_of(
    name: &'static str,
    config: IdempotencyConfig,
    capture: TextCapture,
    node: &Node,
) -> TestLayer {
    let tenant: Tenant = |request| request.tenant;
    IdempotencyLayer::new(name, config, TestPrepare::default(), capture, node.clone())
        .unwrap()
        .trust_rejections() // the test handler also stands for the layers in between
        .scope(tenant)
}

pub(crate) fn layer(config: IdempotencyConfig, node: &Node) -> TestLayer {
    layer_of("pay", config, TextCapture::default(), node)
}

/// The layer with a test handler and a shared store.
pub(crate) struct App {
    pub(crate) store: MapStore,
    pub(crate) node: Node,
    pub(crate) handler: TestHandler,
    pub(crate) layer: TestLayer,
    pub(crate) service: Service,
}

impl App {
    pub(crate) fn new(config: IdempotencyConfig, acts: impl IntoIterator<Item = Act>) -> Self {
        Self::with(&MapStore::default(), config, acts)
    }

    pub(crate) fn with(
        store: &MapStore,
        config: IdempotencyConfig,
        acts: impl IntoIterator<Item = Act>,
    ) -> Self {
        let node = store.node();
        let layer = layer(config, &node);
        Self::with_layer(layer, node, acts)
    }

    pub(crate) fn with_layer(
        layer: TestLayer,
        node: Node,
        acts: impl IntoIterator<Item = Act>,
    ) -> Self {
        let handler = TestHandler::scripted(acts);
        let service = BoxCloneSyncService::new(layer.layer(handler.service()));
        Self {
            store: node.store.clone(),
            node,
            handler,
            layer,
            service,
        }
    }

    pub(crate) async fn call(&self, request: Request) -> CallResult {
        self.service.clone().oneshot(request).await
    }

    /// Starts a call in its own task.
    pub(crate) async fn start(&self, request: Request) -> JoinHandle<CallResult> {
        let call = tokio::spawn(self.service.clone().oneshot(request));
        run_ready_tasks().await;
        call
    }
}

/// Lets all ready tasks run, without advancing the time.
pub(crate) async fn run_ready_tasks() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

#[track_caller]
pub(crate) fn expect_rejection(result: &CallResult) -> Rejection {
    match result {
        Err(error) => match error.rejection() {
            Some(rejection) => rejection.clone(),
            None => panic!("not a rejection: {error}"),
        },
        Ok(response) => panic!("not rejected: {response:?}"),
    }
}

#[track_caller]
pub(crate) fn kind(result: &CallResult) -> Kind {
    expect_rejection(result).kind()
}

#[track_caller]
pub(crate) fn text(result: &CallResult) -> &str {
    match result {
        Ok(response) => &response.text,
        Err(error) => panic!("rejected: {error}"),
    }
}
