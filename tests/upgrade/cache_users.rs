//! Steps that declare the users of an HTTP cache. None may give one user another's page.

use std::io;

use http::request::Parts;
use http::{HeaderValue, Request, Response};
use http_body_util::BodyExt as _;
use mainstay::cache::{CacheConfig, CacheLayer, ChooseUsers};
use mainstay::http::{ByUrl, ServerErrors};
use mainstay::stack::Stack;
use tower::util::MapRequestLayer;
use tower::{ServiceExt as _, service_fn};

use crate::changelog::Row;
use crate::step;

const PUBLIC: &str = "public, max-age=60";
const PRIVATE: &str = "private, max-age=60";
const UNMARKED: &str = "max-age=60";

const MISS: &str = "mainstay; fwd=miss";
const HIT: &str = "mainstay; hit";
const PERSONAL: &str = "mainstay; fwd=miss; detail=private";

/// The user whom a login has found. Only an inner layer turns it into a header.
#[derive(Clone)]
struct User(&'static str);

fn user(head: &Parts) -> &'static str {
    head.extensions.get().map_or("", |User(name)| name)
}

fn tenant(_: &Parts) -> &'static str {
    "acme"
}

fn sign(mut request: Request<String>) -> Request<String> {
    let name = request.extensions().get().map_or("", |User(name)| name);
    let token = HeaderValue::from_static(name);
    request.headers_mut().insert("authorization", token);
    request
}

fn cache() -> ChooseUsers {
    CacheLayer::http("pages", CacheConfig::default().early_refresh(false)).unwrap()
}

/// Reads a page with this `Cache-Control` for each user, and returns each `Cache-Status`. Asserts
/// that each user gets their own page, unless the page is public.
async fn read<const N: usize>(
    cache: CacheLayer<ByUrl, ServerErrors>,
    control: &'static str,
    users: [Option<&'static str>; N],
) -> Vec<String> {
    let origin = service_fn(move |request: Request<String>| async move {
        let token = request.headers()["authorization"].to_str().unwrap();
        let page = Response::builder().header("cache-control", control);
        io::Result::Ok(page.body(token.to_owned()).unwrap())
    });
    let stack = Stack::client("pages").around_attempt(MapRequestLayer::new(sign));
    let client = stack.cache(cache).build().unwrap().service(origin);
    let mut statuses = Vec::new();
    for name in users {
        let mut request = Request::get("http://pages/me").body(String::new()).unwrap();
        if let Some(name) = name {
            request.extensions_mut().insert(User(name));
        }
        let response = client.clone().oneshot(request).await.unwrap();
        let status = response.headers()["cache-status"].to_str().unwrap();
        statuses.push(status.to_owned());
        let page = response.collect().await.unwrap().to_bytes();
        assert!(control == PUBLIC || page == name.unwrap_or(""), "{name:?}");
    }
    statuses
}

#[tokio::test(start_paused = true)]
async fn cache_without_a_scope_becomes_single_user() {
    let cache = step!(Row::of("A cache without a scope"), cache() => .single_user());
    let bypass = "mainstay; fwd=bypass; detail=extensions";
    let statuses = read(cache, PRIVATE, [None, None, Some("ann"), Some("bob")]).await;
    assert_eq!(statuses, [MISS, HIT, bypass, bypass]);
}

#[tokio::test(start_paused = true)]
async fn scope_with_the_user_becomes_multi_user() {
    let row = Row::of("A scope that returns the user");
    let new = step!(row, cache() => .multi_user(|head| Some(user(head))));
    let statuses = read(new, PRIVATE, [Some("ann"), Some("ann"), Some("bob"), None]).await;
    let other_user = "mainstay; fwd=miss; detail=scope";
    let no_user = "mainstay; fwd=bypass; detail=caller";
    assert_eq!(statuses, [MISS, HIT, other_user, no_user]);

    let named = cache().multi_user(|head| Some(head.extensions.get().map_or("-", |User(it)| it)));
    assert_eq!(read(named, PRIVATE, [None, None]).await, [MISS, HIT]);
}

#[tokio::test(start_paused = true)]
async fn empty_scope_becomes_public() {
    let row = Row::of(r#"such as `scope(|_| "")`"#);
    row.assert_code("detail=private");
    for (control, expected) in [(PUBLIC, [MISS, HIT]), (PRIVATE, [PERSONAL; 2])] {
        let cache = step!(row, cache() => .public());
        assert_eq!(
            read(cache, control, [Some("ann"), Some("bob")]).await,
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn shared_cache_takes_its_scope_as_the_tenant() {
    let row = Row::of("A shared cache with a scope");
    row.assert_code("detail=private");
    for (control, expected) in [
        (PUBLIC, [MISS, HIT]),
        (PRIVATE, [PERSONAL; 2]),
        (UNMARKED, [PERSONAL; 2]),
    ] {
        let cache = step!(row, cache() => .shared(tenant));
        assert_eq!(
            read(cache, control, [Some("ann"), Some("bob")]).await,
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn shared_cache_without_a_scope_keeps_its_hits_or_its_bypass() {
    let row = Row::of("A shared cache without a scope");
    let shared = step!(row, cache() => .shared(|_| ""));
    assert_eq!(read(shared, PUBLIC, [None, None]).await, [MISS, HIT]);

    let single = step!(row, cache() => .single_user());
    let statuses = read(single, PUBLIC, [Some("ann"), Some("bob")]).await;
    assert_eq!(statuses, ["mainstay; fwd=bypass; detail=extensions"; 2]);
}
