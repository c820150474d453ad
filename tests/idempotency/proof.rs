//! Tests of the proof that a request did not run. A rejection that the handler forwards from its
//! own client proves nothing: the handler may have charged a card before it called that client.

use std::convert::Infallible;
use std::error::Error as _;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::idempotency::{
    By, ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
    SingleTenant,
};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Error, Executed, Kind, Rejection, StackError, error};
use test_support::SECOND;
use tower::load_shed::LoadShedLayer;
use tower::load_shed::error::Overloaded;
use tower::{BoxError, Layer, Service, ServiceBuilder, ServiceExt};

type Ids = ByMessageId<fn(&u32) -> Option<[u8; 4]>>;
type Once = IdempotencyLayer<Ids, DoneOnly, MemoryStore, By<SingleTenant>>;

fn layer(config: IdempotencyConfig) -> Once {
    let id: fn(&u32) -> Option<[u8; 4]> = |id| Some(id.to_be_bytes());
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    IdempotencyLayer::new(
        "charges",
        config,
        ByMessageId::new(id),
        DoneOnly::new(),
        store,
    )
    .unwrap()
    .single_tenant()
}

fn once() -> Once {
    layer(IdempotencyConfig::at_most_once())
}

/// Counts the charges.
#[derive(Clone, Default)]
struct Charges(Arc<AtomicU32>);

impl Charges {
    fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// Charges, and then sends a receipt with a client that is rejected before it sends anything.
    fn then_rejected<E>(
        &self,
    ) -> impl Service<u32, Response = (), Error = E, Future: Send> + Clone + Send + 'static
    where
        E: StackError + Send + 'static,
    {
        let breaker = BreakerLayer::new("mailer", BreakerConfig::default()).unwrap();
        breaker.handle().force_open();
        let mailer = breaker.layer(tower::service_fn(async |_: u32| Ok::<_, E>(())));
        let charges = self.clone();
        tower::service_fn(move |id: u32| {
            let (charges, mailer) = (charges.clone(), mailer.clone());
            async move {
                charges.0.fetch_add(1, Ordering::Relaxed);
                mailer.oneshot(id).await
            }
        })
    }

    /// Charges, and does nothing else.
    fn only<E>(
        &self,
    ) -> impl Service<u32, Response = (), Error = E, Future: Send> + Clone + Send + 'static
    where
        E: Send + 'static,
    {
        let charges = self.clone();
        tower::service_fn(move |_: u32| {
            charges.0.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Ok::<_, E>(()))
        })
    }
}

/// Sends a request repeatedly until long after its lease. Returns the `Executed` value that the
/// first caller got.
async fn repeated<S>(service: S) -> Option<Executed>
where
    S: Service<u32, Response = (), Error: StackError + Debug> + Clone,
{
    let first = service.clone().oneshot(7).await.unwrap_err();
    for _ in 0..3 {
        service.clone().oneshot(7).await.unwrap_err();
        tokio::time::sleep(SECOND * 31).await;
    }
    let executed = first.rejection()?;
    assert_eq!(
        executed.kind(),
        Kind::OutcomeUnknown,
        "the rejection is replaced"
    );
    let cause = executed
        .source()
        .expect("the original rejection is the cause");
    assert!(cause.is::<Rejection>(), "{cause}");
    Some(executed.executed())
}

/// The error type of the handler is `BoxError` or `Error<_>`.
#[tokio::test(start_paused = true)]
async fn rejection_forwarded_by_the_handler_does_not_free_the_key() {
    let charges = Charges::default();
    let executed = [
        repeated(once().layer(charges.then_rejected::<BoxError>())).await,
        repeated(once().layer(charges.then_rejected::<Error<BoxError>>())).await,
    ];
    assert_eq!(charges.count(), 2, "each is charged once");
    assert_eq!(executed, [Some(Executed::Unknown); 2], "the request ran");
}

/// The same with layers of this crate in between, which forward the rejection like their own.
#[tokio::test(start_paused = true)]
async fn rejection_forwarded_through_layers_does_not_free_the_key() {
    let charges = Charges::default();
    let timeout = TimeoutLayer::new("charges", TimeoutConfig::default()).unwrap();
    let breaker = BreakerLayer::new("charges", BreakerConfig::default()).unwrap();
    let inside = ServiceBuilder::new().layer(timeout).layer(breaker);
    let boxed = inside.clone().service(charges.then_rejected::<BoxError>());
    let typed = inside.service(charges.then_rejected::<Error<BoxError>>());
    let executed = [
        repeated(once().layer(boxed)).await,
        repeated(once().layer(typed)).await,
    ];
    assert_eq!(charges.count(), 2);
    assert_eq!(executed, [Some(Executed::Unknown); 2]);
}

/// With `error::layer()` above the handler, a rejection from the handler is an ordinary error.
#[tokio::test(start_paused = true)]
async fn error_layer_marks_rejections_of_the_handler() {
    let charges = Charges::default();
    let boxed = error::layer().layer(charges.then_rejected::<BoxError>());
    let typed = error::layer().layer(charges.then_rejected::<Error<BoxError>>());
    assert_eq!(repeated(once().layer(boxed)).await, None);
    assert_eq!(repeated(once().layer(typed)).await, None);
    assert_eq!(charges.count(), 2);
}

#[tokio::test(start_paused = true)]
async fn rejection_by_a_layer_above_the_handler_frees_the_key() {
    let charges = Charges::default();
    let breaker = BreakerLayer::new("charges", BreakerConfig::default()).unwrap();
    breaker.handle().force_open();
    let timeout = TimeoutLayer::new("charges", TimeoutConfig::default()).unwrap();
    let layers = ServiceBuilder::new().layer(timeout).layer(breaker.clone());
    let typed = error::layer().layer(charges.only::<BoxError>());
    let typed = once().layer(layers.clone().service(typed));
    // tower's layer changes the error type to `BoxError`.
    let boxed = LoadShedLayer::new().layer(error::layer().layer(charges.only::<Infallible>()));
    let boxed = once().layer(layers.service(boxed));

    let rejected = typed.clone().oneshot(7).await.unwrap_err();
    assert_eq!(rejected.rejection().unwrap().executed(), Executed::No);
    let rejected = boxed.clone().oneshot(7).await.unwrap_err();
    assert_eq!(rejected.rejection().unwrap().executed(), Executed::No);
    assert_eq!(charges.count(), 0);
    breaker.handle().reset();
    typed.oneshot(7).await.unwrap();
    boxed.oneshot(7).await.unwrap();
    assert_eq!(charges.count(), 2);
}

/// The type of a boxed service does not show its layers, so the user declares them.
#[tokio::test(start_paused = true)]
async fn trusted_rejection_of_a_boxed_service_frees_the_key() {
    for is_trusted in [false, true] {
        let charges = Charges::default();
        let config = BulkheadConfig::default().concurrency(1);
        let bulkhead = BulkheadLayer::new("charges", config).unwrap();
        let slow = tower::service_fn(async |_: u32| {
            tokio::time::sleep(SECOND).await;
            Ok::<_, BoxError>(())
        });
        let busy = tokio::spawn(bulkhead.layer(slow).oneshot(1));
        tokio::task::yield_now().await;
        let inner = bulkhead.layer(charges.only::<BoxError>());
        let boxed = tower::util::BoxCloneSyncService::new(inner);
        let layer = if is_trusted {
            once().trust_rejections()
        } else {
            once()
        };
        let service = layer.layer(boxed);
        let executed = service.clone().oneshot(7).await.unwrap_err();
        let executed = executed.rejection().unwrap().executed();
        busy.await.unwrap().unwrap();
        let ran = service.oneshot(7).await.is_ok();
        let expected = if is_trusted {
            Executed::No
        } else {
            Executed::Unknown
        };
        assert_eq!((executed, ran), (expected, is_trusted));
    }
}

/// tower's `load_shed` fails with `Overloaded` before it calls the inner service.
#[tokio::test(start_paused = true)]
async fn overloaded_frees_the_key_only_above_the_error_layer() {
    let charges = Charges::default();
    let limit = tower::limit::GlobalConcurrencyLimitLayer::new(1);
    let inside = ServiceBuilder::new()
        .layer(LoadShedLayer::new())
        .layer(limit.clone())
        .layer(error::layer());
    let slow = limit.layer(tower::service_fn(async |_: u32| {
        tokio::time::sleep(SECOND).await;
        Ok::<_, BoxError>(())
    }));
    let busy = tokio::spawn(slow.oneshot(1));
    tokio::task::yield_now().await;
    let service = once().layer(inside.service(charges.only::<Infallible>()));
    let shed = service.clone().oneshot(7).await.unwrap_err();
    assert!(shed.is::<Overloaded>(), "{shed}");
    busy.await.unwrap().unwrap();
    service.oneshot(7).await.unwrap();
    assert_eq!(charges.count(), 1);

    let count = charges.clone();
    let overloads = tower::service_fn(move |_: u32| {
        count.0.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Err::<(), BoxError>(Overloaded::new().into()))
    });
    repeated(once().layer(overloads)).await;
    assert_eq!(charges.count(), 2);
}

/// With `at_least_once`, every rejection frees the key, whatever its origin.
#[tokio::test(start_paused = true)]
async fn at_least_once_frees_the_key_after_any_rejection() {
    let charges = Charges::default();
    let service = layer(IdempotencyConfig::at_least_once());
    let service = service.layer(charges.then_rejected::<BoxError>());
    for run in 1..=3 {
        let executed = service.clone().oneshot(7).await.unwrap_err();
        assert_eq!(executed.rejection().unwrap().executed(), Executed::Unknown);
        assert_eq!(charges.count(), run);
    }
}
