//! Tests of panics in user code and of ending runtimes, at each stage of a call.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use mainstay::idempotency::{
    Capture, CaptureContext, ClientKey, Disposition, Execution, Fingerprint, IdempotencyConfig,
    IdempotencyLayer, Prepare, Unfit, Unreadable,
};
use mainstay::test_util::CountingWaker;
use mainstay::{Deadline, Kind};
use test_support::{MS, SECOND, runtime};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::fixtures::{
    Act, App, CallResult, LEASE, Request, Response, Tenant, TestHandler, TestPrepare, TextCapture,
    kind, pay, text, with_key,
};
use crate::map_store::{Fault, MapStore, Op};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

/// The point at which the panic happens.
#[derive(Clone, Copy, Debug, PartialEq)]
enum PanicPoint {
    Reading,
    ReadingLater,
    Claim,
    Ready,
    Attach,
    Call,
    Handler,
    Capture,
    Renew,
    Finish,
    Replay,
}

/// The state of the key after the panic.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Remains {
    Free,
    Unknown,
    Done,
}

/// User code and an inner service that panic once, at one point.
#[derive(Clone)]
struct PanicsOnce {
    handler: TestHandler,
    point: PanicPoint,
    has_panicked: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl PanicsOnce {
    fn panic_at(&self, point: PanicPoint) {
        let is_here = self.point == point;
        if is_here
            && !self
                .has_panicked
                .swap(true, std::sync::atomic::Ordering::Relaxed)
        {
            panic!("scripted panic");
        }
    }
}

impl Prepare<Request> for PanicsOnce {
    type Inner = Request;

    fn key(&self, request: &Request) -> Result<Option<ClientKey>, Unfit> {
        TestPrepare::default().key(request)
    }

    fn pass(&self, request: Request) -> Request {
        request
    }

    async fn fingerprint(&self, request: Request) -> Result<(Request, Fingerprint), Unfit> {
        self.panic_at(PanicPoint::Reading);
        sleep(MS).await;
        self.panic_at(PanicPoint::ReadingLater);
        TestPrepare::default().fingerprint(request).await
    }

    fn attach(&self, _request: &mut Request, _execution: &Execution) {
        self.panic_at(PanicPoint::Attach);
    }
}

impl Capture<Response, BoxError> for PanicsOnce {
    type Outer = Response;

    async fn capture(
        &self,
        result: CallResult,
        context: CaptureContext,
    ) -> (CallResult, Disposition) {
        self.panic_at(PanicPoint::Capture);
        TextCapture::default().capture(result, context).await
    }

    fn pass(&self, response: Response) -> Response {
        response
    }

    fn replay(&self, record: Bytes) -> Result<Response, Unreadable> {
        self.panic_at(PanicPoint::Replay);
        TextCapture::default().replay(record)
    }
}

impl Service<Request> for PanicsOnce {
    type Response = Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, CallResult>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.panic_at(PanicPoint::Ready);
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        self.panic_at(PanicPoint::Call);
        let (panics_once, handler) = (self.clone(), self.handler.service());
        Box::pin(async move {
            panics_once.panic_at(PanicPoint::Handler);
            handler.oneshot(request).await
        })
    }
}

/// The panic reaches the caller, also if the call is polled again. No permit is leaked, and the key
/// is free if nothing ran.
#[tokio::test(start_paused = true)]
async fn panic_at_any_stage_leaks_no_permit_and_no_unused_key() {
    for (point, remains) in [
        (PanicPoint::Reading, Remains::Free),
        (PanicPoint::ReadingLater, Remains::Free),
        (PanicPoint::Claim, Remains::Free),
        (PanicPoint::Ready, Remains::Free),
        (PanicPoint::Attach, Remains::Unknown),
        (PanicPoint::Call, Remains::Unknown),
        (PanicPoint::Handler, Remains::Unknown),
        (PanicPoint::Capture, Remains::Unknown),
        (PanicPoint::Renew, Remains::Unknown),
        (PanicPoint::Finish, Remains::Done),
        (PanicPoint::Replay, Remains::Done),
    ] {
        let node = MapStore::default().node();
        let handler =
            TestHandler::scripted((point == PanicPoint::Renew).then_some(Act::RespondAfter(LEASE)));
        let panics_once = PanicsOnce {
            handler: handler.clone(),
            point,
            has_panicked: std::sync::Arc::default(),
        };
        let (prepare, capture) = (panics_once.clone(), panics_once.clone());
        let layer =
            IdempotencyLayer::new("pay", at_most_once(), prepare, capture, node.clone()).unwrap();
        let tenant: Tenant = |request| request.tenant;
        let layer = layer.scope(tenant);
        let service = layer.layer(panics_once);
        if point == PanicPoint::Replay {
            service.clone().oneshot(pay()).await.unwrap();
        }
        for op in [Op::Claim, Op::Renew, Op::Finish] {
            if format!("{op:?}") == format!("{point:?}") {
                node.next(op, Fault::Panic);
            }
        }

        let mut call = Box::pin(service.clone().oneshot(pay()));
        let panicked = AssertUnwindSafe(&mut call).catch_unwind().await;
        assert!(panicked.is_err(), "{point:?}");
        let mut cx = Context::from_waker(Waker::noop());
        let again = catch_unwind(AssertUnwindSafe(|| call.poll_unpin(&mut cx)));
        assert!(again.is_err(), "{point:?}");
        drop(call);
        sleep(LEASE).await;

        assert_eq!(layer.handle().snapshot().executing(), 0, "{point:?}");
        let again = service.clone().oneshot(pay()).await;
        match remains {
            Remains::Free => assert_eq!(text(&again), "run 1", "{point:?}"),
            Remains::Unknown => assert_eq!(kind(&again), Kind::OutcomeUnknown, "{point:?}"),
            Remains::Done => assert!(again.unwrap().is_replay, "{point:?}"),
        }
        let drained = layer.handle().drain(Deadline::NEVER).now_or_never();
        assert_eq!(drained, Some(0), "{point:?}: background work is left");
    }
}

/// The same for a key that is released because no execution permit is free.
#[tokio::test(start_paused = true)]
async fn panic_during_a_release_still_frees_the_key() {
    let app = App::new(at_most_once().executions(1), [Act::RespondAfter(SECOND)]);
    let first = app.start(with_key("k-2", "")).await;
    app.node.next(Op::Release, Fault::Panic);
    let call = AssertUnwindSafe(app.call(pay())).catch_unwind();
    assert!(call.await.is_err());
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_eq!(text(&app.call(pay()).await), "run 2");
    let drained = app.layer.handle().drain(Deadline::NEVER).now_or_never();
    assert_eq!(drained, Some(0));
}

/// The stage that a call reaches with its first poll.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Reading,
    Claiming,
    Waiting,
    Releasing,
    Running,
}

const STAGES: [Stage; 5] = [
    Stage::Reading,
    Stage::Claiming,
    Stage::Waiting,
    Stage::Releasing,
    Stage::Running,
];

async fn at(stage: Stage) -> (App, Pin<Box<dyn Future<Output = CallResult> + Send>>) {
    let config = match stage {
        Stage::Waiting => at_most_once().duplicates(mainstay::idempotency::Duplicates::Wait {
            max: Duration::from_secs(20),
        }),
        Stage::Releasing => at_most_once().executions(1),
        _ => at_most_once(),
    };
    let app = App::new(config, [Act::RespondAfter(SECOND * 3)]);
    let mut request = pay();
    match stage {
        Stage::Reading => request.body = "slow",
        Stage::Claiming => app.node.next(Op::Claim, Fault::SlowReply(MS * 900)),
        Stage::Waiting => drop(app.start(pay()).await),
        Stage::Releasing => {
            drop(app.start(with_key("k-2", "")).await);
            app.node.next(Op::Release, Fault::Delay(MS * 900));
        }
        Stage::Running => {}
    }
    let service = app.service.clone();
    let call = Box::pin(async move { service.oneshot(request).await });
    (app, call)
}

/// After a call has moved to another task, that task's waker is used.
#[tokio::test(start_paused = true)]
async fn last_waker_is_woken_at_any_stage() {
    for stage in STAGES {
        let (app, mut call) = at(stage).await;
        let mut rounds = 0;
        let result = loop {
            let (first, last) = (CountingWaker::new(), CountingWaker::new());
            if let Poll::Ready(result) = first.poll_once(call.as_mut()) {
                break result;
            }
            if let Poll::Ready(result) = last.poll_once(call.as_mut()) {
                break result;
            }
            sleep(SECOND * 5).await;
            assert!(last.wakes() > 0, "{stage:?}: the call is not woken");
            rounds += 1;
        };
        assert!(rounds > 0, "{stage:?}");
        match stage {
            Stage::Releasing => assert_eq!(kind(&result), Kind::BulkheadFull),
            _ => assert_eq!(text(&result), "run 1", "{stage:?}"),
        }
        assert_eq!(app.layer.handle().snapshot().executing(), 0, "{stage:?}");
    }
}

/// A runtime that ends during a call leaves no count behind. The call may be dropped before or
/// after that, also outside any runtime.
#[test]
fn runtime_that_ends_at_any_stage_leaves_no_count() {
    for stage in STAGES {
        for ends_first in [false, true] {
            let ending = runtime();
            let (app, call) = ending.block_on(async {
                let (app, mut call) = at(stage).await;
                assert!(futures::poll!(&mut call).is_pending(), "{stage:?}");
                (app, call)
            });
            if ends_first {
                drop(ending);
                drop(call);
            } else {
                drop(call);
                drop(ending);
            }
            let handle = app.layer.handle();
            let counts = (handle.snapshot().executing(), handle.snapshot().waiting());
            assert_eq!(counts, (0, 0), "{stage:?}");
            let drained =
                runtime().block_on(async { timeout(SECOND, handle.drain(Deadline::NEVER)).await });
            assert_eq!(drained, Ok(0), "{stage:?}: background work is left");
        }
    }
}

/// A caller that waits for an execution gets `OutcomeUnknown` if the runtime of the execution ends.
#[test]
fn outcome_is_unknown_when_the_runtime_ends() {
    let ending = runtime();
    let (_shop, mut call) = ending.block_on(async {
        let (app, mut call) = at(Stage::Running).await;
        assert!(futures::poll!(&mut call).is_pending());
        (app, call)
    });
    let waker = CountingWaker::new();
    assert!(waker.poll_once(call.as_mut()).is_pending());
    drop(ending);
    assert!(waker.wakes() > 0);
    let Poll::Ready(result) = waker.poll_once(call.as_mut()) else {
        panic!("the call is still pending");
    };
    assert_eq!(kind(&result), Kind::OutcomeUnknown);
}
