//! Tests the rate limit through its public API.

mod admission;
mod changes;
mod dry_run;
mod fairness;
mod http;
mod keys;
mod pacing;
mod shared;
mod slow_store;
mod telemetry;
mod waits;

use mainstay::Rejection;
use mainstay::rate::{FindKey, RateConfig, RateKey, RateLayer, RateLimit};
use test_support::rejection;
use tower::{BoxError, Layer, Service, ServiceExt};

/// A request of a tenant.
#[derive(Clone, Copy, Debug)]
struct Order {
    tenant: u64,
    cost: u32,
}

const fn order(tenant: u64) -> Order {
    Order { tenant, cost: 1 }
}

fn by_tenant(order: &Order) -> Option<RateKey> {
    (order.tenant > 0).then(|| RateKey::of(&order.tenant))
}

fn cost(order: &Order) -> u32 {
    order.cost
}

type OrderKey = fn(&Order) -> Option<RateKey>;
type OrderCost = fn(&Order) -> u32;
type OrderLayer = RateLayer<OrderKey, OrderCost>;

/// Creates a layer with limits for each tenant. The tenant 0 has no key.
fn layer(config: impl Into<RateConfig>) -> OrderLayer {
    let layer = RateLayer::new("desk", config).expect("the settings are valid");
    layer.key(by_tenant as OrderKey).cost(cost as OrderCost)
}

/// Puts a service that responds at once below `layer`.
fn service<K: FindKey<Order> + Clone>(
    layer: &RateLayer<K, OrderCost>,
) -> impl Service<Order, Response = u64, Error = BoxError, Future: Send> + Clone + use<K> {
    let inner = tower::service_fn(|order: Order| async move { Ok::<_, BoxError>(order.tenant) });
    let limited: RateLimit<_, K, OrderCost> = layer.layer(inner);
    limited
}

async fn rejected<S>(service: &S, order: Order) -> Rejection
where
    S: Service<Order, Response = u64, Error = BoxError> + Clone,
{
    rejection(service.clone().oneshot(order).await)
}

/// Sends calls until one is rejected. Returns the number of those that passed.
async fn pass<S>(service: &S, order: Order) -> u32
where
    S: Service<Order, Response = u64, Error = BoxError> + Clone,
{
    let mut passed = 0;
    while service.clone().oneshot(order).await.is_ok() {
        passed += 1;
    }
    passed
}
