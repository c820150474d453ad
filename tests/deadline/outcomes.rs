//! When and how a call ends, in both layers.

use std::future::{pending, poll_fn};
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig};
use mainstay::test_util::{Act, Stepper};
use mainstay::{Deadline, Error, Executed, Kind, Rejection, StackError};
use test_support::{MS, Message, SECOND, rejection};
use tokio::time::{Instant, advance};
use tower::{Layer, Service, ServiceExt, service_fn};

use crate::fixtures::{call, client, grpc, millis, recording_probe, server};

/// tokio's timers have a resolution of one millisecond and never fire early.
const GRAIN: Duration = MS;

#[tokio::test(start_paused = true)]
async fn handler_ends_at_its_deadline_and_not_before() {
    let (inner, watch, _) = recording_probe();
    let service = server(DeadlineServerConfig::default()).layer(inner);
    watch.otherwise(Act::answer().after(249 * MS));
    assert!(call(&service, millis(250)).await.is_ok());

    watch.otherwise(Act::hang());
    let started = Instant::now();
    let rejection = rejection(call(&service, grpc("250m")).await);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::Unknown);
    let (limit, elapsed) = rejection.limit_and_elapsed().unwrap();
    assert_eq!((limit, elapsed), (250 * MS, started.elapsed()));
    assert!(
        (250 * MS..=250 * MS + GRAIN).contains(&elapsed),
        "{elapsed:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn client_call_ends_one_margin_after_the_sent_time() {
    let config = DeadlineClientConfig::default().max(100 * MS);
    for (held, caller, kind, ends) in [
        (Duration::MAX, None, Kind::Timeout, 105 * MS),
        (SECOND, None, Kind::Timeout, 105 * MS),
        (50 * MS, None, Kind::DeadlineExceeded, 50 * MS),
        (SECOND, Some(40), Kind::DeadlineExceeded, 45 * MS),
    ] {
        let (inner, watch, _) = recording_probe();
        watch.otherwise(Act::hang());
        let service = client(config.clone()).layer(inner);
        let message = caller.map_or_else(Message::default, millis);
        let started = Instant::now();
        let called = call(&service, message.holding(Deadline::within(held)));
        let rejection = rejection(called.await);
        assert_eq!(
            (rejection.kind(), rejection.executed()),
            (kind, Executed::Unknown)
        );
        assert_eq!(rejection.limit_and_elapsed().unwrap().0, ends);
        assert!((ends..=ends + GRAIN).contains(&started.elapsed()));
    }
}

#[tokio::test(start_paused = true)]
async fn result_ready_in_the_expiring_poll_wins() {
    for act in [Act::answer(), Act::fail()] {
        let (inner, watch, _) = recording_probe();
        watch.otherwise(act.when_released());
        let server = server(DeadlineServerConfig::default()).layer(inner.clone());
        let client = client(DeadlineClientConfig::default()).layer(inner);
        let mut late = Stepper::new(server.oneshot(millis(50)));
        let mut later = Stepper::new(client.oneshot(millis(50)));
        assert!(late.step().is_pending() && later.step().is_pending());
        advance(SECOND).await;
        watch.release();
        for step in [late.step(), later.step()] {
            let Poll::Ready(result) = step else {
                panic!("the call was released");
            };
            assert!(!matches!(result, Err(Error::Rejected(_))), "{result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn inner_future_is_dropped_before_the_rejection_returns() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::hang());
    let mut service = server(DeadlineServerConfig::default()).layer(inner);
    let mut call = Box::pin(service.ready().await.unwrap().call(millis(50)));
    let rejected = poll_fn(|cx| call.as_mut().poll(cx)).await;
    // `call` has not been dropped yet.
    assert_eq!((watch.alive().futures(), watch.alive().running()), (0, 0));
    assert_eq!(rejection(rejected).kind(), Kind::DeadlineExceeded);
}

/// A user-defined error type that is created from the rejection when it is returned.
#[tokio::test(start_paused = true)]
async fn inner_future_is_dropped_before_the_error_conversion() {
    static ORDER: Mutex<Vec<&str>> = Mutex::new(Vec::new());

    #[derive(Debug)]
    struct Ours;
    impl From<Rejection> for Ours {
        fn from(_: Rejection) -> Self {
            ORDER.lock().unwrap().push("refused");
            Self
        }
    }
    impl StackError for Ours {
        fn rejection(&self) -> Option<&Rejection> {
            None
        }
    }
    struct Dropped;
    impl Drop for Dropped {
        fn drop(&mut self) {
            ORDER.lock().unwrap().push("dropped");
        }
    }

    let inner = service_fn(|_: Message| async {
        let _dropped = Dropped;
        pending::<Result<(), Ours>>().await
    });
    let service = server(DeadlineServerConfig::default()).layer(inner);
    assert!(service.oneshot(millis(50)).await.is_err());
    assert_eq!(*ORDER.lock().unwrap(), ["dropped", "refused"]);
}

#[test]
fn immediate_result_needs_no_runtime() {
    let (inner, _, _) = recording_probe();
    let server = server(DeadlineServerConfig::default()).layer(inner.clone());
    let client = client(DeadlineClientConfig::default()).layer(inner);
    for message in [millis(50), Message::default()] {
        assert!(futures::executor::block_on(call(&server, message.clone())).is_ok());
        assert!(futures::executor::block_on(call(&client, message)).is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn call_without_a_deadline_is_never_ended() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::answer().after(50 * 365 * 24 * 3600 * SECOND));
    let server = server(DeadlineServerConfig::default()).layer(inner.clone());
    let client = client(DeadlineClientConfig::default()).layer(inner);
    assert!(call(&server, Message::default()).await.is_ok());
    assert!(call(&client, Message::default()).await.is_ok());
}
