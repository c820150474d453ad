//! Hedges beside the other layers of a stack.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use mainstay::breaker::{BreakerConfig, Cancelled};
use mainstay::budget::{ConcurrencyBudget, ConcurrencyConfig};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::http::ReplayBody;
use mainstay::stack::{HttpClient, Part, PerKeyLayer, Stack, StackBuilder, StackHandle};
use mainstay::{Executed, Kind, Ratio};
use test_support::{MS, rejection};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Client, Peer, get, repeat, timed};

/// Adds a hedge to a stack, and sends calls until it hedges after 11 ms.
async fn warm(stack: StackBuilder<HttpClient>) -> (Peer, Client, StackHandle) {
    let stack = stack.hedge(HedgeConfig::default()).without_body_timeout();
    let (peer, stack) = (Peer::default(), stack.own_error().build().unwrap());
    let client = stack.boxed(peer.service());
    repeat(&client, 100).await;
    assert_eq!(peer.requests(), 100);
    (peer, client, stack.handle().clone())
}

#[tokio::test(start_paused = true)]
async fn breaker_counts_a_caller_that_leaves_but_no_loser() {
    let strict = BreakerConfig::default().cancelled(Cancelled::Failure);
    let (peer, client, stack) = warm(Stack::client("peer").breaker(strict)).await;
    let failures = || {
        stack.parts().iter().find_map(|part| match part {
            Part::Breaker(breaker) => Some(breaker.snapshot().failures()),
            _ => None,
        })
    };
    for first in [500, 15] {
        peer.then(first, 200, "");
        get(&client).await.unwrap();
        assert_eq!((peer.requests(), failures()), (2, Some(0)));
    }
    timeout(5 * MS, get(&client)).await.unwrap_err();
    assert_eq!(failures(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn hedge_uses_the_budget_of_the_retry() {
    for (allowed, takes) in [(0, 500), (1, 21)] {
        let config = ConcurrencyConfig::default().minimum(allowed);
        let budget = Arc::new(ConcurrencyBudget::new(config).unwrap());
        let stack = Stack::client("peer").map_retry(|retry| retry.budget(Arc::clone(&budget)));
        let (peer, client, _) = warm(stack).await;
        peer.then(500, 200, "");
        let (result, ()) = tokio::join!(timed(get(&client)), async {
            sleep(15 * MS).await;
            assert_eq!((budget.calls(), budget.extras()), (1, allowed.into()));
        });
        assert_eq!(result, (200, takes));
        assert_eq!((budget.calls(), budget.extras()), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn retry_is_not_hedged() {
    let (peer, client, _) = warm(Stack::client("peer")).await;
    peer.then(1, 500, "").then(500, 201, "");
    assert_eq!((get(&client).await.unwrap(), peer.requests()), (201, 2));
}

#[tokio::test(start_paused = true)]
async fn rejected_hedge_does_not_hide_that_the_request_ran() {
    let stack = Stack::client("peer").retry(1).bulkhead(1).timeout(100 * MS);
    let (peer, client, _) = warm(stack).await;
    peer.then(50, 200, "").then(500, 200, "");
    assert_eq!(timed(get(&client)).await, (200, 50));
    let ended = rejection(get(&client).await);
    assert_eq!(
        (ended.kind(), ended.executed()),
        (Kind::Timeout, Executed::Unknown)
    );
}

#[tokio::test(start_paused = true)]
async fn stack_for_each_kind_does_not_hedge_expensive_requests() {
    let kind = |takes: &Duration| format!("{takes:?}");
    let make = |name| {
        Stack::plain_client(name)
            .hedge(HedgeConfig::default())
            .build()
    };
    let peer = Peer::default();
    let transport = peer.service().map_request(|_| crate::Request::default());
    let client = PerKeyLayer::new("peer", kind, 2, make)
        .unwrap()
        .layer(transport);
    for number in 0..3000 {
        let millis = if number % 25 == 0 { 500 } else { 10 };
        peer.then(millis, 200, "");
        client.clone().oneshot(millis * MS).await.unwrap();
    }
    assert_eq!(peer.requests(), 3000);
}

#[tokio::test(start_paused = true)]
async fn streamed_body_is_hedged_only_if_it_was_recorded() {
    for (limit, takes) in [(5, 21), (4, 500)] {
        let peer = Peer::default();
        let inner = peer.service();
        let reads = service_fn(|request: http::Request<ReplayBody<String>>| async {
            assert_eq!(request.into_body().collect().await?.to_bytes(), "query");
            Ok::<_, BoxError>(crate::response(get(&inner).await?, ""))
        });
        let config = HedgeConfig::from(Ratio::percent(50).unwrap()).min_calls(1);
        let client = HedgeLayer::http("peer", config).unwrap().layer(reads);
        let request = || ReplayBody::record(http::Request::new("query".to_owned()), limit);
        client.clone().oneshot(request()).await.unwrap();
        peer.then(500, 200, "");
        assert_eq!(timed(client.oneshot(request())).await.1, takes);
    }
}
