//! Retry and hedge layers outside of a stack, with the user's replay rules.

use axum::Router;
use axum::body::Body;
use http::{Request, Response};
use mainstay::context::Ambient;
use mainstay::hedge::HedgeLayer;
use mainstay::http::{ByStatus, RequestContext, SafeMethods};
use mainstay::replay::ByClone;
use mainstay::retry::{Replay, RetryLayer};
use test_support::MS;
use tower::{Layer as _, ServiceExt as _};

use crate::backend::Step::{IsSlow, Refuses, Resets, Succeeds};
use crate::backend::{Backend, Call, READ, WRITE, keyed};
use crate::clients::{Client, bare, boxed, client, eager_hedge, http_stack, status_of, transport};

fn from_new() -> RetryLayer {
    RetryLayer::new("till", 3).unwrap()
}

fn from_http() -> RetryLayer<ByStatus, SafeMethods, RequestContext> {
    RetryLayer::http("till", 3).unwrap()
}

/// Returns the runs of a GET and of a POST whose connections are always reset.
async fn runs(wrap: impl Fn(Client) -> Client) -> [usize; 2] {
    let backend = Backend::new(&[Resets]);
    for call in [READ, WRITE] {
        status_of(&wrap(bare(&backend)), call.http()).await;
    }
    [READ, WRITE].map(|call| backend.runs_of(call))
}

/// Sends quick calls with keys, and then a slow one. Returns how often the slow call ran.
async fn runs_of_slow_call(wrap: impl Fn(Client) -> Client, call: Call) -> usize {
    let backend = Backend::from_fn(move |it, _| (MS, if it == call { IsSlow } else { Succeeds }));
    let client = wrap(bare(&backend));
    for id in (0..20).rev() {
        let call = Call { id, ..call };
        let request = if call.is_write {
            keyed(call.http())
        } else {
            call.http()
        };
        assert_eq!(status_of(&client, request).await, Some(200));
    }
    backend.runs_of(call)
}

#[tokio::test(start_paused = true)]
async fn http_or_by_clone_gives_the_retries_of_new() {
    assert_eq!(runs(|it| boxed(from_new().layer(it))).await, [1, 1]);
    let of_http = RetryLayer::http("till", 3).unwrap();
    assert_eq!(runs(|it| boxed(of_http.layer(it))).await, [3, 1]);
    let by_clone = from_new().replay(ByClone);
    assert_eq!(runs(|it| boxed(by_clone.layer(it))).await, [3, 3]);
}

#[tokio::test(start_paused = true)]
async fn http_or_by_clone_gives_the_hedges_of_new() {
    let old = || HedgeLayer::new("till", eager_hedge()).unwrap();
    assert_eq!(
        runs_of_slow_call(|it| boxed(old().layer(it)), READ).await,
        1
    );
    let of_http = HedgeLayer::http("till", eager_hedge()).unwrap();
    assert_eq!(
        runs_of_slow_call(|it| boxed(of_http.layer(it)), READ).await,
        2
    );
    let by_clone = old().replay(ByClone);
    assert_eq!(
        runs_of_slow_call(|it| boxed(by_clone.layer(it)), WRITE).await,
        2
    );
}

#[derive(Clone, Default)]
struct UnlessForbidden(SafeMethods);

impl<B: Clone> Replay<Request<B>> for UnlessForbidden {
    fn copy(&self, request: &Request<B>) -> Option<Request<B>> {
        if request.headers().contains_key("x-no-retry") {
            return None;
        }
        self.0.copy(request)
    }

    fn is_safe(&self, request: &Request<B>) -> bool {
        self.0.is_safe(request)
    }

    fn is_safe_in_parallel(&self, request: &Request<B>) -> bool {
        self.0.is_safe_in_parallel(request)
    }

    fn is_intact(&self, copy: &Request<B>) -> bool {
        self.0.is_intact(copy)
    }
}

/// A rule that wraps no other one.
#[derive(Clone)]
struct OnlyReads;

impl Replay<Request<String>> for OnlyReads {
    fn copy(&self, request: &Request<String>) -> Option<Request<String>> {
        Some(request.clone())
    }

    fn is_safe(&self, request: &Request<String>) -> bool {
        !Call::of(request).is_write
    }

    fn is_safe_in_parallel(&self, request: &Request<String>) -> bool {
        self.is_safe(request)
    }
}

#[tokio::test(start_paused = true)]
async fn own_rules_hedge_a_read_but_no_keyed_payment() {
    let hedge = || HedgeLayer::http("till", eager_hedge()).unwrap();
    for (call, runs) in [(READ, 2), (WRITE, 1)] {
        let wrapper = |it| boxed(hedge().replay(UnlessForbidden::default()).layer(it));
        assert_eq!(runs_of_slow_call(wrapper, call).await, runs);
        let own = |it| boxed(hedge().replay(OnlyReads).layer(it));
        assert_eq!(runs_of_slow_call(own, call).await, runs);
    }
}

/// Returns the runs of a write that a gateway forwards with its caller's key.
async fn runs_behind_gateway(wrap: impl FnOnce(&Backend) -> Client) -> usize {
    let backend = Backend::new(&[Resets]);
    let client = wrap(&backend);
    let forward = async move |request: Request<Body>| {
        status_of(&client, request.map(|_| String::new())).await;
        Response::new(Body::empty())
    };
    let gateway = Router::new().fallback(forward);
    gateway.oneshot(keyed(WRITE.http())).await.unwrap();
    backend.runs()
}

#[tokio::test(start_paused = true)]
async fn trust_keys_gives_the_retry_of_a_gateway() {
    let stack = http_stack().map_retry(RetryLayer::trust_keys);
    for (stack, runs) in [(http_stack(), 1), (stack, 3)] {
        assert_eq!(
            runs_behind_gateway(|to| client(stack, transport(to))).await,
            runs
        );
    }
}

#[tokio::test(start_paused = true)]
async fn trust_keys_gives_the_retry_through_a_wrapper() {
    let old = || from_new().replay(UnlessForbidden::default());
    for (retry, runs) in [(old(), 1), (old().trust_keys(), 3)] {
        assert_eq!(
            runs_behind_gateway(|to| boxed(retry.layer(bare(to)))).await,
            runs
        );
    }
}

#[tokio::test(start_paused = true)]
async fn removed_list_leaves_a_post_at_one_attempt() {
    let listed = from_http().retry_methods(["GET", "POST"]).unwrap();
    for (retry, expected) in [(listed, [3, 3]), (from_http(), [3, 1])] {
        let retry = retry.context(Ambient);
        assert_eq!(runs(|it| boxed(retry.layer(it))).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn layer_from_new_takes_types_other_than_http() {
    let retry = RetryLayer::new("till", 3).unwrap();
    let backend = Backend::new(&[Refuses, Succeeds]);
    let service = tower::service_fn(|call| backend.run(call));
    let service = (retry, mainstay::error::layer()).layer(service);
    assert_eq!(service.oneshot(READ).await.unwrap(), 200);
}
