//! Admission: which requests reach the service.

use std::error::Error as _;

use futures::FutureExt;
use http::{Request, Response};
use mainstay::coordination::{
    Bearer, FencingGate, FencingLayer, FencingToken, MalformedToken, OnMissing, Permit, Stale,
};
use mainstay::test_util::{Probe, Token};
use mainstay::{Executed, Kind, error};
use test_support::rejection;
use tower::{BoxError, Layer, ServiceBuilder, ServiceExt};

use super::fixtures::{call, kind, ledger, request_of_term, request_with, resource};
use crate::fixtures::token;

#[tokio::test]
async fn current_and_later_terms_enter_and_stale_token_is_rejected() {
    let gate = FencingGate::in_memory(Some(token(5)));
    let (service, watch) = resource(ledger(&gate));
    for number in [5, 5, 6, u64::MAX] {
        assert!(
            call(&service, request_of_term(number)).await.is_ok(),
            "{number}"
        );
    }
    assert_eq!(watch.calls(), 4);
    for number in [1, 6, u64::MAX - 1] {
        let rejection = rejection(call(&service, request_of_term(number)).await);
        assert_eq!(rejection.kind(), Kind::StaleToken);
        assert_eq!(
            (rejection.executed(), rejection.layer()),
            (Executed::No, "ledger")
        );
        let stale: &Stale = rejection.source().unwrap().downcast_ref().unwrap();
        assert_eq!(
            (stale.token(), stale.high()),
            (token(number), token(u64::MAX))
        );
    }
    assert_eq!(
        watch.calls(),
        4,
        "rejected requests must not reach the service"
    );
    assert_eq!(gate.snapshot().in_flight(), 0);
}

#[tokio::test]
async fn malformed_token_is_rejected_and_keeps_floor() {
    let gate = FencingGate::in_memory(None);
    for on_missing in [OnMissing::Refuse, OnMissing::Pass] {
        let (service, watch) = resource(ledger(&gate).on_missing(on_missing));
        for odd in [
            "",
            "0",
            "07",
            "+7",
            "-7",
            "7,7",
            "7 7",
            "0x7",
            "99999999999999999999",
        ] {
            let rejection = rejection(call(&service, request_with([odd])).await);
            assert_eq!(rejection.kind(), Kind::TokenMalformed, "{odd:?}");
            assert_eq!(rejection.executed(), Executed::No);
        }
        for twice in [
            request_with(["7", "7"]),
            request_with(["7", ""]),
            request_with(["x", "7"]),
        ] {
            assert_eq!(kind(call(&service, twice).await), Kind::TokenMalformed);
        }
        assert_eq!(watch.calls(), 0);
    }
    assert_eq!(gate.snapshot().high(), None);
}

#[tokio::test]
async fn request_without_token_is_rejected_or_passes_without_permit() {
    let gate = FencingGate::in_memory(Some(token(5)));
    let (strict, watch) = resource(ledger(&gate));
    let rejected = rejection(call(&strict, request_with([])).await);
    assert_eq!(
        (rejected.kind(), rejected.executed()),
        (Kind::TokenMissing, Executed::No)
    );
    assert_eq!(watch.calls(), 0);

    let (lax, watch) = resource(ledger(&gate).on_missing(OnMissing::Pass));
    watch.otherwise(mainstay::test_util::Act::hang());
    let mut passed = Box::pin(call(&lax, request_with([])));
    assert!(passed.as_mut().now_or_never().is_none());
    assert_eq!(watch.calls(), 1);
    assert_eq!(gate.snapshot().in_flight(), 0);
    assert!(gate.seal(token(9)).now_or_never().unwrap().is_ok());
    assert_eq!(kind(call(&lax, request_of_term(5)).await), Kind::StaleToken);
}

#[tokio::test]
async fn closure_reads_token_of_custom_request() {
    let gate = FencingGate::in_memory(None);
    let probe = Probe::new();
    let watch = probe.watch();
    let by_id = |request: &Token| Ok::<_, MalformedToken>(FencingToken::from_number(request.id()));
    let service = ServiceBuilder::new()
        .layer(FencingLayer::new("ledger", gate.clone()).bearer(by_id))
        .layer(error::layer())
        .service(probe);
    let (first, second) = (watch.request(), watch.request());
    assert!(service.clone().oneshot(second).await.is_ok());
    assert_eq!(kind(service.oneshot(first).await), Kind::StaleToken);
    assert_eq!(gate.snapshot().high(), Some(token(2)));
}

/// Returns the token of the permit, if the handler finds one.
async fn term(request: Request<()>) -> Result<Response<Option<FencingToken>>, BoxError> {
    let permit = request.extensions().get::<Permit>();
    Ok(Response::new(permit.map(Permit::token)))
}

#[tokio::test]
async fn handler_gets_permit_of_its_own_gate_only() {
    let (outer, inner) = (FencingGate::in_memory(None), FencingGate::in_memory(None));
    let service = ServiceBuilder::new()
        .layer(ledger(&outer).on_missing(OnMissing::Pass))
        .service_fn(term);
    let found = |request| async { service.clone().oneshot(request).await.unwrap().into_body() };
    assert_eq!(found(request_of_term(7)).await, Some(token(7)));
    assert_eq!(found(request_with([])).await, None);

    // The request was admitted by another gate, and arrives here without a token.
    let mut forwarded = request_with([]);
    let elsewhere = inner.try_enter(token(3)).unwrap();
    forwarded.extensions_mut().insert(elsewhere);
    assert_eq!(found(forwarded).await, None);
    assert_eq!(
        inner.snapshot().in_flight(),
        0,
        "the foreign permit is released"
    );
}

#[tokio::test]
async fn gates_of_two_resources_are_independent() {
    let (first, second) = (FencingGate::in_memory(None), FencingGate::in_memory(None));
    let (accounts, _) = resource(ledger(&first));
    let (orders, _) = resource(ledger(&second));
    assert!(call(&accounts, request_of_term(9)).await.is_ok());
    assert!(call(&orders, request_of_term(1)).await.is_ok());
}

#[test]
fn custom_bearer_can_attach_data_to_request() {
    #[derive(Clone)]
    struct Path;
    impl Bearer<Request<()>> for Path {
        fn token(&self, request: &Request<()>) -> Result<Option<FencingToken>, MalformedToken> {
            request
                .uri()
                .path()
                .trim_start_matches('/')
                .parse()
                .map(Some)
        }

        fn let_in(&self, request: &mut Request<()>, permit: Option<&Permit>) {
            request.extensions_mut().insert(permit.map(Permit::token));
        }
    }
    let service = ServiceBuilder::new()
        .layer(FencingLayer::new("ledger", FencingGate::in_memory(None)).bearer(Path))
        .service_fn(|request: Request<()>| async move {
            Ok::<_, BoxError>(request.extensions().get::<Option<FencingToken>>().copied())
        });
    let request = Request::get("/12").body(()).unwrap();
    let left = service.oneshot(request).now_or_never().unwrap().unwrap();
    assert_eq!(left, Some(Some(token(12))));
}

#[test]
fn inner_service_is_accessible() {
    let mut service = ledger(&FencingGate::in_memory(None)).layer(1);
    *service.get_mut() += 1;
    assert_eq!((*service.get_ref(), service.into_inner()), (2, 2));
}
