//! The task's current context: where it is visible and where not.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Waker};

use futures::FutureExt;
use mainstay::Rng;
use mainstay::trace::{
    Baggage, NormalizeTraceLayer, TraceClientLayer, TraceContext, TraceServerLayer,
};
use tower::{Layer, ServiceBuilder, ServiceExt};

use crate::fixtures::*;

fn root() -> TraceContext {
    TraceContext::root(&Rng::thread())
}

#[test]
fn context_is_current_only_during_its_scope() {
    let (outer, inner) = (root(), root());
    let seen = outer.clone().in_scope(async {
        let within = inner
            .clone()
            .in_scope(async { TraceContext::current() })
            .await;
        (within, TraceContext::current())
    });
    let seen = futures::executor::block_on(seen);
    assert_eq!(seen, (Some(inner), Some(outer)));
    assert_eq!(TraceContext::current(), None);
}

#[test]
fn inner_service_is_accessible() {
    let mut server = TraceServerLayer::new("api").layer(1);
    let mut client = TraceClientLayer::new("peer").layer(1);
    let mut normalizer = NormalizeTraceLayer::new("api").layer(1);
    *server.get_mut() += 1;
    *client.get_mut() += 2;
    *normalizer.get_mut() += 3;
    let inner = (*server.get_ref(), *client.get_ref(), *normalizer.get_ref());
    assert_eq!(inner, (2, 3, 4));
    let inner = (
        server.into_inner(),
        client.into_inner(),
        normalizer.into_inner(),
    );
    assert_eq!(inner, (2, 3, 4));
}

#[tokio::test]
async fn spawned_task_has_only_an_explicit_context() {
    let handle = handler(async |_| {
        let context = TraceContext::current().expect("the server's");
        let bare = tokio::spawn(async { TraceContext::current() });
        let given = tokio::spawn(context.clone().in_scope(async {
            let first = TraceContext::current();
            tokio::task::yield_now().await;
            (first, TraceContext::current(), Baggage::current())
        }));
        (bare.await.unwrap(), given.await.unwrap())
    });
    let server = TraceServerLayer::new("api").baggage(true).layer(handle);
    let incoming = request([("traceparent", PARENT), ("baggage", "a=1")]);
    let (bare, (first, second, baggage)) = server.oneshot(incoming).await.unwrap();
    assert_eq!(bare, None);
    assert_eq!((first, second), (Some(parent()), Some(parent())));
    assert_eq!(baggage.as_str(), "a=1");
}

#[test]
fn interleaved_requests_keep_their_own_contexts() {
    let handle = || {
        handler(async |_| {
            let before = TraceContext::current();
            tokio::task::yield_now().await;
            (before, TraceContext::current())
        })
    };
    let layer = TraceServerLayer::new("api");
    let mut calls = [(); 3].map(|()| Box::pin(layer.layer(handle()).oneshot(Request::default())));
    let cx = &mut Context::from_waker(Waker::noop());
    for call in &mut calls {
        assert!(call.as_mut().poll(cx).is_pending());
        assert_eq!(TraceContext::current(), None);
    }
    let seen = calls.map(|mut call| call.as_mut().now_or_never().unwrap().unwrap());
    for (before, after) in &seen {
        assert!(before.is_some());
        assert_eq!(before, after);
    }
    assert_ne!(seen[0], seen[1]);
    assert_ne!(seen[1], seen[2]);
}

#[test]
fn panic_restores_the_outer_context() {
    let outer = root();
    let check = outer.clone().in_scope(async {
        let in_call = tower::service_fn(|_: Request| -> std::future::Ready<Result<(), ()>> {
            panic!("in the call")
        });
        let mut service = TraceServerLayer::new("api").layer(in_call);
        let call = || drop(tower::Service::call(&mut service, Request::default()));
        assert!(catch_unwind(AssertUnwindSafe(call)).is_err());
        assert_eq!(TraceContext::current(), Some(outer.clone()));

        let in_poll = handler(async |_| panic!("in the poll"));
        let call = TraceServerLayer::new("api")
            .layer(in_poll)
            .oneshot(Request::default());
        assert!(AssertUnwindSafe(call).catch_unwind().await.is_err());
        assert_eq!(TraceContext::current(), Some(outer.clone()));
    });
    futures::executor::block_on(check);
    assert_eq!(TraceContext::current(), None);
}

/// Sends the current context when dropped.
struct ReadsContextOnDrop(mpsc::Sender<Option<TraceContext>>);

impl Drop for ReadsContextOnDrop {
    fn drop(&mut self) {
        self.0.send(TraceContext::current()).unwrap();
    }
}

#[test]
fn inner_drop_sees_context_but_outer_drop_does_not() {
    let (sender, recorded_fields) = mpsc::channel();
    let within = |waits: bool| {
        let sender = ReadsContextOnDrop(sender.clone());
        root().in_scope(async move {
            let _sender = sender;
            if waits {
                std::future::pending::<()>().await;
            }
        })
    };
    let outer = root();
    let check = outer.clone().in_scope(async {
        assert!(within(true).now_or_never().is_none());
        assert_eq!(recorded_fields.try_recv(), Ok(Some(outer.clone())));
        assert!(within(false).now_or_never().is_some());
        assert_ne!(recorded_fields.recv().unwrap(), Some(outer.clone()));
    });
    futures::executor::block_on(check);
}

#[test]
fn context_moves_with_its_future_between_threads() {
    let context = root();
    let mut future = Box::pin(context.clone().in_scope(async {
        tokio::task::yield_now().await;
        TraceContext::current()
    }));
    let cx = &mut Context::from_waker(Waker::noop());
    assert!(future.as_mut().poll(cx).is_pending());
    let elsewhere = std::thread::spawn(move || future.now_or_never().unwrap());
    assert_eq!(elsewhere.join().unwrap(), Some(context));
}

/// Uses the current context while its thread exits.
struct ReadsContextAtExit;

impl Drop for ReadsContextAtExit {
    fn drop(&mut self) {
        drop(TraceContext::current());
        let polled = pin!(parent().in_scope(async { 7 })).now_or_never();
        assert_eq!(polled, Some(7));
    }
}

#[test]
fn context_access_during_thread_exit_does_not_panic() {
    thread_local! {
        static LATE: RefCell<Option<ReadsContextAtExit>> = const { RefCell::new(None) };
    }
    let late = || LATE.with(|slot| *slot.borrow_mut() = Some(ReadsContextAtExit));
    let here = || assert!(parent().in_scope(async {}).now_or_never().is_some());
    for order in [[true, false], [false, true]] {
        let thread = std::thread::spawn(move || {
            for is_late in order {
                if is_late { late() } else { here() }
            }
        });
        thread.join().expect("no panic, and no abort");
    }
}

#[tokio::test]
async fn attached_context_reaches_another_task() {
    let client = TraceClientLayer::new("peer").baggage(true);
    let callee = Callee::default();
    let service = client.layer(callee.clone());
    let handle = handler(move |request: Request| {
        let service = service.clone();
        async move {
            let mut onward = Request::default();
            *onward.extensions_mut() = request.extensions().clone();
            tokio::spawn(service.oneshot(onward)).await.unwrap()
        }
    });
    let server = TraceServerLayer::new("api").baggage(true).layer(handle);
    let incoming = request([("traceparent", PARENT), ("baggage", "a=1")]);
    server.oneshot(incoming).await.unwrap().unwrap();
    assert_eq!(callee.last().all("baggage"), ["a=1"]);
    assert_eq!(callee.last().current, None);
    assert_eq!(callee.last().sent().trace_id(), parent().trace_id());
}

#[test]
fn later_requests_do_not_see_an_earlier_context() {
    let traces = [1, 2, 3].map(|trace| {
        let parent = format!("00-{trace:032x}-b7ad6b7169203331-01");
        parent.parse::<TraceContext>().unwrap()
    });
    let handle = handler(async |request: Request| match request.uri().path() {
        "/panics" => panic!("in the handler"),
        "/waits" => std::future::pending().await,
        _ => TraceContext::current(),
    });
    for attached in [true, false] {
        let service = TraceServerLayer::new("api")
            .attach(attached)
            .layer(handle.clone());
        for context in &traces {
            let call = |path: &str| {
                let mut incoming = request([("traceparent", &context.to_string())]);
                *incoming.uri_mut() = path.parse().unwrap();
                AssertUnwindSafe(service.clone().oneshot(incoming)).catch_unwind()
            };
            assert!(call("/panics").now_or_never().expect("it ends").is_err());
            assert_eq!(TraceContext::current(), None);
            assert!(call("/waits").now_or_never().is_none());
            assert_eq!(TraceContext::current(), None);
            let seen = call("/").now_or_never().expect("it ends");
            let seen = seen.expect("no panic").expect("the call succeeds");
            assert_eq!(seen.as_ref(), Some(context));
            assert_eq!(TraceContext::current(), None);
        }
    }
}

#[tokio::test]
async fn inner_server_layer_continues_the_client_context() {
    for attached in [true, false] {
        let stack = ServiceBuilder::new()
            .layer(TraceClientLayer::new("out"))
            .layer(TraceServerLayer::new("in").attach(attached));
        let mut incoming = request([("traceparent", PARENT)]);
        incoming.extensions_mut().insert(parent());
        let seen = through(&stack, incoming).await;
        assert_eq!(seen.sent().trace_id(), parent().trace_id());
        assert_ne!(seen.sent().span_id(), parent().span_id());
        assert_eq!(seen.current, Some(seen.sent()));
        assert_eq!(seen.attached, attached.then(|| seen.sent()));
    }
}
