//! The layer: its limits, and its position in a stack.

use std::assert_matches;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Empty, Full};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::context::Ambient;
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, RespondLayer, TimedBody, UntilBodyEnd};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Error, Kind, error};
use test_support::{SECOND, data};
use tokio::time::{Instant, advance};
use tower::{Layer, Service, ServiceBuilder, ServiceExt, service_fn};

use super::fixtures::{
    Broken, NEVER, assert_on_time, assert_over, config, paced, read, rejection, silent,
};

fn layer(config: BodyTimeoutConfig) -> BodyTimeoutLayer {
    BodyTimeoutLayer::new("db", config).expect("the limits are valid")
}

fn stalls() -> impl Body<Data = Bytes, Error = Broken> + Send {
    paced(vec![(Duration::ZERO, data("a"))], true)
}

/// A service whose response body stalls after one frame.
fn stalling<Req: Send + 'static>() -> impl Service<
    Req,
    Response = Response<impl Body<Data = Bytes, Error = Broken> + Send>,
    Error = Broken,
    Future: Send,
> + Clone {
    service_fn(|_: Req| async { Ok(Response::new(stalls())) })
}

#[tokio::test(start_paused = true)]
async fn stalled_body_is_ended_and_the_headers_are_unchanged() {
    let inner = service_fn(|request: Request<()>| async move {
        let response = Response::builder().status(StatusCode::ACCEPTED);
        let response = response.header("x-path", request.uri().path());
        Ok::<_, Broken>(response.body(stalls()).unwrap())
    });
    let service = layer(config(SECOND, SECOND, NEVER)).layer(inner);
    let request = Request::get("/stalls").body(()).unwrap();
    let (head, body) = service.oneshot(request).await.unwrap().into_parts();
    assert_eq!(head.status, StatusCode::ACCEPTED);
    assert_eq!(head.headers["x-path"], "/stalls");
    let mut body = Box::pin(body);
    let (all, error) = read(&mut body).await;
    assert_eq!(all, "a");
    let rejection = rejection(error);
    assert_eq!((rejection.kind(), rejection.layer()), (Kind::Timeout, "db"));
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn limits_start_when_the_headers_arrive() {
    let inner = service_fn(|_: Request<()>| async {
        tokio::time::sleep(60 * SECOND).await;
        Ok::<_, Broken>(Response::new(silent()))
    });
    let service = layer(config(NEVER, NEVER, SECOND)).layer(inner);
    let response = service.oneshot(Request::new(())).await.unwrap();
    let head = Instant::now();
    let mut body = Box::pin(response.into_body());
    assert_eq!(
        rejection(read(&mut body).await.1).limit_and_elapsed(),
        Some((SECOND, head.elapsed()))
    );
    assert_on_time(head.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn deadlines_of_request_and_task_end_the_body() {
    let kind = async |request: Request<()>, layer: BodyTimeoutLayer| {
        let response = layer.layer(stalling()).oneshot(request).await.unwrap();
        let since = Instant::now();
        let mut body = Box::pin(response.into_body());
        let rejection = rejection(read(&mut body).await.1);
        (rejection.kind(), since.elapsed().as_secs())
    };
    let limits = || layer(config(SECOND * 9, SECOND * 9, SECOND * 9));
    let mut late = Request::new(());
    Deadline::within(2 * SECOND).attach(late.extensions_mut());
    assert_eq!(kind(late, limits()).await, (Kind::DeadlineExceeded, 2));
    let around = kind(Request::new(()), limits());
    let around = Deadline::within(3 * SECOND).scope(around).await;
    assert_eq!(around, (Kind::DeadlineExceeded, 3));
    assert_eq!(kind(Request::new(()), limits()).await, (Kind::Timeout, 9));

    // Only the configured context is read.
    let mut late = Request::new(());
    Deadline::within(2 * SECOND).attach(late.extensions_mut());
    let service = limits().context(Ambient).layer(stalling());
    let response = service.oneshot(late).await.unwrap();
    let mut body = Box::pin(response.into_body());
    assert_eq!(rejection(read(&mut body).await.1).kind(), Kind::Timeout);
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_to_later_calls() {
    let layer = layer(config(SECOND, SECOND, NEVER));
    let handle = layer.handle();
    let service = layer.layer(stalling());
    let ask = || service.clone().oneshot(Request::new(()));
    let before = ask().await.unwrap();
    handle
        .reconfigure(config(NEVER, 5 * SECOND, NEVER))
        .unwrap();
    let after = ask().await.unwrap();
    let error = handle.reconfigure(config(SECOND, SECOND, Duration::ZERO));
    assert_eq!(error.unwrap_err().field(), "total");
    let still = ask().await.unwrap();
    for (response, limit) in [(before, 1), (after, 5), (still, 5)] {
        let mut body = Box::pin(response.into_body());
        let reported = rejection(read(&mut body).await.1).limit_and_elapsed();
        assert_eq!(reported.unwrap().0, limit * SECOND);
    }
    assert_eq!(handle.config(), config(NEVER, 5 * SECOND, NEVER));
}

#[tokio::test(start_paused = true)]
async fn errors_and_empty_bodies_pass_through() {
    let fails = service_fn(|_: Request<()>| async { Err::<Response<Empty<Bytes>>, _>(Broken(7)) });
    let layer = layer(BodyTimeoutConfig::default());
    let error = layer.layer(fails).oneshot(Request::new(())).await;
    assert_eq!(error.unwrap_err(), Broken(7));
    let empty = service_fn(|_: Request<()>| async {
        Ok::<_, Broken>(Response::new(Empty::<Bytes>::new()))
    });
    let response = layer.layer(empty).oneshot(Request::new(())).await.unwrap();
    assert_over(&mut Box::pin(response.into_body()));
}

/// Holds for a body timeout above the bulkhead, and for one below.
#[tokio::test(start_paused = true)]
async fn timeout_of_a_body_releases_its_permit() {
    let one = || {
        let one = BulkheadConfig::default().concurrency(1).queue(0);
        BulkheadLayer::http("db", one).unwrap().hold(UntilBodyEnd)
    };
    let limits = || layer(config(SECOND, SECOND, NEVER));
    let (above, below) = (one(), one());
    let handles = [above.handle(), below.handle()];
    let above = ServiceBuilder::new()
        .layer(limits())
        .layer(above)
        .layer(error::layer())
        .service(stalling());
    let below = ServiceBuilder::new()
        .layer(below)
        .layer(limits())
        .layer(error::layer())
        .service(stalling());

    let response = above.oneshot(Request::new(())).await.unwrap();
    let mut body = Box::pin(response.into_body());
    assert_eq!(handles[0].in_flight(), 1);
    let (_, error) = read(&mut body).await;
    assert_eq!(rejection(error).kind(), Kind::Timeout);
    assert_eq!(
        handles[0].in_flight(),
        0,
        "the permit is released before the body is dropped"
    );

    let response = below.oneshot(Request::new(())).await.unwrap();
    let mut body = Box::pin(response.into_body());
    assert_eq!(handles[1].in_flight(), 1);
    let (_, error) = read(&mut body).await;
    assert_eq!(rejection(error).kind(), Kind::Timeout);
    assert_eq!(handles[1].in_flight(), 0);
}

/// A body that can be created for an error response.
type Made = Full<Bytes>;

#[tokio::test(start_paused = true)]
async fn rejection_responses_have_no_time_limit() {
    let limit = TimeoutConfig::default().limit(SECOND);
    let hangs =
        service_fn(|_: Request<()>| std::future::pending::<Result<Response<Made>, Infallible>>());
    let service = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer(config(SECOND, SECOND, SECOND)))
        .layer(TimeoutLayer::http("db", limit).unwrap())
        .layer(error::layer())
        .service(hangs);
    let response = service.oneshot(Request::new(())).await.unwrap();
    assert_eq!(response.status(), StatusCode::GATEWAY_TIMEOUT);
    advance(60 * SECOND).await;
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(body.starts_with(b"{"), "{body:?}");
}

#[tokio::test(start_paused = true)]
async fn clone_of_the_layer_shares_its_settings() {
    let layer = layer(config(SECOND, SECOND, NEVER));
    let clone = layer.clone();
    layer
        .handle()
        .reconfigure(config(NEVER, NEVER, SECOND))
        .unwrap();
    assert_eq!(clone.handle().config(), config(NEVER, NEVER, SECOND));
    let fails = service_fn(|_: Request<()>| async {
        Err::<Response<Made>, Error<Broken>>(Error::Inner(Broken(1)))
    });
    let mut service = clone.layer(fails);
    let call = service.ready().await.unwrap().call(Request::new(()));
    assert_matches!(call.await, Err(Error::Inner(Broken(1))));
}

/// The limits also apply to request bodies.
#[tokio::test(start_paused = true)]
async fn slow_upload_is_ended_by_total() {
    let limits = super::fixtures::limits(SECOND, SECOND, 10 * SECOND);
    let reads = service_fn(|request: Request<TimedBody<_>>| async {
        let mut body = Box::pin(request.into_body());
        Ok::<_, Infallible>(read(&mut body).await)
    });
    let mut service = ServiceBuilder::new()
        .map_request(move |request: Request<_>| {
            request.map(|body| TimedBody::new(body, limits, "upload"))
        })
        .service(reads);
    let drip = (0..100).map(|_| (SECOND * 9 / 10, data("x"))).collect();
    let request = Request::new(paced(drip, false));
    let (all, error) = service.ready().await.unwrap().call(request).await.unwrap();
    assert_eq!(all.len(), 11);
    let rejection = rejection(error);
    assert_eq!(
        (rejection.kind(), rejection.layer()),
        (Kind::Timeout, "upload")
    );
}

#[test]
fn missing_settings_in_a_file_have_defaults() {
    let read = |file: &str| serde_json::from_str::<BodyTimeoutConfig>(file);
    let default = BodyTimeoutConfig::default();
    assert_eq!(read("{}").unwrap(), default);
    let file = serde_json::to_string(&default).unwrap();
    assert_eq!(read(&file).unwrap(), default);
    let some = read(r#"{"idle": {"secs": 1, "nanos": 0}}"#).unwrap();
    assert_eq!(some, default.clone().idle(SECOND));
    assert!(read(r#"{"idel": {"secs": 1, "nanos": 0}}"#).is_err());
    let zero = read(r#"{"first": {"secs": 0, "nanos": 0}}"#).unwrap();
    assert_eq!(zero.validate().unwrap_err().field(), "first");
    assert!(BodyTimeoutLayer::new("db", zero).is_err());
}

#[test]
fn durations_in_a_file_have_units() {
    let file = r#"{"first":"1m 30s","idle":"250ms","total":"never","enabled":true}"#;
    let settings: BodyTimeoutConfig = serde_json::from_str(file).unwrap();
    assert_eq!(settings, config(90 * SECOND, SECOND / 4, NEVER));
    assert_eq!(serde_json::to_string(&settings).unwrap(), file);
}

#[test]
fn duration_alone_sets_the_idle_limit() {
    let layer = BodyTimeoutLayer::new("db", SECOND).unwrap();
    let handle = layer.handle();
    assert_eq!(handle.config(), BodyTimeoutConfig::default().idle(SECOND));
    handle.reconfigure(2 * SECOND).unwrap();
    assert_eq!(
        handle.config().idle(SECOND),
        BodyTimeoutConfig::from(SECOND)
    );
    assert!(handle.reconfigure(Duration::ZERO).is_err());
}
