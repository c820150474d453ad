//! Responses over HTTP and gRPC, and the clients that read them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::http::{ForwardedFor, RateLimitFields, RespondLayer};
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::{error, grpc};
use test_support::{MS, SECOND};
use tokio::time::{Instant, advance};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt};

pub(crate) type Server = BoxCloneSyncService<Request<()>, Response<Bytes>, BoxError>;

/// A server that responds with the status in the request's path.
pub(crate) fn server(config: impl Into<RateConfig>) -> Server {
    let layer = RateLayer::http("api", config).expect("the settings are valid");
    let service = ServiceBuilder::new()
        .map_err(BoxError::from)
        .layer(RespondLayer::new())
        .layer(layer.key(ForwardedFor::default()).report(RateLimitFields))
        .layer(error::layer())
        .service_fn(async |request: Request<()>| {
            let status = request
                .uri()
                .path()
                .trim_start_matches('/')
                .parse::<StatusCode>();
            let response = Response::builder().status(status.unwrap_or_default());
            response.body(Bytes::new())
        });
    Server::new(service)
}

async fn get(server: &Server, path: &str, address: &str) -> (StatusCode, HeaderMap) {
    let request = Request::get(path).header("x-forwarded-for", address);
    let request = request.body(()).expect("the request is valid");
    let response = server.clone().oneshot(request).await;
    let (head, _) = response.expect("errors become responses").into_parts();
    (head.status, head.headers)
}

#[tokio::test(start_paused = true)]
async fn responses_show_what_remains_of_each_limit() {
    let server = server([Rate::per_second(2), Rate::per_hour(1_000)]);
    let (status, fields) = get(&server, "/200", "192.0.2.1").await;
    assert_eq!(status, StatusCode::OK);
    let policy = r#""2 per 1s";q=2;w=1, "1000 per 3600s";q=1000;w=3600"#;
    assert_eq!(fields["ratelimit-policy"], policy);
    assert_eq!(
        fields["ratelimit"],
        r#""2 per 1s";a=1;w=1, "1000 per 3600s";a=999;w=3597"#
    );
    assert!(!fields.contains_key("retry-after"));
}

#[tokio::test(start_paused = true)]
async fn rejection_is_a_429_with_the_exceeded_limit_only() {
    let server = server([Rate::per_second(2), Rate::per_hour(1_000)]);
    for _ in 0..2 {
        get(&server, "/200", "192.0.2.1").await;
    }
    let (status, fields) = get(&server, "/200", "192.0.2.1").await;
    assert_eq!(status, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(
        fields["retry-after"], "1",
        "seconds, rounded up, and no date"
    );
    assert_eq!(fields["ratelimit-policy"], r#""2 per 1s";q=2;w=1"#);
    assert_eq!(fields["ratelimit"], r#""2 per 1s";a=0;w=1"#);
    assert_eq!(get(&server, "/200", "192.0.2.2").await.0, StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn client_that_obeys_retry_after_passes() {
    let server = server(Rate::per_minute(7).burst(1));
    for _ in 0..20 {
        assert_eq!(get(&server, "/200", "192.0.2.1").await.0, StatusCode::OK);
        let (_, fields) = get(&server, "/200", "192.0.2.1").await;
        let wait = fields["retry-after"].to_str().expect("text");
        advance(SECOND * wait.parse().expect("a number")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn new_claims_of_an_address_give_no_new_limit() {
    let server = server(Rate::per_second(3));
    let mut passed = 0;
    for claim in 0..100 {
        let addresses = format!("10.0.0.{claim}, 192.0.2.1");
        passed += u32::from(get(&server, "/200", &addresses).await.0 == StatusCode::OK);
    }
    assert_eq!(passed, 3);
}

#[tokio::test(start_paused = true)]
async fn redirects_have_no_fields() {
    let server = server(Rate::per_second(10));
    let (status, fields) = get(&server, "/307", "192.0.2.1").await;
    assert_eq!(status, StatusCode::TEMPORARY_REDIRECT);
    assert!(!fields.contains_key("ratelimit") && !fields.contains_key("ratelimit-policy"));
    assert!(
        get(&server, "/404", "192.0.2.1")
            .await
            .1
            .contains_key("ratelimit")
    );
}

#[tokio::test(start_paused = true)]
async fn cost_that_never_passes_is_a_400_without_retry_after() {
    let layer = RateLayer::http("api", Rate::per_second(5)).expect("valid");
    let service = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer.cost(|_: &Request<()>| 6).report(RateLimitFields))
        .layer(error::layer())
        .service_fn(async |_: Request<()>| Ok::<_, BoxError>(Response::new(Bytes::new())));
    let response = service.oneshot(Request::new(())).await.expect("infallible");
    assert_eq!(response.status(), StatusCode::BAD_REQUEST);
    assert!(!response.headers().contains_key("retry-after"));
    assert_eq!(response.headers()["ratelimit"], r#""5 per 1s";a=5"#);
}

/// Responds to preflight requests, and marks every response, as a CORS layer does.
fn with_cors(server: Server) -> Server {
    Server::new(tower::service_fn(move |request: Request<()>| {
        let server = server.clone();
        async move {
            let mut response = match *request.method() {
                Method::OPTIONS => Response::new(Bytes::new()),
                _ => server.oneshot(request).await?,
            };
            let any = http::HeaderValue::from_static("*");
            response
                .headers_mut()
                .insert("access-control-allow-origin", any);
            Ok(response)
        }
    }))
}

#[tokio::test(start_paused = true)]
async fn inside_cors_preflights_are_free_and_browsers_read_the_429() -> Result<(), BoxError> {
    let server = with_cors(server(Rate::per_second(1)));
    for _ in 0..10 {
        let preflight = Request::options("/200").body(())?;
        assert_eq!(
            server.clone().oneshot(preflight).await?.status(),
            StatusCode::OK
        );
    }
    assert_eq!(get(&server, "/200", "192.0.2.1").await.0, StatusCode::OK);
    let (status, fields) = get(&server, "/200", "192.0.2.1").await;
    assert_eq!(status, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(fields["access-control-allow-origin"], "*");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn client_obeys_the_wait_and_its_breaker_stays_closed() -> Result<(), BoxError> {
    let breaker = BreakerLayer::http("api", BreakerConfig::default().min_calls(1))?;
    let handle = breaker.handle();
    let client = ServiceBuilder::new()
        .layer(RetryLayer::http("api", RetryConfig::default())?)
        .layer(breaker)
        .service(server(Rate::per_second(1)));
    let began = Instant::now();
    for _ in 0..5 {
        let response = client.clone().oneshot(Request::new(())).await?;
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(handle.state(), State::Closed);
    }
    assert!(began.elapsed() >= 4 * SECOND && began.elapsed() < 10 * SECOND);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn local_rejection_is_neither_retried_nor_counted_by_a_breaker() -> Result<(), BoxError> {
    let calls = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&calls);
    let breaker = BreakerLayer::http("api", BreakerConfig::default().min_calls(1))?;
    let handle = breaker.handle();
    let client = ServiceBuilder::new()
        .layer(RetryLayer::http("api", RetryConfig::default())?)
        .layer(breaker)
        .map_request(move |request: Request<()>| {
            counted.fetch_add(1, Ordering::Relaxed);
            request
        })
        .layer(RateLayer::http("api", Rate::per_hour(1))?)
        .service_fn(async |_: Request<()>| Ok::<_, BoxError>(Response::new(())));
    client.clone().oneshot(Request::new(())).await?;
    for call in 2..12 {
        assert!(client.clone().oneshot(Request::new(())).await.is_err());
        assert_eq!(calls.load(Ordering::Relaxed), call);
    }
    assert_eq!(handle.state(), State::Closed);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn over_grpc_the_status_has_the_exact_wait() -> Result<(), BoxError> {
    let service = ServiceBuilder::new()
        .layer(grpc::RespondLayer::new())
        .layer(RateLayer::grpc("api", Rate::per_second(8))?)
        .layer(error::layer())
        .service_fn(async |_: Request<()>| Ok::<_, BoxError>(Response::new(String::new())));
    for _ in 0..8 {
        service.clone().oneshot(Request::new(())).await?;
    }
    let response = service.oneshot(Request::new(())).await?;
    assert_eq!(response.headers()["grpc-status"], "8");
    let wait = (SECOND / 8).as_millis().to_string();
    assert_eq!(response.headers()["grpc-retry-pushback-ms"], wait);
    assert_eq!(125 * MS, SECOND / 8);
    Ok(())
}
