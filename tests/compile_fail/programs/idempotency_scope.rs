//! An `IdempotencyLayer` without a scope creates no service. The error contains the line to add.

use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use tower::{BoxError, Layer, ServiceBuilder};

type MessageId = fn(&u32) -> Option<[u8; 4]>;

fn once() -> IdempotencyLayer<ByMessageId<MessageId>, DoneOnly, MemoryStore> {
    let keys = ByMessageId::<MessageId>::new(|id: &u32| Some(id.to_be_bytes()));
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let config = IdempotencyConfig::default();
    IdempotencyLayer::new("charges", config, keys, DoneOnly::new(), store).unwrap()
}

fn layered(_: impl Layer<()>) {}

fn method_call() {
    let inner = tower::service_fn(|_: u32| async { Ok::<_, BoxError>(()) });
    let _ = once().layer(inner);
}

fn service_builder() {
    let inner = tower::service_fn(|_: u32| async { Ok::<_, BoxError>(()) });
    let _ = ServiceBuilder::new().layer(once()).service(inner);
}

fn layer_bound() {
    layered(once());
}

fn main() {}
