//! Builds a plan as a service of tonic.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use mainstay::grpc::RespondLayer;
use mainstay::http::ReadBody;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::rate::RateLayer;
use mainstay::stack::Stack;
use mainstay::{Rate, error};
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tonic::body::Body;
use tonic::service::interceptor::InterceptedService;
use tonic::service::{LayerExt as _, Routes};
use tower::buffer::BufferLayer;
use tower::layer::layer_fn;
use tower::limit::ConcurrencyLimitLayer;
use tower::load_shed::LoadShedLayer;
use tower::timeout::TimeoutLayer;
use tower::util::{BoxCloneSyncService, MapRequestLayer};
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};
use tower_http::compression::CompressionLayer;
use tower_http::cors::CorsLayer;

use crate::plan::{Effects, Form, Keys, Limit, Place, Plan, Step, store};

type Boxed = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

fn boxed<S, B>(service: S) -> Boxed
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    Boxed::new(service.map_response(|response| response.map(Body::new)))
}

pub(crate) struct App(Boxed);

impl App {
    pub(crate) fn new(plan: &Plan, effects: &Effects) -> Self {
        let effect = effects.named("handler");
        let mut service = boxed(Kit::new(move |_, _| {
            effect();
            std::future::ready(Ok(one("paid")))
        }));
        for (number, step) in plan.steps.iter().enumerate() {
            service = wrap(service, *step, effects.named(&format!("step {number}")));
        }
        Self(service)
    }

    pub(crate) async fn pay(&self, key: &'static str) -> bool {
        let with_key = self.0.clone().map_request(|mut request: Request<Body>| {
            let key = http::HeaderValue::from_static(key);
            request.headers_mut().insert("idempotency-key", key);
            request
        });
        let mut client = KitClient::new(with_key);
        client.unary("/kit.Kit/Pay", Bytes::new()).await.is_ok()
    }
}

fn wrap(inner: Boxed, step: Step, effect: impl Fn() + Clone + Send + Sync + 'static) -> Boxed {
    match step {
        Step::Nest | Step::NestService | Step::Fallback => {
            let name = Kit::new(async |_, _| Ok(one("never called")));
            boxed(Routes::new(layer_fn(|_| inner.clone()).named_layer(name)))
        }
        Step::SlowMiddleware => boxed(service_fn(move |request| {
            let inner = inner.clone();
            async move {
                tokio::time::sleep(Duration::from_millis(1)).await;
                inner.oneshot(request).await
            }
        })),
        Step::Stack => boxed(Stack::grpc_server("inner").build().unwrap().layer(inner)),
        Step::Cors => boxed(CorsLayer::permissive().layer(inner)),
        Step::Compression => boxed(CompressionLayer::new().layer(inner)),
        Step::ConcurrencyLimit => boxed(ConcurrencyLimitLayer::new(4).layer(inner)),
        Step::Buffer => boxed((RespondLayer::new(), BufferLayer::new(4)).layer(inner)),
        Step::Effect(Place::Interceptor) => boxed(InterceptedService::new(inner, move |request| {
            effect();
            Ok(request)
        })),
        Step::Effect(Place::Middleware) => boxed(inner.map_request(move |request| {
            effect();
            request
        })),
        Step::Effect(Place::Handler | Place::FallbackHandler) => {
            boxed(service_fn(move |request| {
                effect();
                inner.clone().oneshot(request)
            }))
        }
        Step::Twice => boxed(service_fn(move |request| twice(inner.clone(), request))),
        Step::Limit(limit) => with_limit(inner, limit),
        Step::Keys(keys) => with_keys(inner, keys, effect),
    }
}

async fn twice(inner: Boxed, request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let first = inner
        .clone()
        .oneshot(Request::from_parts(head.clone(), body))
        .await?;
    if !first.headers().contains_key("grpc-status") {
        return Ok(first);
    }
    inner
        .oneshot(Request::from_parts(head, Body::empty()))
        .await
}

fn with_limit(inner: Boxed, Limit { form, is_declared }: Limit) -> Boxed {
    let limit = RateLayer::grpc("limit", Rate::per_second(1)).unwrap();
    let declare = |respond: RespondLayer| {
        if is_declared {
            respond.frees_key()
        } else {
            respond
        }
    };
    let respond = declare(RespondLayer::new());
    let limited = (limit.clone(), error::layer()).layer(inner.clone());
    let timeout = TimeoutLayer::new(Duration::from_secs(1));
    match form {
        Form::Alone => boxed(respond.layer(limited)),
        Form::InStack => {
            let stack = Stack::grpc_server("limited")
                .rate(limit)
                .map_respond(declare);
            boxed(stack.build().unwrap().layer(inner))
        }
        Form::BelowBuffer => boxed((respond, BufferLayer::new(4)).layer(limited)),
        Form::BelowTimeout => boxed((respond, timeout).layer(limited)),
        Form::BelowLoadShed => boxed((respond, LoadShedLayer::new()).layer(limited)),
    }
}

fn with_keys(inner: Boxed, keys: Keys, effect: impl Fn() + Clone + Send + Sync + 'static) -> Boxed {
    let inner = inner.map_request(|request: Request<ReadBody<Body>>| request.map(Body::new));
    let once = IdempotencyLayer::grpc("api", IdempotencyConfig::at_most_once(), store());
    let once = once.unwrap().single_tenant();
    let limit = RateLayer::grpc("limit", Rate::per_second(1)).unwrap();
    let stack = Stack::grpc_server("api").idempotency(once.clone());
    let respond = RespondLayer::new();
    match keys {
        Keys::Alone => boxed((respond, once, error::layer()).layer(inner)),
        Keys::InStack => boxed(stack.build().unwrap().layer(inner)),
        Keys::InStackWithLimit => boxed(stack.rate(limit).build().unwrap().layer(inner)),
        Keys::AboveLimit => boxed((respond, once, limit, error::layer()).layer(inner)),
        Keys::AboveEffectAndLimit => {
            let effect = MapRequestLayer::new(move |request: Request<ReadBody<Body>>| {
                effect();
                request
            });
            boxed((respond, once, effect, limit, error::layer()).layer(inner))
        }
    }
}
