//! Steps for a route with two idempotency layers that conflict.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::post;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    ClientKey, Execution, Fingerprint, IdempotencyConfig, IdempotencyLayer, MemoryStore, Prepare,
    Unfit, Unscoped,
};
use tower::ServiceExt as _;

use crate::changelog::Row;
use crate::step;

type Keys = IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, Unscoped, RequestContext>;

fn keys(name: &'static str) -> Keys {
    let config = IdempotencyConfig::at_most_once();
    IdempotencyLayer::http(name, config, MemoryStore::default()).unwrap()
}

fn orders() -> Router {
    Router::new().route("/orders", post(()))
}

fn under(router: Router, name: &'static str, scope: &'static str) -> Router {
    router.route_layer(route(keys(name).scope(move |_: &Request| Some(scope))))
}

async fn status(app: Router) -> u16 {
    let request = Request::post("/orders").header("idempotency-key", "order-7");
    let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
    response.unwrap().status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn route_works_beside_the_other_layer_or_with_its_scope() {
    let shop = || under(orders(), "shop", "ann");
    assert_eq!(status(under(shop(), "guests", "guests")).await, 500);

    let contact = under(
        Router::new().route("/contact", post(())),
        "guests",
        "guests",
    );
    assert_eq!(status(shop().merge(contact)).await, 200);

    assert_eq!(status(under(shop(), "all", "ann")).await, 200);
}

#[tokio::test(start_paused = true)]
async fn handler_removes_its_execution_before_it_forwards() {
    for (takes_step, expected) in [(false, 500), (true, 200)] {
        let forward = async move |mut request: Request| {
            if takes_step {
                let row = Row::of("A handler that forwards its request to a router");
                step!(row => request.extensions_mut().remove::<Execution>());
            }
            under(orders(), "bank", "merchant").oneshot(request).await
        };
        let shop = under(Router::new().route("/orders", post(forward)), "shop", "ann");
        assert_eq!(status(shop).await, expected);
    }
}

struct Wrapper<P>(P);

impl<P: Prepare<Req>, Req> Prepare<Req> for Wrapper<P> {
    type Inner = P::Inner;

    fn key(&self, request: &Req) -> Result<Option<ClientKey>, Unfit> {
        self.0.key(request)
    }

    fn pass(&self, request: Req) -> P::Inner {
        self.0.pass(request)
    }

    fn fingerprint(
        &self,
        request: Req,
    ) -> impl Future<Output = Result<(P::Inner, Fingerprint), Unfit>> + Send {
        self.0.fingerprint(request)
    }

    fn execution<'a>(&self, request: &'a Req) -> Option<&'a Execution> {
        step!(Row::of("A wrapper of `Prepare`") => self.0.execution(request))
    }
}

#[tokio::test(start_paused = true)]
async fn wrapper_that_forwards_the_execution_finds_a_conflict() {
    let inner = keys("shop").prepare(Wrapper(KeyHeader::new()));
    let shop = orders().route_layer(route(inner.scope(|_: &Request| Some("ann"))));
    assert_eq!(status(under(shop, "guests", "guests")).await, 500);
}
