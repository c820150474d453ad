//! A greedy client beside modest ones, in front of a service with limited capacity.

use std::sync::Arc;
use std::time::Duration;

use mainstay::StackError;
use mainstay::rate::{Rate, RateLayer};
use test_support::MS;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Order, by_tenant, order};

type Shop = BoxCloneSyncService<Order, (), BoxError>;

/// Handles 10 calls at a time, in 10 ms each: 1,000 a second.
fn shop() -> Shop {
    let slots = Arc::new(Semaphore::new(10));
    Shop::new(service_fn(move |_: Order| {
        let slots = Arc::clone(&slots);
        async move {
            let _slot = slots.acquire().await?;
            tokio::time::sleep(10 * MS).await;
            Ok(())
        }
    }))
}

/// Returns the share of calls that got their response within 100 ms, in percent.
async fn served(shop: Shop, tenant: u64, pause: Duration, calls: u32) -> u32 {
    let (mut clock, mut sent) = (interval(pause), JoinSet::new());
    for _ in 0..calls {
        clock.tick().await;
        let call = timeout(100 * MS, shop.clone().oneshot(order(tenant)));
        sent.spawn(async move { matches!(call.await, Ok(Ok(()))) });
    }
    let results = sent.join_all().await;
    let served = results.into_iter().map(u32::from).sum::<u32>();
    served * 100 / calls
}

/// Nine clients send 50 calls a second, and one sends `greedy` calls a second, for 4 s. Returns the
/// smallest share of a modest client.
async fn least_served(shop: Shop, greedy: u32) -> u32 {
    let greedy = served(shop.clone(), 99, 1_000 * MS / greedy, greedy * 4);
    let greedy = tokio::spawn(greedy);
    let mut modest = JoinSet::new();
    for tenant in 1..10 {
        modest.spawn(served(shop.clone(), tenant, 20 * MS, 200));
    }
    let least = modest.join_all().await.into_iter().min();
    greedy.await.expect("the client does not panic");
    least.expect("there are nine")
}

fn fair(shop: Shop) -> Shop {
    let layer = RateLayer::new("shop", Rate::per_second(100)).expect("the rate is valid");
    Shop::new(layer.key(by_tenant).layer(shop))
}

#[tokio::test(start_paused = true)]
async fn greedy_client_takes_nothing_from_the_others() {
    let without = least_served(shop(), 1_000).await;
    assert!(
        without < 50,
        "the greedy client overloads the service: {without} %"
    );
    assert_eq!(least_served(fair(shop()), 1_000).await, 100);
}

#[tokio::test(start_paused = true)]
async fn ordinary_traffic_is_not_changed() {
    assert_eq!(least_served(shop(), 50).await, 100);
    assert_eq!(least_served(fair(shop()), 50).await, 100);
    let error = fair(shop()).oneshot(order(1)).await.err();
    assert!(error.is_none_or(|error| error.rejection().is_none()));
}
