//! Responses to HTTP and gRPC clients, and how a retry layer classifies them.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::Full;
use mainstay::classify::ByError;
use mainstay::coordination::{FencingGate, FencingLayer, FencingToken, NodeId, NotLeader, Stale};
use mainstay::grpc::{ByCode, Code};
use mainstay::http::ByStatus;
use mainstay::{Classify, Error, Executed, Kind, Outcome, Pushback, Rejection, error, grpc};
use serde_json::{Value, json};
use tower::{Layer, ServiceBuilder, ServiceExt, service_fn};

use super::fixtures::{request_of_term, request_with};
use crate::fixtures::token;

const WAIT: Duration = Duration::from_millis(1500);

type Body = Full<Bytes>;

fn fenced() -> FencingLayer {
    FencingLayer::new("ledger", FencingGate::in_memory(Some(token(7))))
}

async fn done(_: Request<()>) -> Result<Response<Body>, Infallible> {
    Ok(Response::default())
}

async fn web(request: Request<()>) -> (u16, HeaderMap, Value) {
    let service = ServiceBuilder::new()
        .layer(mainstay::http::RespondLayer::new())
        .layer(fenced())
        .layer(error::layer())
        .service_fn(done);
    split(service.oneshot(request).await.unwrap()).await
}

async fn split(response: Response<Body>) -> (u16, HeaderMap, Value) {
    let (head, body) = response.into_parts();
    let body = http_body_util::BodyExt::collect(body).await.unwrap();
    let body = serde_json::from_slice(&body.to_bytes()).unwrap_or(Value::Null);
    (head.status.as_u16(), head.headers, body)
}

async fn rpc(request: Request<()>) -> HeaderMap {
    let service = ServiceBuilder::new()
        .layer(grpc::RespondLayer::new())
        .layer(fenced())
        .layer(error::layer())
        .service_fn(done);
    service
        .oneshot(request)
        .await
        .unwrap()
        .into_parts()
        .0
        .headers
}

/// Returns the responses of an HTTP and a gRPC stack that reject each call with `rejection`.
async fn responded(rejection: Rejection) -> (Response<Body>, Response<Body>) {
    let refusing = service_fn(move |_: Request<()>| {
        let rejection = rejection.clone();
        async { Err::<Response<Body>, _>(Error::<Infallible>::from(rejection)) }
    });
    let web = mainstay::http::RespondLayer::new().layer(refusing.clone());
    let rpc = grpc::RespondLayer::new().layer(refusing);
    let (web, rpc) = (web.oneshot(request_with([])), rpc.oneshot(request_with([])));
    (web.await.unwrap(), rpc.await.unwrap())
}

#[tokio::test]
async fn stale_token_returns_conflict_with_highest_token() {
    let (status, headers, problem) = web(request_of_term(6)).await;
    assert_eq!(status, 409);
    assert_eq!(Stale::read_high(&headers), Ok(Some(token(7))));
    assert_eq!(
        FencingToken::try_from(&headers["fencing-token-high"]),
        Ok(token(7))
    );
    let expected = json!({
        "type": "about:blank",
        "title": "Conflict",
        "status": 409,
        "detail": "The sender's term is over.",
        "kind": "stale_token",
    });
    assert_eq!(problem, expected);

    let metadata = rpc(request_of_term(6)).await;
    assert_eq!(Code::of_metadata(&metadata), Some(Code::FailedPrecondition));
    assert_eq!(Stale::read_high(&metadata), Ok(Some(token(7))));
    assert!(!metadata.contains_key("grpc-retry-pushback-ms"));
}

#[tokio::test]
async fn missing_or_malformed_token_is_client_error_without_floor() {
    for (request, kind) in [
        (request_with([]), "token_missing"),
        (request_with(["x"]), "token_malformed"),
    ] {
        let (status, headers, problem) = web(request.clone()).await;
        assert_eq!((status, &problem["kind"]), (400, &json!(kind)));
        assert_eq!(Stale::read_high(&headers), Ok(None));
        assert!(
            problem.get("safe_new_key").is_none(),
            "this is not an idempotency key error"
        );
        let metadata = rpc(request).await;
        assert_eq!(Code::of_metadata(&metadata), Some(Code::InvalidArgument));
    }
    let (status, _, _) = web(request_of_term(7)).await;
    assert_eq!(status, 200);
    assert_eq!(
        Code::of_metadata(&rpc(request_of_term(7)).await),
        None,
        "the request is admitted"
    );
}

#[tokio::test]
async fn unrecorded_term_is_server_error() {
    let rejection = Rejection::new(Kind::TermUnrecorded, Executed::No, "ledger".into());
    let (web, rpc) = responded(rejection).await;
    let (status, _, problem) = split(web).await;
    assert_eq!((status, &problem["kind"]), (503, &json!("term_unrecorded")));
    assert!(problem.get("safe_new_key").is_none());
    assert_eq!(Code::of_metadata(rpc.headers()), Some(Code::Unavailable));
}

#[tokio::test]
async fn not_leader_response_has_leader_and_retry_after() {
    let hint = NotLeader::new(Some(NodeId(2)));
    let (web, rpc) = responded(hint.rejection("orders".into()).with_retry_after(WAIT)).await;
    let (status, headers, problem) = split(web).await;
    assert_eq!((status, &problem["kind"]), (503, &json!("not_leader")));
    assert_eq!(headers["leader-node"], "2");
    assert_eq!(NotLeader::read_leader(&headers), Some(NodeId(2)));
    assert_eq!(
        (&headers["retry-after"], &problem["retry_after_ms"]),
        (&"2".parse().unwrap(), &json!(1500))
    );
    assert_eq!(Code::of_metadata(rpc.headers()), Some(Code::Unavailable));
    assert_eq!(NotLeader::read_leader(rpc.headers()), Some(NodeId(2)));
    assert_eq!(rpc.headers()["grpc-retry-pushback-ms"], "1500");

    let (web, rpc) = responded(NotLeader::default().rejection("orders".into())).await;
    for headers in [web.headers(), rpc.headers()] {
        assert!(
            !headers.contains_key("leader-node"),
            "the leader is unknown"
        );
        assert_eq!(NotLeader::read_leader(headers), None);
    }
}

#[tokio::test]
async fn interrupted_call_is_reported_as_possibly_executed() {
    let hint = NotLeader::new(Some(NodeId(2)));
    let (web, rpc) = responded(hint.cut_off("orders".into())).await;
    let (status, headers, problem) = split(web).await;
    assert_eq!((status, &problem["kind"]), (504, &json!("leadership_lost")));
    assert_eq!(NotLeader::read_leader(&headers), Some(NodeId(2)));
    assert!(!headers.contains_key("retry-after"));
    assert_eq!(Code::of_metadata(rpc.headers()), Some(Code::Aborted));
}

/// Returns the default classification of a response in a retry layer above a client.
fn by_status(response: &Response<Body>) -> Outcome {
    ByStatus.classify(Ok::<_, &Error<Infallible>>(response))
}

fn by_code(response: &Response<Body>) -> Outcome {
    ByCode::default().classify(Ok::<_, &Error<Infallible>>(response))
}

#[tokio::test]
async fn client_retries_not_leader_but_never_stale_token() {
    let stale = fenced()
        .layer(error::layer().layer(service_fn(done)))
        .oneshot(request_of_term(6))
        .await;
    let Err(Error::Rejected(stale)) = stale else {
        panic!("the token is stale");
    };
    for never in [
        stale,
        Rejection::new(Kind::TokenMissing, Executed::No, "ledger".into()),
        Rejection::new(Kind::TokenMalformed, Executed::No, "ledger".into()),
    ] {
        let (web, rpc) = responded(never).await;
        assert_eq!(by_status(&web), Outcome::Success, "a normal response");
        assert_eq!(by_code(&rpc), Outcome::Success, "a normal response");
    }
    let hint = NotLeader::default();
    let (web, rpc) = responded(hint.rejection("orders".into()).with_retry_after(WAIT)).await;
    let failure = by_status(&web).failure().unwrap();
    assert!(failure.is_transient());
    assert_eq!(
        failure.requested_pushback(),
        Pushback::After(Duration::from_secs(2))
    );
    let failure = by_code(&rpc).failure().unwrap();
    assert!(failure.is_transient());
    assert_eq!(failure.requested_pushback(), Pushback::After(WAIT));

    let (web, rpc) = responded(hint.cut_off("orders".into())).await;
    let failure = by_status(&web).failure().unwrap();
    assert!(
        failure.is_transient(),
        "retried if the request is idempotent"
    );
    assert_eq!(failure.was_executed(), Executed::Unknown);
    assert_eq!(
        by_code(&rpc),
        Outcome::Success,
        "`Aborted` is left to the application"
    );
}

/// Within one process, a rejection by the layer is not counted as a failure. Retrying on the same
/// node would only loop.
#[test]
fn rejections_within_process_are_not_retried_by_default() {
    for kind in [
        Kind::StaleToken,
        Kind::TokenMissing,
        Kind::TokenMalformed,
        Kind::TermUnrecorded,
        Kind::NotLeader,
        Kind::LeadershipLost,
    ] {
        let error = Error::<Infallible>::from(Rejection::new(kind, Executed::No, "x".into()));
        let outcome = ByError.classify(Err::<&(), _>(&error));
        assert_eq!(outcome, Outcome::Ignored, "{kind:?}");
    }
}
