//! The calls that get a fallback, and the responses that they get.

use std::assert_matches;
use std::future::ready;
use std::io;

use http::Response;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use mainstay::fallback::{self, FallbackConfig, FallbackLayer};
use mainstay::http::FallbackBody;
use mainstay::stack::{Part, Stack};
use mainstay::{Deadline, Degraded, Error, Executed, Failure, Kind, Outcome, error};
use test_support::SECOND;
use tokio::time::{Instant, timeout};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::{
    Act, Script, Shop, Unready, boxed, get, kind, rejected, request, spare, with,
};

#[tokio::test(start_paused = true)]
async fn every_kind_of_outage_gets_the_fallback() {
    for (act, code, rejection) in [
        (Act::Status(500), Some(500), None),
        (Act::Status(503), Some(503), None),
        (Act::Status(429), Some(429), None),
        (Act::Refuses, None, None),
        (Act::Resets, None, None),
        (Act::Hangs, None, Some(Kind::Timeout)),
    ] {
        let shop = Shop::new([act]);
        let cause = shop.cause(get()).await.expect("a fallback");
        assert_eq!((cause.layer(), cause.code()), ("shop", code), "{act:?}");
        assert_eq!(kind(Some(cause)), rejection, "{act:?}");
        assert_eq!(shop.service.requests(), 3, "all retries come first");
    }
}

#[tokio::test(start_paused = true)]
async fn response_of_a_working_service_is_never_replaced() {
    for status in [200, 204, 304, 400, 401, 403, 404, 409, 422, 501] {
        let shop = Shop::new([Act::Status(503), Act::Status(status)]);
        let response = shop.client.oneshot(get()).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()["cache-control"], "max-age=60");
        assert_eq!(response.body(), "");
        assert!(response.extensions().get::<Degraded>().is_none());
    }
}

#[tokio::test]
async fn rejection_gets_the_fallback_unless_the_caller_caused_it() {
    use Kind::*;
    let down = [CircuitOpen, BulkheadFull, RateLimited, Throttled, Timeout];
    let down = down.into_iter().chain([DeadlineExceeded, QuotaExhausted]);
    let mistakes = [CostTooHigh, BodyTooLarge, BodyFailed, KeyReused, InFlight];
    let all = down.map(|kind| (kind, true));
    for (kind, gets_fallback) in all.chain(mistakes.map(|kind| (kind, false))) {
        let inner = service_fn(move |()| ready(Err::<u32, _>(rejected(kind, Executed::No))));
        let service = FallbackLayer::new("a", fallback::value(7)).layer(inner);
        assert_eq!(service.oneshot(()).await.is_ok(), gets_fallback, "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn unsafe_request_gets_the_fallback_only_if_it_did_not_run() {
    let keyed = || with(request("POST"), "idempotency-key", "7");
    for (act, gets_fallback) in [
        (Act::Refuses, true),
        (Act::Status(421), true),
        (Act::Status(503), false),
        (Act::Status(429), false),
        (Act::Resets, false),
        (Act::Hangs, false),
    ] {
        for request in [request("POST"), request("PUT"), request("DELETE"), keyed()] {
            let executed = Shop::new([act]).cause(request).await;
            let executed = executed.map(|cause| cause.executed());
            assert_eq!(executed, gets_fallback.then_some(Executed::No), "{act:?}");
        }
    }
}

/// A key allows a retry after an attempt that has run. The last error then proves nothing.
#[tokio::test(start_paused = true)]
async fn payment_gets_the_fallback_only_if_no_attempt_can_have_run() {
    let unsent = [Act::Refuses, Act::Status(421)];
    let all = [unsent, [Act::Resets, Act::Hangs], [Act::Status(503); 2]].concat();
    for number in 0..all.len().pow(3) {
        let picks = [1, all.len(), all.len().pow(2)].map(|by| number / by % all.len());
        let shop = Shop::new(picks.map(|pick| all[pick]));
        let payment = with(request("POST"), "idempotency-key", "7");
        let gets_fallback = shop.cause(payment).await.is_some();
        let mut sent = picks.iter().take(shop.service.requests());
        assert_eq!(gets_fallback, sent.all(|pick| *pick < 2), "{picks:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_of_other_calls_do_not_affect_a_payment() {
    let (payments, others) = (Shop::new([Act::Refuses]), Shop::new([Act::Resets]));
    let both = tokio::join!(payments.cause(request("POST")), others.cause(get()));
    assert_eq!(both.0.unwrap().executed(), Executed::No);
    assert_eq!(both.1.unwrap().executed(), Executed::Unknown);
}

#[tokio::test(start_paused = true)]
async fn breaker_still_sees_the_failures_and_opens() {
    let shop = Shop::new([Act::Status(500)]);
    let breaker = mainstay::breaker::BreakerConfig::default().open_base(1000 * SECOND);
    shop.stack.reconfigure([breaker.into()]).unwrap();
    for _ in 0..100 {
        shop.cause(get()).await.expect("a fallback");
    }
    let requests = shop.service.requests();
    let cause = shop.cause(request("POST")).await;
    assert_eq!(kind(cause), Some(Kind::CircuitOpen));
    assert_eq!(shop.service.requests(), requests);
    assert!(requests < 100, "{requests}");
}

#[tokio::test(start_paused = true)]
async fn call_gets_the_fallback_at_the_deadline_of_its_caller() {
    let (shop, start) = (Shop::new([Act::Hangs]), Instant::now());
    let cause = Deadline::within(SECOND).scope(shop.cause(get())).await;
    assert_eq!(kind(cause), Some(Kind::DeadlineExceeded));
    assert_eq!(start.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn fallback_that_is_off_leaves_the_failure() {
    let shop = Shop::new([Act::Status(503)]);
    for (enabled, status) in [(false, 503), (true, 200)] {
        let config = FallbackConfig::default().enabled(enabled);
        shop.stack.reconfigure([config.into()]).unwrap();
        let response = shop.client.clone().oneshot(get()).await.unwrap();
        assert_eq!(response.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn second_service_responds_or_the_first_failure_stays() {
    for (first, second, status, requests) in [
        (Act::Status(200), Act::Status(201), 200, 0),
        (Act::Status(503), Act::Status(201), 201, 1),
        (Act::Refuses, Act::Status(404), 404, 1),
        (Act::Status(503), Act::Status(500), 503, 1),
        (Act::Status(503), Act::Refuses, 503, 1),
    ] {
        let second = Script::new([second]);
        let layer = FallbackLayer::http("shop", fallback::service(second.clone()));
        let client = boxed((layer, error::layer()).layer(Script::new([first])));
        let response = client.oneshot(request("QUERY")).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!((second.requests(), &**response.body()), (requests, "order"));
        let is_degraded = matches!(status, 201 | 404);
        let mark = response.extensions().get::<Degraded>();
        assert_eq!(mark.is_some(), is_degraded);
        let cache = &response.headers()["cache-control"];
        assert_eq!(cache == "no-store", is_degraded);
    }
}

#[tokio::test(start_paused = true)]
async fn second_service_that_is_not_ready_blocks_no_healthy_call() {
    let layer = FallbackLayer::new("a", fallback::service(Unready::Pending));
    let service = layer.layer(service_fn(|()| ready(Ok::<u32, BoxError>(1))));
    assert_eq!(service.oneshot(()).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn service_that_is_not_ready_gets_the_fallback_too() {
    let layer = FallbackLayer::new("a", fallback::value(7)).safe(false);
    for inner in [Unready::Fails, Unready::Pending] {
        let mut service = layer.layer(inner);
        for _ in 0..2 {
            let call = Deadline::within(SECOND).scope((&mut service).oneshot(()));
            assert_eq!(call.await.unwrap(), 7);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_call_does_not_run_the_fallback() {
    let substitute = fallback::from_fn(|_| -> Option<u32> { panic!("asked") });
    let inner = service_fn(|()| std::future::pending::<Result<u32, BoxError>>());
    let call = FallbackLayer::new("a", substitute).layer(inner).oneshot(());
    timeout(SECOND, call).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn classifier_of_the_stack_applies_in_any_order() -> Result<(), BoxError> {
    let by = |result: Result<&u32, &Error<io::Error>>| match result {
        Ok(0) => Outcome::Failure(Failure::transient()),
        _ => Outcome::Success,
    };
    let stack = Stack::plain_client("a").fallback(fallback::value(7));
    let stack = stack.retry(3).classify(by).build()?;
    let service = stack.service(service_fn(|number| ready(Ok::<u32, io::Error>(number))));
    assert_eq!(service.clone().oneshot(0).await?, 7);
    assert_eq!(service.oneshot(1).await?, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn function_gets_the_fallback_but_keeps_its_own_errors() -> Result<(), BoxError> {
    let rates = Stack::plain_client("rates").fallback(fallback::value(100_u32));
    let rates = rates.retry(3).build()?;
    let run = |result: Result<u32, &'static str>| {
        let rates = rates.clone();
        // Spawned, to show that the call is `Send`.
        tokio::spawn(async move {
            Degraded::watch(rates.run_if(|error| *error == "down", || ready(result))).await
        })
    };
    assert_matches!(run(Ok(1)).await?, (Ok(1), None));
    assert_matches!(run(Err("down")).await?, (Ok(100), Some(_)));
    assert_matches!(run(Err("unknown")).await?, (Err(_), None));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn function_without_a_retry_counts_as_unsafe() -> Result<(), BoxError> {
    let bank = Stack::plain_client("bank").fallback(fallback::value("queued"));
    let bank = bank.without_retry().build()?;
    let charge = std::future::pending::<io::Result<&str>>;
    let error = bank.run(charge).await.unwrap_err();
    assert_eq!(error.executed(), Executed::Unknown);
    for part in bank.handle().parts() {
        if let Part::Breaker(breaker) = part {
            breaker.force_open();
        }
    }
    assert_eq!(bank.run(charge).await?, "queued");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn function_of_a_fallback_can_decline() {
    let substitute =
        fallback::from_fn(|cause| (cause.code() == Some(503)).then(|| Response::new("")));
    let layer = (FallbackLayer::http("shop", substitute), error::layer());
    let client = layer.layer(Script::new([Act::Status(503), Act::Status(500)]));
    for status in [200, 500] {
        let response = client.clone().oneshot(get()).await.unwrap();
        assert_eq!(response.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn watch_sees_only_the_fallbacks_of_its_own_future() {
    let (down, up) = (Shop::new([Act::Refuses]), Shop::new([Act::Slow]));
    let (down, up) = (down.cause(get()), up.cause(get()));
    let both = async { tokio::join!(Degraded::watch(down), Degraded::watch(up)) };
    let ((down, up), outer) = Degraded::watch(both).await;
    assert!(down.1.is_some() && up.1.is_none() && outer.is_some());
}

#[tokio::test(start_paused = true)]
async fn body_of_a_fallback_has_an_exact_size() {
    let layer = (FallbackLayer::http("shop", spare()), error::layer());
    let response = layer.layer(Script::new([Act::Refuses])).oneshot(get());
    let mut body = response.await.unwrap().into_body();
    assert_eq!(body.size_hint().exact(), Some(5));
    assert!(!body.is_end_stream());
    body.frame().await.unwrap().unwrap();
    assert!(body.is_end_stream() && body.frame().await.is_none());
    assert!(FallbackBody::<String>::default().is_end_stream());
}

#[tokio::test(start_paused = true)]
async fn cause_has_the_error_and_the_path() {
    let cause = Shop::new([Act::Resets]).cause(get()).await.unwrap();
    assert!(cause.error().unwrap().contains("ConnectionReset"));
    assert_eq!(cause.path(), Some("/"));
    for act in [Act::Status(503), Act::Hangs] {
        assert_eq!(Shop::new([act]).cause(get()).await.unwrap().error(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn head_request_gets_no_body_and_only_if_cached_no_fallback() {
    let shop = Shop::new([Act::Status(504)]);
    let head = shop.client.clone().oneshot(request("HEAD")).await.unwrap();
    assert_eq!((head.status().as_u16(), &**head.body()), (200, ""));
    let cached = with(get(), "cache-control", "max-age=5, Only-If-Cached");
    assert!(shop.cause(cached).await.is_none());
}
