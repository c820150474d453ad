//! A call releases everything that it holds, however it ends.

use std::assert_matches;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use http::Request;
use mainstay::coordination::{FencingGate, Permit};
use mainstay::test_util::{Act, Cut, Readiness, Stepper, drop_at_every_poll};
use mainstay::{Error, error};
use tower::{BoxError, Service, ServiceBuilder, ServiceExt};

use super::fixtures::{Ordered, call, ledger, request_of_term, request_with, resource};
use crate::fixtures::token;

const SOON: Duration = Duration::from_millis(10);

#[track_caller]
fn assert_empty(gate: &FencingGate, after: &str) {
    let snapshot = gate.snapshot();
    assert_eq!(
        (snapshot.in_flight(), snapshot.waiting()),
        (0, 0),
        "{after}"
    );
}

#[tokio::test(start_paused = true)]
async fn call_dropped_at_any_poll_releases_permit() {
    for act in [
        Act::answer(),
        Act::answer().after(SOON),
        Act::fail().after_polls(3),
    ] {
        let gate = FencingGate::in_memory(None);
        let (service, watch) = resource(ledger(&gate));
        let new_call = || {
            watch.play([act]);
            call(&service, request_of_term(1))
        };
        drop_at_every_poll(new_call, |cut: Cut| {
            assert_empty(&gate, &format!("{act:?} {cut:?}"));
            assert_eq!(watch.alive().requests(), 0, "{cut:?}");
            assert_eq!(watch.alive().futures(), 0, "{cut:?}");
        })
        .await;
    }
}

/// Each call is the first of a new term, and waits for a permit of the previous term.
#[tokio::test(start_paused = true)]
async fn call_dropped_while_waiting_leaves_no_waiter() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    watch.otherwise(Act::answer().after(SOON));
    let mut term = 0;
    let new_call = || {
        term += 2;
        let old = gate.try_enter(token(term)).unwrap();
        let leaving = async move {
            tokio::time::sleep(SOON).await;
            drop(old);
        };
        let call = call(&service, request_of_term(term + 1));
        async move { futures::join!(call, leaving).0 }
    };
    let polls = drop_at_every_poll(new_call, |cut: Cut| {
        assert_empty(&gate, &format!("{cut:?}"));
        assert_eq!(watch.alive().requests(), 0, "{cut:?}");
    })
    .await;
    assert!(polls >= 3, "the call must wait before it runs: {polls}");
}

#[tokio::test]
async fn calls_dropped_during_record_do_not_block_next_call() {
    let (gate, orders) = Ordered::gate();
    let (service, watch) = resource(ledger(&gate));
    for _ in 0..20 {
        assert!(call(&service, request_of_term(3)).now_or_never().is_none());
    }
    assert_empty(&gate, "20 cancelled calls");
    orders.send(true).unwrap();
    assert!(call(&service, request_of_term(3)).await.is_ok());
    assert_eq!(watch.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn permit_is_released_after_response_error_and_panic() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    for act in [
        Act::answer(),
        Act::fail(),
        Act::panic_in_call(),
        Act::panic().after(SOON),
    ] {
        // Without a wait, and after a wait.
        for waits in [false, true] {
            let term = gate.snapshot().high().map_or(1, |high| high.number() + 1);
            watch.play([act]);
            let old = waits.then(|| gate.try_enter(token(term)).unwrap());
            let mut call = Box::pin(
                AssertUnwindSafe(call(&service, request_of_term(term + 1))).catch_unwind(),
            );
            assert!(!waits || call.as_mut().now_or_never().is_none());
            drop(old);
            drop(call.await);
            assert_empty(&gate, &format!("{act:?} {waits}"));
        }
    }
    assert_eq!(watch.violations(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn unready_service_holds_no_permit() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    watch.readiness(Readiness::Pending);
    assert!(call(&service, request_of_term(2)).now_or_never().is_none());
    assert_eq!(gate.snapshot().high(), None);
    watch.readiness(Readiness::Fail);
    assert_matches!(
        call(&service, request_of_term(2)).await,
        Err(Error::Inner(_))
    );
    assert_empty(&gate, "a readiness that failed");
}

/// The permit must still be held while the handler's data is dropped, and must be released before
/// the response is returned.
#[tokio::test]
async fn future_is_dropped_before_permit_and_both_before_response() {
    struct Last(FencingGate);
    impl Drop for Last {
        fn drop(&mut self) {
            assert_eq!(
                self.0.snapshot().in_flight(),
                1,
                "the permit was released before the handler's data"
            );
        }
    }
    let gate = FencingGate::in_memory(None);
    let service = ServiceBuilder::new()
        .layer(ledger(&gate))
        .layer(error::layer())
        .service_fn({
            let gate = gate.clone();
            move |request: Request<()>| {
                let hangs = request.uri().path() == "/hang";
                drop(request);
                let last = Last(gate.clone());
                async move {
                    let _last = last;
                    tokio::task::yield_now().await;
                    if hangs {
                        pending::<()>().await;
                    }
                    Ok::<_, std::convert::Infallible>(())
                }
            }
        });
    for waits in [false, true] {
        let old = waits.then(|| gate.try_enter(token(1)).unwrap());
        let mut responded = service.clone();
        let responded = responded.ready().await.unwrap();
        let mut responded = Box::pin(responded.call(request_of_term(1 + u64::from(waits))));
        assert!(futures::poll!(&mut responded).is_pending());
        drop(old);
        responded.as_mut().await.unwrap();
        assert_empty(&gate, "the response, before its future is dropped");
    }

    let mut hanging = request_of_term(2);
    *hanging.uri_mut() = "/hang".parse().unwrap();
    let mut hanging = Stepper::new(call(&service, hanging));
    assert!(hanging.step().is_pending());
    assert_eq!(gate.snapshot().in_flight(), 1);
    drop(hanging);
    assert_empty(&gate, "a handler that hung");
}

/// Work of a handler continues after its caller has left. The permit keeps the next term waiting.
#[tokio::test]
async fn cloned_permit_delays_next_term_after_caller_left() {
    let gate = FencingGate::in_memory(None);
    let (finish, finished) = tokio::sync::oneshot::channel::<()>();
    let finished = std::sync::Arc::new(std::sync::Mutex::new(Some(finished)));
    let service =
        ServiceBuilder::new()
            .layer(ledger(&gate))
            .service_fn(move |request: Request<()>| {
                let finished = finished.lock().unwrap().take();
                async move {
                    let permit = request.extensions().get::<Permit>().cloned();
                    let Some(finished) = finished else {
                        return Ok::<_, BoxError>(());
                    };
                    let write = tokio::spawn(async move {
                        drop(finished.await);
                        drop(permit);
                    });
                    drop(request);
                    write.await.map_err(BoxError::from)
                }
            });
    let mut first = Box::pin(call(&service, request_of_term(1)));
    assert!(first.as_mut().now_or_never().is_none());
    drop(first);
    tokio::task::yield_now().await;
    assert_eq!(
        gate.snapshot().in_flight(),
        1,
        "the write still holds its permit"
    );
    let mut next = Box::pin(call(&service, request_of_term(2)));
    assert!(next.as_mut().now_or_never().is_none());
    finish.send(()).unwrap();
    next.await.unwrap();
    assert_empty(&gate, "the next term");
}

#[tokio::test(start_paused = true)]
async fn thousand_calls_of_rising_terms_release_all_permits() {
    let gate = FencingGate::in_memory(None);
    let (service, watch) = resource(ledger(&gate));
    watch.otherwise(Act::answer().after(SOON));
    let calls: Vec<_> = (0..1000)
        .map(|number| tokio::spawn(call(&service, request_of_term(number / 10 + 1))))
        .collect();
    let mut responded = 0;
    for call in calls {
        responded += u32::from(call.await.unwrap().is_ok());
    }
    assert!(
        responded >= 10,
        "all calls of the last term are admitted: {responded}"
    );
    assert_empty(&gate, "all of them");
    assert_eq!(watch.alive().requests(), 0);
    assert!(call(&service, request_with(["100"])).await.is_ok());
}

#[test]
fn response_future_is_send() {
    fn anywhere<T: Send + 'static>(_: T) {}
    let gate = FencingGate::in_memory(None);
    let (mut service, _) = resource(ledger(&gate));
    let ready = service.ready().now_or_never().unwrap().unwrap();
    anywhere(ready.call(request_of_term(1)));
}
