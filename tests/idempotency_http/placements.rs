//! A rejection inside the idempotency layer frees its key only if the request provably did not run,
//! or if the user has declared that. `e2e/keys` tries random apps.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use http::StatusCode;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::http::{ReadBody, RecordResponse, RespondLayer, ResultPolicy, Verdict, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::rate::RateLayer;
use mainstay::retry::RetryLayer;
use mainstay::stack::Stack;
use mainstay::{Executed, Kind, Rate, Rejection, error, grpc};
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, one};
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tonic::Code;
use tonic::service::LayerExt as _;
use tonic::transport::Server;
use tower::load_shed::LoadShedLayer;
use tower::util::MapRequestLayer;
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

use super::app::{RunCounter, layer, send, store, with_key};
use super::tonic_stack::client;

fn counting(runs: &RunCounter) -> MethodRouter {
    let runs = runs.clone();
    post(async move || (StatusCode::CREATED, runs.count_run().to_string()))
}

/// Returns the statuses of three requests with one key, a minute apart.
async fn statuses(app: &Router) -> Vec<u16> {
    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.push(send(app, with_key("/pay", "k", "")).await.status);
        sleep(60 * SECOND).await;
    }
    statuses
}

/// Returns a route whose circuit is open, with the declaration.
fn declared() -> MethodRouter {
    post(()).layer((
        RespondLayer::new().frees_key(),
        open_circuit(),
        error::layer(),
    ))
}

fn with_keys(handler: MethodRouter) -> Router {
    let stack = Stack::server("api").idempotency(layer().single_tenant());
    Router::new()
        .route("/pay", handler)
        .layer(stack.build().unwrap())
}

fn open_circuit() -> BreakerLayer<mainstay::http::ByStatus, mainstay::http::RequestContext> {
    let breaker = BreakerLayer::http("ledger", BreakerConfig::default()).unwrap();
    breaker.handle().force_open();
    breaker
}

/// The ways in which a handler gets a rejection after its effect.
#[derive(Clone, Copy, Debug)]
enum Forward {
    Rejection,
    NewRequest,
    OwnRequestTo(&'static str),
    OwnRequestToService,
    OwnRequestToOtherRouter,
    OwnRequestToMethodRouter,
    NewKeyedRequest,
}

async fn forward(way: Forward, mut request: Request) -> Response {
    let ledger = post(()).layer::<_, Infallible>(route(open_circuit()));
    let result = match way {
        Forward::Rejection => {
            return Rejection::new(Kind::CircuitOpen, Executed::No, "ledger".into())
                .into_response();
        }
        Forward::NewRequest => {
            let copy = Request::post(request.uri()).body(Body::empty()).unwrap();
            drop(request);
            ledger.oneshot(copy).await
        }
        Forward::OwnRequestTo(url) => {
            *request.uri_mut() = url.parse().unwrap();
            ledger.oneshot(request).await
        }
        Forward::OwnRequestToService => {
            let book = service_fn(async |_: Request| Ok::<_, Infallible>(().into_response()));
            let guarded = route(open_circuit()).layer(book);
            Ok(guarded.oneshot(request).await.into_response())
        }
        Forward::OwnRequestToOtherRouter => {
            Router::new().route("/pay", ledger).oneshot(request).await
        }
        Forward::OwnRequestToMethodRouter => ledger.oneshot(request).await,
        Forward::NewKeyedRequest => {
            let once = IdempotencyLayer::http("ledger", IdempotencyConfig::default(), store());
            let ledger = ledger.layer(route(once.unwrap().single_tenant()));
            ledger.oneshot(with_key("/pay", "k", "")).await
        }
    };
    result.unwrap_or_else(|never| match never {})
}

#[tokio::test(start_paused = true)]
async fn forwarded_rejection_never_frees_the_key() {
    let ways = [
        Forward::Rejection,
        Forward::NewRequest,
        Forward::OwnRequestTo("http://ledger.test/pay"),
        Forward::OwnRequestTo("/"),
        Forward::OwnRequestToService,
        Forward::OwnRequestToOtherRouter,
        Forward::OwnRequestToMethodRouter,
        Forward::NewKeyedRequest,
    ];
    for way in ways {
        let app = with_keys(post(move |request: Request| forward(way, request)));
        assert_eq!(statuses(&app).await, [503, 409, 409], "{way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn declaration_frees_only_the_nearest_key() {
    let once = IdempotencyLayer::http("ledger", IdempotencyConfig::default(), store());
    let ledger = declared().layer::<_, Infallible>(route(once.unwrap().single_tenant()));
    let app = with_keys(post(async |request: Request| ledger.oneshot(request).await));
    assert_eq!(statuses(&app).await, [503, 409, 409]);
}

#[tokio::test(start_paused = true)]
async fn declaration_passes_a_second_layer_of_the_same_name() {
    let app = with_keys(declared().layer(route(layer().single_tenant())));
    assert_eq!(statuses(&app).await, [503, 503, 503]);
}

#[tokio::test(start_paused = true)]
async fn undeclared_limit_keeps_the_key_and_warns_once() {
    let on_route = with_keys(post(()).layer(route(open_circuit())));
    let own = MapRequestLayer::new(|request: Request<ReadBody<Body>>| request);
    let layers = route((layer().single_tenant(), own, open_circuit()));
    let below_own_layer = Router::new().route("/pay", post(()).layer(layers));
    for (app, call) in [
        (on_route, "frees_key"),
        (below_own_layer, "trust_rejections"),
    ] {
        let events = Events::capture();
        for key in ["a", "b"] {
            send(&app, with_key("/pay", key, "")).await;
            assert_eq!(send(&app, with_key("/pay", key, "")).await.status, 409);
        }
        let fields = events.fields();
        let warnings = fields.iter().filter(|line| line.contains(call));
        assert_eq!(warnings.count(), 1, "{fields:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn verdict_of_the_user_overrides_the_declaration() {
    let keeps = ResultPolicy::default().status(StatusCode::SERVICE_UNAVAILABLE, Verdict::Keep);
    let once = layer().capture(RecordResponse::new(keeps)).single_tenant();
    let by_policy = Router::new().route("/pay", declared()).layer(route(once));
    let keeps = from_fn(async |request: Request, next: Next| {
        (axum::Extension(Verdict::Keep), next.run(request).await)
    });
    let by_response = with_keys(declared().layer(keeps));
    for app in [by_policy, by_response] {
        for is_replay in [false, true] {
            let response = send(&app, with_key("/pay", "k", "")).await;
            assert_eq!((response.status, response.is_replay()), (503, is_replay));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn middleware_that_accepts_a_rejected_request_keeps_it() {
    let queues = from_fn(async |request: Request, next: Next| {
        let mut response = next.run(request).await;
        *response.status_mut() = StatusCode::ACCEPTED;
        response
    });
    let app = with_keys(declared().layer(queues));
    for is_replay in [false, true] {
        let response = send(&app, with_key("/pay", "k", "")).await;
        assert_eq!((response.status, response.is_replay()), (202, is_replay));
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_second_attempt_of_a_middleware_keeps_the_key() {
    let twice = from_fn(async |request: Request, next: Next| {
        let (head, body) = request.into_parts();
        let copy = Request::from_parts(head.clone(), Body::empty());
        next.clone().run(Request::from_parts(head, body)).await;
        next.run(copy).await
    });
    let runs = RunCounter::default();
    let limit = RateLayer::http("limit", Rate::per_second(1)).unwrap();
    let limited = counting(&runs).layer::<_, Infallible>(route(limit));
    let app = with_keys(limited.layer(twice));
    for status in [429, 409] {
        assert_eq!(send(&app, with_key("/pay", "k", "")).await.status, status);
        sleep(SECOND).await;
    }
    assert_eq!(runs.count(), 1);
}

/// Returns a request that a retry can copy.
fn without_body<B>(request: Request<B>) -> Request<String> {
    request.map(|_| String::new())
}

#[tokio::test(start_paused = true)]
async fn rejected_retry_keeps_the_key_despite_a_declaration() {
    for form in 0..4 {
        let runs = RunCounter::default();
        let charges = runs.clone();
        let handler = post(async move || {
            charges.count_run();
            StatusCode::BAD_GATEWAY
        });
        let retry = RetryLayer::http("again", 2).unwrap().trust_keys();
        let limit = RateLayer::http("limit", Rate::per_minute(1)).unwrap();
        let once = layer().single_tenant().trust_rejections();
        let keyed = (
            once,
            MapRequestLayer::new(without_body::<ReadBody<Body>>),
            retry.clone(),
        );
        let declared = (
            RespondLayer::new().frees_key(),
            MapRequestLayer::new(without_body::<Body>),
            retry,
        );
        let boxes = LoadShedLayer::new();
        let app = match form {
            0 => Router::new().route("/pay", handler.layer(route((keyed, limit)))),
            1 => Router::new().route("/pay", handler.layer(route((keyed, boxes, limit)))),
            2 => with_keys(handler.layer((declared, limit, error::layer()))),
            _ => with_keys(handler.layer((declared, boxes, limit, error::layer()))),
        };
        assert_eq!(statuses(&app).await, [429, 409, 409], "form {form}");
        assert_eq!(runs.count(), 1);
    }
}

fn grpc_limit(
    respond: grpc::RespondLayer,
) -> impl Clone + Send + Sync + tower::Layer<Kit, Service = Limited> {
    let limit = RateLayer::grpc("limit", Rate::per_second(1)).unwrap();
    let layers = Arc::new((respond, limit, error::layer()));
    tower::layer::layer_fn(move |kit| Limited::new(layers.layer(kit)))
}

type Limited = tower::util::BoxCloneSyncService<
    http::Request<tonic::body::Body>,
    http::Response<tonic::body::Body>,
    Infallible,
>;

#[tokio::test(start_paused = true)]
async fn declared_limit_of_one_tonic_service_frees_the_key() {
    for is_stack in [false, true] {
        let (channel, incoming) = connection();
        let runs = RunCounter::default();
        let charges = runs.clone();
        let kit =
            Kit::new(move |_, _| std::future::ready(Ok(one(charges.count_run().to_string()))));
        let once = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store());
        let stack = Stack::grpc_server("kit").idempotency(once.unwrap().single_tenant());
        let mut server = Server::builder().layer(stack.build().unwrap());
        let router = if is_stack {
            let limit = RateLayer::grpc("limit", Rate::per_second(1)).unwrap();
            let inner = Stack::grpc_server("inner").rate(limit);
            let inner = inner.map_respond(grpc::RespondLayer::frees_key);
            server.add_service(inner.build().unwrap().named_layer(kit))
        } else {
            server.add_service(grpc_limit(grpc::RespondLayer::new().frees_key()).named_layer(kit))
        };
        tokio::spawn(router.serve_with_incoming(incoming));
        let call = async |key| {
            let mut client = client(&channel, key);
            let reply = client.unary("/kit.Kit/Pay", Bytes::new()).await;
            reply.map_err(|status| status.code())
        };
        assert_eq!(call("a").await.unwrap(), "1");
        assert_eq!(call("b").await, Err(Code::ResourceExhausted));
        sleep(SECOND).await;
        for _ in 0..2 {
            assert_eq!(call("b").await.unwrap(), "2");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn own_grpc_request_to_a_channel_keeps_the_key() {
    let limit = RateLayer::grpc("limit", Rate::per_minute(1)).unwrap();
    let (channel, incoming) = connection();
    let kit = Kit::new(async |_, _| Ok(one("booked")));
    tokio::spawn((Server::builder().add_service(kit)).serve_with_incoming(incoming));
    let ledger = (grpc::RespondLayer::new(), limit, error::layer()).layer(channel);
    let handler = service_fn(move |request: http::Request<ReadBody<tonic::body::Body>>| {
        ledger.clone().oneshot(request.map(tonic::body::Body::new))
    });
    let once = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store());
    let once = once.unwrap().single_tenant();
    let server = (grpc::RespondLayer::new(), once, error::layer()).layer(handler);
    server.clone().oneshot(grpc_request("a")).await.unwrap();
    for code in ["8", "9"] {
        let response = server.clone().oneshot(grpc_request("b")).await.unwrap();
        assert_eq!(response.headers()["grpc-status"], code);
    }
}

fn grpc_request(key: &str) -> http::Request<tonic::body::Body> {
    let request = http::Request::post("/kit.Kit/Pay").header("idempotency-key", key);
    request.body(tonic::body::Body::empty()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn forwarded_grpc_rejection_never_frees_the_key() {
    for holds_request in [false, true] {
        let ledger =
            grpc_limit(grpc::RespondLayer::new()).layer(Kit::new(async |_, _| Ok(one("booked"))));
        ledger.clone().oneshot(grpc_request("other")).await.unwrap();
        let handler = service_fn(move |request: http::Request<ReadBody<tonic::body::Body>>| {
            let (held, mut ledger) = (holds_request.then_some(request), ledger.clone());
            async move {
                let response = ledger.ready().await?.call(grpc_request("other"));
                drop(held);
                response.await
            }
        });
        let once = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store());
        let once = once.unwrap().single_tenant();
        let server = (grpc::RespondLayer::new(), once, error::layer()).layer(handler);
        for code in ["8", "9"] {
            let response = server.clone().oneshot(grpc_request("k")).await.unwrap();
            assert_eq!(response.headers()["grpc-status"], code);
        }
    }
}
