//! The results of a call whose second service fails or is slow.

use std::error::Error as _;

use mainstay::fallback::{self, FallbackLayer};
use mainstay::stack::Outage as _;
use mainstay::{Deadline, Executed, Kind, StackError as _, error};
use test_support::{SECOND, rejection};
use tokio::time::{Instant, timeout};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::{Act, Client, Script, Unready, boxed, get, rejected, request};

fn client(first: Act, second: &Script) -> Client {
    let layer = FallbackLayer::http("shop", fallback::service(second.clone()));
    boxed((layer, error::layer()).layer(Script::new([first])))
}

#[tokio::test(start_paused = true)]
async fn request_that_the_second_service_got_may_have_run() {
    for (first, source) in [(Act::Refuses, "Refused"), (Act::Status(421), "421")] {
        for second in [Act::Status(500), Act::Status(429), Act::Resets, Act::Hangs] {
            for method in ["POST", "GET"] {
                let call = client(first, &Script::new([second])).oneshot(request(method));
                let result = timeout(9 * SECOND, Deadline::within(SECOND).scope(call)).await;
                let result = result.expect("the deadline ends the call");
                assert_eq!(result.outage(), Some(Executed::Unknown));
                let failed = rejection(result);
                assert_eq!(failed.kind(), Kind::SecondServiceFailed);
                assert!(failed.source().unwrap().to_string().contains(source));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn outer_fallback_skips_a_request_sent_to_the_second_service() {
    let open = service_fn(async |()| Err::<u32, _>(rejected(Kind::CircuitOpen, Executed::No)));
    let second = service_fn(async |()| Err::<u32, _>("lost"));
    let outer = FallbackLayer::new("outer", fallback::value(7)).safe(false);
    let inner = FallbackLayer::new("inner", fallback::service(second)).safe(false);
    let error: BoxError = (outer, inner).layer(open).oneshot(()).await.unwrap_err();
    assert_eq!(error.rejection().unwrap().executed(), Executed::Unknown);
}

#[tokio::test(start_paused = true)]
async fn request_has_not_run_if_the_second_service_was_not_called() {
    let open = service_fn(async |()| Err::<u32, _>(rejected(Kind::CircuitOpen, Executed::No)));
    for second in [Unready::Fails, Unready::Pending] {
        let call = FallbackLayer::new("a", fallback::service(second)).layer(open);
        let call = Deadline::within(SECOND).scope(call.oneshot(()));
        let error = timeout(9 * SECOND, call).await.unwrap().unwrap_err();
        assert_eq!(error.rejection().unwrap().executed(), Executed::No);
    }
}

#[tokio::test(start_paused = true)]
async fn deadline_of_the_request_bounds_the_second_service() {
    for (left, requests) in [(SECOND / 2, 1), (std::time::Duration::ZERO, 0)] {
        let (second, mut request, start) = (Script::new([Act::Slow]), get(), Instant::now());
        Deadline::within(left).attach(request.extensions_mut());
        let response = client(Act::Status(503), &second).oneshot(request).await;
        assert_eq!(response.unwrap().status(), 503);
        assert_eq!((start.elapsed(), second.requests()), (left, requests));
    }
}
