//! The recipe of `docs/caching.md` for a cache around one method of a tonic client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mainstay::cache::{CacheConfig, CacheLayer};
use mainstay::grpc::IdempotentMethods;
use mainstay::stack::Stack;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tonic::{Code, Status};
use tower::{ServiceExt as _, service_fn};

const GET: &str = "/kit.Kit/Get";
/// More than the default breaker's minimum calls.
const MISSING_ITEMS: u32 = 50;

#[tokio::test(start_paused = true)]
async fn not_found_is_not_retried_and_keeps_circuit_closed() {
    let requests = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&requests);
    let server = Kit::new(move |_, request| {
        counter.fetch_add(1, Ordering::Relaxed);
        std::future::ready(match &request.get_ref()[..] {
            b"tea" => Ok(one("in stock")),
            _ => Err(Status::not_found("no such item")),
        })
    });
    let reads = IdempotentMethods::new([GET]).unwrap();
    let stack = Stack::tonic_client("stock", reads).build().unwrap();
    let client = KitClient::new(stack.boxed(server));
    let method = service_fn(move |item: Bytes| {
        let mut client = client.clone();
        async move { client.unary(GET, item).await }
    });
    let config = CacheConfig::default().ttl(Duration::from_secs(60));
    let items = Stack::plain_client("items")
        .cache(CacheLayer::new("items", config, Bytes::clone).unwrap())
        .without_retry()
        .without_breaker()
        .build()
        .unwrap()
        .boxed(method);

    for number in 0..MISSING_ITEMS {
        let item = Bytes::from(format!("missing {number}"));
        let error = items.clone().oneshot(item).await.unwrap_err();
        assert_eq!(error.into_inner().unwrap().code(), Code::NotFound);
    }
    assert_eq!(requests.load(Ordering::Relaxed), MISSING_ITEMS);

    for _ in 0..2 {
        let reply = items.clone().oneshot(Bytes::from("tea")).await.unwrap();
        assert_eq!(reply, "in stock");
    }
    assert_eq!(requests.load(Ordering::Relaxed), MISSING_ITEMS + 1);
}
