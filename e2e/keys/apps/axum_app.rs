//! Builds a plan as a router of axum.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::middleware::{Next, from_fn, map_request};
use axum::routing::post;
use mainstay::http::{ReadBody, RespondLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::rate::RateLayer;
use mainstay::stack::Stack;
use mainstay::{Rate, error};
use tower::ServiceExt as _;
use tower::buffer::BufferLayer;
use tower::limit::ConcurrencyLimitLayer;
use tower::load_shed::LoadShedLayer;
use tower::timeout::TimeoutLayer;
use tower::util::MapRequestLayer;
use tower_http::compression::CompressionLayer;
use tower_http::cors::CorsLayer;

use crate::plan::{Effects, Form, Keys, Limit, Place, Plan, Step, store};

pub(crate) struct App {
    router: Router,
    path: String,
}

impl App {
    pub(crate) fn new(plan: &Plan, effects: &Effects) -> Self {
        let effect = effects.named("handler");
        let path = "/pay".to_owned();
        let router = Router::new().route(&path, post(async move || effect()));
        let mut app = Self { router, path };
        for (number, step) in plan.steps.iter().enumerate() {
            app = app.wrap(*step, effects.named(&format!("step {number}")));
        }
        app
    }

    pub(crate) async fn pay(&self, key: &str) -> bool {
        let request = Request::post(&self.path)
            .header("idempotency-key", key)
            .header("accept-encoding", "gzip")
            .header("origin", "https://shop.example");
        let response = self
            .router
            .clone()
            .oneshot(request.body(Body::empty()).unwrap());
        response.await.unwrap().status().is_success()
    }

    fn wrap(self, step: Step, effect: impl Fn() + Clone + Send + Sync + 'static) -> Self {
        let Self { router, mut path } = self;
        if matches!(step, Step::Nest | Step::NestService) {
            path.insert_str(0, "/v1");
        }
        let router = match step {
            Step::Nest if router.has_routes() => Router::new().nest("/v1", router),
            Step::Nest | Step::NestService => Router::new().nest_service("/v1", router),
            Step::Fallback => Router::new().fallback_service(router),
            Step::SlowMiddleware => router.layer(from_fn(async |request: Request, next: Next| {
                tokio::time::sleep(Duration::from_millis(1)).await;
                next.run(request).await
            })),
            Step::Stack => router.layer(Stack::server("inner").build().unwrap()),
            Step::Cors => router.layer(CorsLayer::permissive()),
            Step::Compression => router.layer(CompressionLayer::new()),
            Step::ConcurrencyLimit => router.layer(ConcurrencyLimitLayer::new(4)),
            Step::Buffer => router.layer(route(BufferLayer::new(4))),
            Step::Effect(place) => with_effect(router, &path, place, effect),
            Step::Twice => router.layer(from_fn(twice)),
            Step::Limit(limit) => with_limit(router, limit),
            Step::Keys(keys) => with_keys(router, keys, effect),
        };
        Self { router, path }
    }
}

fn with_effect(
    router: Router,
    path: &str,
    place: Place,
    effect: impl Fn() + Clone + Send + Sync + 'static,
) -> Router {
    let (inner, before) = (router.clone(), effect.clone());
    let forward = async move |mut request: Request| {
        before();
        // A debug build of axum panics if a nested router gets a request with a matched path.
        request.extensions_mut().remove::<MatchedPath>();
        inner.oneshot(request).await
    };
    match place {
        Place::Middleware => router.layer(from_fn(move |request: Request, next: Next| {
            effect();
            next.run(request)
        })),
        Place::Interceptor => router.layer(map_request(move |request: Request| {
            effect();
            std::future::ready(request)
        })),
        Place::Handler => Router::new().route(path, post(forward)),
        Place::FallbackHandler => Router::new().fallback(forward),
    }
}

async fn twice(request: Request, next: Next) -> axum::response::Response {
    let (head, body) = request.into_parts();
    let first = next
        .clone()
        .run(Request::from_parts(head.clone(), body))
        .await;
    if first.status().is_success() {
        return first;
    }
    next.run(Request::from_parts(head, Body::empty())).await
}

fn with_limit(router: Router, Limit { form, is_declared }: Limit) -> Router {
    let limit = RateLayer::http("limit", Rate::per_second(1)).unwrap();
    let declare = |respond: RespondLayer| {
        if is_declared {
            respond.frees_key()
        } else {
            respond
        }
    };
    let respond = declare(RespondLayer::new());
    let timeout = TimeoutLayer::new(Duration::from_secs(1));
    match form {
        Form::Alone => router.layer((respond, limit, error::layer())),
        Form::InStack => {
            let stack = Stack::server("limited").rate(limit).map_respond(declare);
            router.layer(stack.build().unwrap())
        }
        Form::BelowBuffer => router.layer((respond, BufferLayer::new(4), limit, error::layer())),
        Form::BelowTimeout => router.layer((respond, timeout, limit, error::layer())),
        Form::BelowLoadShed => router.layer((respond, LoadShedLayer::new(), limit, error::layer())),
    }
}

fn with_keys(
    router: Router,
    keys: Keys,
    effect: impl Fn() + Clone + Send + Sync + 'static,
) -> Router {
    let once = IdempotencyLayer::http("api", IdempotencyConfig::at_most_once(), store());
    let once = once.unwrap().single_tenant();
    let limit = RateLayer::http("limit", Rate::per_second(1)).unwrap();
    let stack = Stack::server("api").idempotency(once.clone());
    match keys {
        Keys::Alone => router.layer(route(once)),
        Keys::InStack => router.layer(stack.build().unwrap()),
        Keys::InStackWithLimit => router.layer(stack.rate(limit).build().unwrap()),
        Keys::AboveLimit => router.layer(route((once, limit))),
        Keys::AboveEffectAndLimit => {
            let effect = MapRequestLayer::new(move |request: Request<ReadBody<Body>>| {
                effect();
                request
            });
            router.layer(route((once, effect, limit)))
        }
    }
}
