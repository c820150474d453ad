//! A layer that rejects a request before its handler frees the key, wherever it stands. A rejection
//! that the handler forwards does not.

use std::convert::{Infallible, identity};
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
use mainstay::http::{ReadBody, RespondLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::rate::RateLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use mainstay::{Executed, Kind, Rate, Rejection, Rng, error, grpc};
use tokio::time::sleep;
use tonic::Code;
use tonic::service::LayerExt as _;
use tonic::transport::Server;
use tower::util::MapRequestLayer;
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

use super::app::{RunCounter, layer, send, store, with_key};
use super::connection::connection;
use super::tonic_kit::{Kit, one};
use super::tonic_stack::client;
use crate::support::{MS, SECOND, rounds, runtime, seeds};

fn pick<T: Copy>(rng: &Rng, all: &[T]) -> T {
    all[usize::from(rng.bits().to_le_bytes()[0]) % all.len()]
}

fn counting(runs: &RunCounter) -> MethodRouter {
    let runs = runs.clone();
    post(async move || (StatusCode::CREATED, runs.count_run().to_string()))
}

async fn slow(request: Request, next: Next) -> Response {
    sleep(MS).await;
    next.run(request).await
}

/// A step from the handler outwards.
#[derive(Clone, Copy, Debug)]
enum Step {
    Nest,
    NestService,
    Fallback,
    Merge,
    Middleware,
    Stack,
    OtherLimit,
    OtherKeys,
    Limit(Form),
    Keys { is_in_stack: bool },
}

/// The way in which the limit that rejects is added.
#[derive(Clone, Copy, Debug)]
enum Form {
    Route,
    RouteLayer,
    ByHand,
    Stack,
}

const NEUTRAL: [Step; 8] = [
    Step::Nest,
    Step::NestService,
    Step::Fallback,
    Step::Merge,
    Step::Middleware,
    Step::Stack,
    Step::OtherLimit,
    Step::OtherKeys,
];

/// Applies the step, and returns the new router. The limit that rejects admits one call a second.
fn apply(step: Step, app: Router, path: &mut String, name: String) -> Router {
    let limit = |rate| RateLayer::http("limit", Rate::per_second(rate)).unwrap();
    let once = IdempotencyLayer::http(name, IdempotencyConfig::at_most_once(), store());
    let once = once.unwrap().single_tenant();
    if matches!(step, Step::Nest | Step::NestService) {
        path.insert_str(0, "/v1");
    }
    match step {
        Step::Nest => Router::new().nest("/v1", app),
        Step::NestService => Router::new().nest_service("/v1", app),
        Step::Fallback => (Router::new().route("/other", post(()))).fallback_service(app),
        Step::Merge => Router::new().merge(app),
        Step::Middleware => app.layer(from_fn(slow)),
        Step::Stack => app.layer(Stack::server("inner").build().unwrap()),
        Step::OtherLimit => app.layer(route(limit(1000))),
        Step::OtherKeys | Step::Keys { is_in_stack: false } => app.layer(route(once)),
        Step::Keys { is_in_stack: true } => {
            app.layer(Stack::server("api").idempotency(once).build().unwrap())
        }
        Step::Limit(Form::Route) => app.layer(route(limit(1))),
        Step::Limit(Form::RouteLayer) => app.route_layer(route(limit(1))),
        Step::Limit(Form::ByHand) => {
            let own = MapRequestLayer::new(|request: Request| request);
            app.layer((RespondLayer::new(), limit(1), own, error::layer()))
        }
        Step::Limit(Form::Stack) => {
            let own = MapRequestLayer::new(|request: Request| request);
            let stack = Stack::server("inner").rate(limit(1)).around_handler(own);
            app.layer(stack.build().unwrap())
        }
    }
}

fn random_steps(rng: &Rng) -> Vec<Step> {
    let forms = [Form::Route, Form::RouteLayer, Form::ByHand, Form::Stack];
    let limit = Step::Limit(pick(rng, &forms));
    let is_in_stack = pick(rng, &[true, false]);
    let mut steps = Vec::new();
    for last in [limit, Step::Keys { is_in_stack }] {
        steps.extend((0..pick(rng, &[0, 1, 2, 4])).map(|_| pick(rng, &NEUTRAL)));
        steps.push(last);
    }
    // axum's `nest` and `route_layer` are for routes, and not for a fallback.
    let after_fallback = steps.iter_mut();
    for step in after_fallback.skip_while(|step| !matches!(step, Step::Fallback)) {
        *step = match *step {
            Step::Nest => Step::NestService,
            Step::Limit(Form::RouteLayer) => Step::Limit(Form::Route),
            other => other,
        };
    }
    steps
}

#[test]
fn rejection_before_the_handler_frees_the_key_anywhere() {
    for seed in seeds(0..rounds(3000)) {
        runtime().block_on(async {
            let (steps, runs) = (random_steps(&Rng::seeded(seed)), RunCounter::default());
            let mut path = "/pay".to_owned();
            let mut app = Router::new().route(&path, counting(&runs));
            for (number, step) in steps.iter().enumerate() {
                app = apply(*step, app, &mut path, format!("keys{number}"));
            }
            let pay = async |key| {
                let response = send(&app, with_key(&path, key, "")).await;
                (response.status, response.is_replay(), runs.count())
            };
            assert_eq!(pay("a").await, (201, false, 1), "{steps:?}");
            for _ in 0..2 {
                assert_eq!(pay("b").await, (429, false, 1), "{steps:?}");
            }
            sleep(SECOND).await;
            assert_eq!(pay("b").await, (201, false, 2), "{steps:?}");
            assert_eq!(pay("b").await, (201, true, 2), "{steps:?}");
        });
    }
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

#[test]
fn forwarded_rejection_never_frees_the_key() {
    let ways = [
        Forward::Rejection,
        Forward::NewRequest,
        Forward::OwnRequestTo("http://ledger.test/pay"),
        Forward::OwnRequestTo("/book"),
        Forward::OwnRequestTo("/pay?book"),
        Forward::OwnRequestToService,
        Forward::OwnRequestToOtherRouter,
        Forward::OwnRequestToMethodRouter,
        Forward::NewKeyedRequest,
    ];
    for seed in seeds(0..rounds(3000)) {
        runtime().block_on(async {
            let (rng, runs) = (Rng::seeded(seed), RunCounter::default());
            let (way, mut steps) = (pick(&rng, &ways), random_steps(&rng));
            let charges = runs.clone();
            let handler = post(async move |request: Request| {
                charges.count_run();
                forward(way, request).await
            });
            if matches!(way, Forward::OwnRequestToMethodRouter) {
                // Outside of a route, that handler cannot be told from a middleware.
                steps.retain(|step| !matches!(step, Step::NestService | Step::Fallback));
            }
            let mut path = "/pay".to_owned();
            let mut app = Router::new().route(&path, handler);
            for (number, step) in steps.iter().enumerate() {
                app = apply(*step, app, &mut path, format!("keys{number}"));
            }
            for status in [503, 409, 409] {
                let response = send(&app, with_key(&path, "k", "")).await;
                let seen = (response.status, runs.count());
                assert_eq!(seen, (status, 1), "{way:?} {steps:?}");
                sleep(60 * SECOND).await;
            }
        });
    }
}

/// The keys wrap a whole router here, so they get the request before it has matched a route.
#[tokio::test(start_paused = true)]
async fn keys_outside_of_a_router_notice_a_second_router() {
    let routes = [
        ("/", "/"),
        ("/pay/", "/pay/"),
        ("/{account}/pay", "/7/pay"),
        ("/{*rest}", "/a/b/c"),
    ];
    for (pattern, path) in routes {
        let limited = post(()).layer(route(open_circuit()));
        let ledger = Router::new().route(pattern, limited);
        let forwards = Router::new().route(pattern, {
            let ledger = ledger.clone();
            post(async |request: Request| ledger.oneshot(request).await)
        });
        for (router, statuses) in [(ledger, [503, 503]), (forwards, [503, 409])] {
            let keys = route(layer().single_tenant());
            let app = Router::new().fallback_service(keys.layer(router));
            for status in statuses {
                let response = send(&app, with_key(path, "k", "")).await;
                assert_eq!(response.status, status, "{pattern}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn limit_at_the_root_of_a_nested_service_frees_the_key() {
    let orders = Router::new().route("/", post(()).layer(route(open_circuit())));
    let router = Router::new().nest_service("/orders", orders);
    let app = Router::new().fallback_service(route(layer().single_tenant()).layer(router));
    for _ in 0..2 {
        assert_eq!(send(&app, with_key("/orders", "k", "")).await.status, 503);
    }
}

/// Returns a route with a key, `middleware`, a limit of one call a second, and `handler`.
fn behind(middleware: impl FnOnce(MethodRouter) -> MethodRouter, handler: MethodRouter) -> Router {
    let limit = RateLayer::http("limit", Rate::per_second(1)).unwrap();
    let guarded = middleware(handler.layer(route(limit)));
    let stack = Stack::server("api").idempotency(layer().single_tenant());
    (Router::new().route("/pay", guarded)).layer(stack.build().unwrap())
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
    let app = behind(|route| route.layer(twice), counting(&runs));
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
async fn rejected_retry_of_a_layer_keeps_the_key() {
    for is_one_route in [true, false] {
        let runs = RunCounter::default();
        let charges = runs.clone();
        let handler = post(async move || {
            charges.count_run();
            StatusCode::BAD_GATEWAY
        });
        let retry = RetryLayer::http("again", RetryConfig::default().attempts(2)).unwrap();
        let limit = RateLayer::http("limit", Rate::per_minute(1)).unwrap();
        let layers = (retry, limit);
        let once = layer().single_tenant();
        let handler: MethodRouter = if is_one_route {
            let copies = MapRequestLayer::new(without_body::<ReadBody<Body>>);
            handler.layer(route((once, copies, layers)))
        } else {
            let copies = MapRequestLayer::new(without_body::<Body>);
            let handler: MethodRouter = handler.layer(route((copies, layers)));
            handler.layer(route(once))
        };
        let app = Router::new().route("/pay", handler);
        assert_ne!(send(&app, with_key("/pay", "k", "")).await.status, 502);
        sleep(120 * SECOND).await;
        assert_eq!(send(&app, with_key("/pay", "k", "")).await.status, 409);
        assert_eq!(runs.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn own_request_to_the_root_is_not_a_nested_request() {
    let app = behind(identity, post(|it| forward(Forward::OwnRequestTo("/"), it)));
    for status in [503, 409] {
        assert_eq!(send(&app, with_key("/pay", "k", "")).await.status, status);
    }
}

#[tokio::test(start_paused = true)]
async fn middleware_that_accepts_a_rejected_request_keeps_it() {
    let queues = from_fn(async |request: Request, next: Next| {
        let mut response = next.run(request).await;
        *response.status_mut() = StatusCode::ACCEPTED;
        response
    });
    let app = behind(|route| route.layer(queues), post(()));
    for (key, is_replay) in [("a", false), ("b", false), ("b", true)] {
        let response = send(&app, with_key("/pay", key, "")).await;
        assert_eq!((response.status, response.is_replay()), (202, is_replay));
    }
}

#[tokio::test(start_paused = true)]
async fn own_layer_between_key_and_limit_keeps_the_proof() {
    let own = MapRequestLayer::new(|request: Request<ReadBody<Body>>| request);
    let layers = route((layer().single_tenant(), own, open_circuit()));
    let app = Router::new().route("/pay", post(()).layer(layers));
    for _ in 0..2 {
        assert_eq!(send(&app, with_key("/pay", "k", "")).await.status, 503);
    }
}

fn grpc_limit() -> impl Clone + Send + Sync + tower::Layer<Kit, Service = Limited> {
    let limit = RateLayer::grpc("limit", Rate::per_second(1)).unwrap();
    let layers = Arc::new((grpc::RespondLayer::new(), limit, error::layer()));
    tower::layer::layer_fn(move |kit| Limited::new(layers.layer(kit)))
}

type Limited = tower::util::BoxCloneSyncService<
    http::Request<tonic::body::Body>,
    http::Response<tonic::body::Body>,
    Infallible,
>;

#[tokio::test(start_paused = true)]
async fn limit_of_one_tonic_service_frees_the_key() {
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
            let inner = Stack::grpc_server("inner").rate(limit).build().unwrap();
            server.add_service(inner.named_layer(kit))
        } else {
            server.add_service(grpc_limit().named_layer(kit))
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
        let ledger = grpc_limit().layer(Kit::new(async |_, _| Ok(one("booked"))));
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
