//! The set-ups of clients and routers in which a cache reuses its responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::handler::Handler;
use axum::middleware::map_request;
use axum::routing::get;
use http::header::{AUTHORIZATION, CACHE_CONTROL};
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use mainstay::cache::{CacheConfig, CacheLayer};
use mainstay::http::{ByUrl, ReqwestService, ServerErrors, route};
use mainstay::stack::{BuildWith as _, ClientStack, SendWith as _, Stack};
use reqwest::Client;
use reqwest_middleware::ClientBuilder;
use tokio::net::TcpListener;
use tower::ServiceExt as _;

/// The statuses of [`visit`] without a cache, and with a hit and a stale response.
const NO_REUSE: [u16; 4] = [200, 500, 200, 500];
const REUSE: [u16; 4] = [200; 4];

fn public_cache() -> CacheLayer<ByUrl, ServerErrors> {
    let config = CacheConfig::default().stale_if_error(Duration::from_hours(1));
    CacheLayer::http("pages", config).unwrap().public()
}

/// Returns a page that works only once.
fn page(control: &'static str) -> impl Handler<((),), ()> {
    let requests = Arc::new(AtomicU32::new(0));
    async move || {
        let is_first = requests.fetch_add(1, SeqCst) == 0;
        let page = [(CACHE_CONTROL, control)];
        is_first
            .then_some(page)
            .ok_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// A page that is fresh for an hour, and one that is stale at once.
const PAGES: [(&str, &str); 2] = [("/fresh", "max-age=3600"), ("/stale", "max-age=0")];

fn pages() -> Router {
    let add = |app: Router, (path, control)| app.route(path, get(page(control)));
    PAGES.into_iter().fold(Router::new(), add)
}

/// Gets each of the [`pages`] twice from a new server.
async fn visit(get: impl AsyncFn(String) -> StatusCode) -> [u16; 4] {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, pages()).into_future());
    let mut statuses = Vec::new();
    for path in ["fresh", "fresh", "stale", "stale"] {
        statuses.push(get(format!("http://{address}/{path}")).await.as_u16());
    }
    statuses.try_into().unwrap()
}

fn client(headers: HeaderMap) -> Client {
    let builder = Client::builder().no_proxy().default_headers(headers);
    builder.build().unwrap()
}

#[tokio::test]
async fn service_that_is_created_once_reuses_responses() {
    let stack = Stack::client("pages").cache(public_cache());
    let (stack, client) = (stack.build().unwrap(), client(HeaderMap::new()));
    let create = || stack.clone().service(ReqwestService::new(client.clone()));
    let request = |url| Request::get(url).body("").unwrap();
    let get = async |url: String| create().oneshot(request(url)).await.unwrap().status();
    assert_eq!(visit(get).await, NO_REUSE);

    let service = create();
    let get = async |url: String| {
        service
            .clone()
            .oneshot(request(url))
            .await
            .unwrap()
            .status()
    };
    assert_eq!(visit(get).await, REUSE);
}

#[tokio::test]
async fn build_with_or_bearer_auth_reuses_responses() {
    let stack = || {
        Stack::client("pages")
            .cache(public_cache())
            .build()
            .unwrap()
    };
    let mut secret = HeaderValue::from_static("Bearer ann");
    secret.set_sensitive(true);
    let old = client(HeaderMap::from_iter([(AUTHORIZATION, secret)]));
    let shared: ClientStack = stack().into();
    let get = async |url: String| old.get(url).send_with(&shared).await.unwrap().status();
    assert_eq!(visit(get).await, NO_REUSE);

    let bound = ClientBuilder::new(old).build_with(stack(), |attempts| attempts);
    let get = async |url: String| bound.get(url).send().await.unwrap().status();
    assert_eq!(visit(get).await, REUSE);

    let (plain, token) = (client(HeaderMap::new()), "ann");
    let get = async |url: String| {
        let request = plain.get(url).bearer_auth(token);
        request.send_with(&shared).await.unwrap().status()
    };
    assert_eq!(visit(get).await, REUSE);
}

type Change = fn(Request<Body>) -> Request<Body>;

fn set_origin(mut request: Request<Body>) -> Request<Body> {
    let url = format!("http://origin.test{}", request.uri());
    *request.uri_mut() = url.parse().unwrap();
    request
}

/// The new request has no `OriginalUri`.
fn rebuild(request: Request<Body>) -> Request<Body> {
    let new = Request::get(request.uri());
    new.body(request.into_body()).unwrap()
}

fn under(change: Change, router: Router) -> Router {
    router.layer(map_request(move |request| async move { change(request) }))
}

/// Gets each of the [`PAGES`] twice from `app`, each time over a new connection.
async fn visit_gateway(app: Router, prefix: &str) -> [u16; 4] {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, app).into_future());
    let mut statuses = Vec::new();
    for path in ["fresh", "fresh", "stale", "stale"] {
        let request = client(HeaderMap::new()).get(format!("http://{address}{prefix}/{path}"));
        statuses.push(request.send().await.unwrap().status().as_u16());
    }
    statuses.try_into().unwrap()
}

#[tokio::test]
async fn with_state_lets_a_gateway_reuse_responses() {
    for change in [set_origin, rebuild] {
        let old = || pages().layer(route(public_cache()));
        assert_eq!(visit_gateway(under(change, old()), "").await, NO_REUSE);
        let with_state = old().with_state(());
        assert_eq!(visit_gateway(under(change, with_state), "").await, REUSE);
        let at_the_end = under(change, old()).with_state(());
        assert_eq!(visit_gateway(at_the_end, "").await, REUSE);
    }
}

#[tokio::test]
async fn with_state_lets_a_fallible_route_reuse_responses() {
    let old = || {
        let timeout = tower::timeout::TimeoutLayer::new(Duration::from_secs(60));
        pages().layer(route((public_cache(), timeout)))
    };
    assert_eq!(visit_gateway(old(), "").await, NO_REUSE);
    let with_state = old().with_state(());
    assert_eq!(visit_gateway(with_state, "").await, REUSE);
}

#[tokio::test]
async fn router_inside_a_service_needs_its_own_with_state() {
    for change in [set_origin, rebuild] {
        for prefix in ["/shop", ""] {
            let outer = |inner: Router| match prefix {
                "" => Router::new().fallback_service(inner).with_state(()),
                _ => Router::new().nest_service(prefix, inner).with_state(()),
            };
            let old = || pages().layer(route(public_cache()));
            for (inner, expected) in [(old(), NO_REUSE), (old().with_state(()), REUSE)] {
                let app = outer(under(change, inner));
                assert_eq!(visit_gateway(app, prefix).await, expected, "{prefix}");
            }
        }
    }
    // The middleware may also be on the outer router.
    let old = || pages().layer(route(public_cache()));
    for (inner, expected) in [(old(), NO_REUSE), (old().with_state(()), REUSE)] {
        let outer = under(set_origin, Router::new().nest_service("/shop", inner));
        assert_eq!(visit_gateway(outer, "/shop").await, expected);
    }
}

#[tokio::test]
async fn cache_of_a_handler_must_move_to_its_route() {
    for change in [set_origin, rebuild] {
        let (mut old, mut new) = (Router::new(), Router::new());
        for (path, control) in PAGES {
            let (handler, cache) = (page(control), route(public_cache()));
            old = old.route(path, get(handler.layer(cache)));
            let (handler, cache) = (page(control), route(public_cache()));
            new = new.route(path, get(handler).layer(cache));
        }
        for (router, expected) in [(old, NO_REUSE), (new, REUSE)] {
            let app = under(change, router.with_state(()));
            assert_eq!(visit_gateway(app, "").await, expected);
        }
    }
}
