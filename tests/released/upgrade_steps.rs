//! The lines that `docs/upgrading.md` gives for breaking changes.

use bytes::Bytes;
use http::{Request, Response};
use mainstay::http::RespondLayer;
use mainstay::rate::{Rate, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer, Stop};
use mainstay::stack::{RateLimits, ServerBuilder, Stack, StackHandle};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

#[test]
fn default_config_with_its_type_builds_a_layer() {
    assert!(RetryLayer::http("api", RetryConfig::default()).is_ok());
}

#[tokio::test]
async fn wrapped_request_passes_the_respond_layer() {
    let service = ServiceBuilder::new()
        .map_request(Request::new)
        .layer(RespondLayer::new())
        .map_request(Request::into_body)
        .service_fn(async |id: u32| Ok::<_, BoxError>(Response::new(Bytes::from(id.to_string()))));
    assert_eq!(service.oneshot(7).await.unwrap().body(), "7");
}

#[test]
fn label_with_hyphens_is_the_released_one() {
    assert_eq!(Stop::NotSafe.label().replace('_', "-"), "not-safe");
}

#[test]
fn generic_code_replaces_or_adds_a_rate_limit() {
    fn limit() -> RateLayer<impl Sized, impl Sized, impl Sized, impl Sized> {
        RateLayer::http("api", Rate::per_second(1)).unwrap()
    }
    fn add<R, C, D, Q: RateLimits, K, T, I, E>(
        builder: ServerBuilder<R, C, D, Q, K, T, I, E>,
    ) -> usize {
        rates(builder.rate(limit()).build().unwrap().handle())
    }
    fn rates(stack: &StackHandle) -> usize {
        stack
            .parts()
            .iter()
            .filter(|part| part.kind() == "rate")
            .count()
    }
    let mut builder = Stack::server("api").rate(limit());
    builder = builder.without_rate().rate(limit());
    assert_eq!(rates(builder.build().unwrap().handle()), 1);
    assert_eq!(add(Stack::server("api").rate(limit())), 2);
}
