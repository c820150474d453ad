//! Puts the parts together: the two ports, the background work and the shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use mainstay::coordination::{LeaderElection, Term};
use mainstay::http::DrainBodyLayer;
use mainstay::idempotency::Store;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Registry;
use mainstay::status::{Check, Health};
use mainstay_saga::log::SagaLog;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::time::sleep;
use tower::BoxError;

use crate::checkout::{Books, Checkout};
use crate::clients::{Clients, ProviderUrls};
use crate::environment::Environment;
use crate::telemetry::{self, Telemetry};
use crate::{api, operator};

/// The parts of the service that are the same with any stores.
pub(crate) struct Service {
    pub(crate) environment: Environment,
    pub(crate) clients: Clients,
    /// The welcome text of the demo. It is printed at the start, and served at `/`.
    pub(crate) welcome: Option<Welcome>,
    /// Lists all stacks, for the settings file, the status page and the shutdown.
    registry: Registry,
    metrics: PrometheusHandle,
}

/// The state that all replicas share.
pub(crate) struct Stores<B, K, L> {
    pub(crate) books: B,
    pub(crate) idempotency_keys: K,
    pub(crate) saga_log: L,
    pub(crate) election: LeaderElection,
}

/// Writes a text for newcomers, once the ports are known.
pub(crate) type Welcome = Box<dyn FnOnce(Addresses) -> String>;

#[derive(Clone, Copy)]
pub(crate) struct Addresses {
    pub(crate) public: SocketAddr,
    pub(crate) private: SocketAddr,
}

impl Service {
    pub(crate) fn new(
        environment: Environment,
        providers: &ProviderUrls,
        telemetry: &Telemetry,
    ) -> Result<Self, BoxError> {
        let registry = Registry::new();
        Ok(Self {
            environment,
            clients: Clients::new(providers, &registry)?,
            welcome: None,
            registry,
            metrics: telemetry.metrics.clone(),
        })
    }

    /// Starts the servers and the workers. The caller adds those of its stores, and calls `run`.
    pub(crate) async fn start(
        self,
        stores: Stores<impl Books, impl Store, impl SagaLog>,
    ) -> Result<Shutdown, BoxError> {
        let environment = self.environment;
        let public = bind(&environment.listen).await?;
        let private = bind(&environment.listen_private).await?;
        let addresses = Addresses {
            public: public.local_addr()?,
            private: private.local_addr()?,
        };
        let welcome = self.welcome.map(|write| write(addresses));

        let checkout = Checkout::new(&self.clients, stores.books.clone(), stores.saga_log)?;
        let sagas = checkout.sagas().clone();
        let health = health(&self.registry, &checkout);
        let storefront = api::storefront(welcome.as_deref(), &self.clients, &self.registry)?;
        let orders = api::orders(checkout, stores.idempotency_keys, &self.registry)?;
        // The probes are outside of the stacks, so that a busy replica still passes them.
        let public_routes = storefront
            .merge(orders)
            .merge(health.probes())
            // Reads the rest of a rejected upload. Otherwise nginx would eject the replica.
            .layer(DrainBodyLayer::new());
        // These routes have no authentication: never publish their port.
        let private_routes = Router::new()
            .merge(health.router())
            .merge(operator::routes(sagas.clone()))
            .merge(metrics_route(self.metrics.clone()));

        // All stacks exist now. A mistake in the file ends the program here. Later it is only
        // reported.
        self.registry.load_quietly(&environment.settings)?;
        let watch = self.registry.watch(environment.settings);

        // Give the notice the time that your load balancer needs to remove a replica.
        let shutdown = Shutdown::new(ShutdownConfig::default().notice(environment.notice))?;
        announce(addresses, welcome);
        // Servers stop first. Workers stop after the last request, which may still need them.
        Ok(shutdown
            .health(&health)
            .server("http", |stop| {
                axum::serve(public, public_routes).with_graceful_shutdown(stop)
            })
            .worker("status", |stop| {
                axum::serve(private, private_routes).with_graceful_shutdown(stop)
            })
            .worker("checkout", |stop| sagas.run(stop))
            .worker("metrics", |stop| {
                stop.cancels(telemetry::drain_samples(self.metrics))
            })
            // The file is watched until `watch` is dropped, which this worker does at the shutdown.
            .worker("settings", |stop| async move {
                stop.await;
                drop(watch);
            })
            .leader(&stores.election, move |term| {
                sum_up_sales(stores.books.clone(), term, environment.sales_period)
            }))
    }
}

async fn bind(address: &str) -> Result<TcpListener, BoxError> {
    TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on {address}: {error}").into())
}

fn announce(Addresses { public, private }: Addresses, welcome: Option<String>) {
    if let Some(welcome) = welcome {
        println!("\n{welcome}");
    } else {
        tracing::info!(%public, %private, "the shop is open");
    }
}

fn health(registry: &Registry, checkout: &Checkout<impl Books, impl SagaLog>) -> Health {
    let sagas = checkout.sagas().clone();
    // All replicas share the sagas. An essential check would make them all unready at once.
    Health::new(registry).check("checkout", Check::informative(move || sagas.check()))
}

fn metrics_route(metrics: PrometheusHandle) -> Router {
    Router::new().route("/metrics", get(async move || metrics.render()))
}

/// The periodic job. It runs on one replica at a time, and is dropped when the term ends.
async fn sum_up_sales(books: impl Books, term: Term, period: Duration) {
    let token = term.token();
    tracing::debug!(term = u64::from(token), "this replica takes over the sales");
    loop {
        tracing::debug!(term = u64::from(token), "summing up the sales");
        if let Err(error) = books.sum_up(token).await {
            let error = telemetry::with_causes(&*error);
            tracing::warn!(error, "the sales were not summed up");
        }
        sleep(period).await;
    }
}
