//! A shop that takes orders. `README.md` describes its parts and its settings.

mod api;
mod checkout;
mod clients;
mod demo;
mod postgres;

use std::{env, time::Duration};

use axum::routing::get;
use mainstay::coordination::{LeaderElection, Term};
use mainstay::idempotency::Store;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::status::{Check, Health};
use mainstay_saga::log::SagaLog;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::SpanExporter;
use tokio::{net::TcpListener, time::sleep};
use tower::BoxError;
use tracing_subscriber::prelude::*;

use crate::{checkout::Books, clients::Clients};

/// The time after which other replicas continue the work of one that has crashed.
const LEASE: Duration = Duration::from_secs(5);
const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks.toml");

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut traces = opentelemetry_sdk::trace::SdkTracerProvider::builder();
    if env::var("OTEL_EXPORTER_OTLP_ENDPOINT").is_ok() {
        traces = traces.with_batch_exporter(SpanExporter::builder().with_http().build()?);
    }
    let traces = traces.build();
    let spans = tracing_opentelemetry::layer().with_tracer(traces.tracer("orders"));
    tracing_subscriber::fmt().finish().with(spans).init();
    let metrics = PrometheusBuilder::new().install_recorder()?; // before any layer is made
    let clients = match (env::var("SERVICES_URL"), env::var("PAYMENT_URLS")) {
        (Ok(services), Ok(payments)) => Clients::new(&services, &payments)?,
        (Err(_), Err(_)) => demo::clients().await?,
        _ => return Err("set both SERVICES_URL and PAYMENT_URLS, or neither".into()),
    };
    let service = Service { metrics, clients };
    let result = match env::var("DATABASE_URL") {
        Ok(url) => postgres::run(service, &url).await,
        Err(_) => demo::run(service).await,
    };
    drop(traces.shutdown()); // exports the last spans, unless the collector is down
    result
}

struct Service {
    metrics: PrometheusHandle,
    clients: Clients,
}

impl Service {
    /// Serves until SIGTERM or Ctrl-C. `workers` adds the background work of the stores.
    async fn run(
        self,
        books: impl Books,
        keys: impl Store,
        log: impl SagaLog,
        election: LeaderElection,
        workers: impl FnOnce(Shutdown) -> Shutdown,
    ) -> Result<(), BoxError> {
        let registry = self.clients.registry.clone();
        let sagas = checkout::runner(&self.clients, books.clone(), log)?;
        let (checked, metrics) = (sagas.clone(), self.metrics.clone());
        let check = Check::informative(move || checked.check());
        let health = Health::new(&registry).check("checkout", check);
        let public = api::router(sagas.clone(), self.clients, keys)?;
        let metrics = get(async move || metrics.render());
        let private = health.router().route("/metrics", metrics);

        registry.load(variable("SETTINGS", SETTINGS))?; // after all stacks exist
        let _watch = registry.watch(variable("SETTINGS", SETTINGS));

        let notice = Duration::from_millis(variable("NOTICE_MS", "5000").parse()?);
        let shutdown = Shutdown::new(ShutdownConfig::default().notice(notice))?.health(&health);
        let outside = TcpListener::bind(variable("LISTEN", "127.0.0.1:3000")).await?;
        let inside = TcpListener::bind(variable("LISTEN_PRIVATE", "127.0.0.1:9000")).await?;
        println!("shop: http://{}/catalogue", outside.local_addr()?);
        println!("status: http://{}/ and /metrics", inside.local_addr()?);
        let public = axum::serve(outside, public.merge(health.probes()));
        let private = axum::serve(inside, private);
        let shutdown = workers(shutdown)
            .server("http", |stop| public.with_graceful_shutdown(stop))
            .worker("status", |stop| private.with_graceful_shutdown(stop))
            .worker("metrics", |stop| stop.cancels(keep_up(self.metrics)))
            .worker("checkout", |stop| sagas.run(stop))
            .leader(&election, move |term| sum_up_sales(books.clone(), term));
        Ok(shutdown.run().await?)
    }
}

/// The periodic job. It runs on one replica at a time.
async fn sum_up_sales(books: impl Books, term: Term) {
    loop {
        tracing::info!(term = %term.token(), "summing up the sales");
        if let Err(error) = books.sum_up(term.token()).await {
            tracing::warn!(%error, "the sales were not summed up");
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Without this, samples pile up while no scraper reads them.
async fn keep_up(metrics: PrometheusHandle) {
    loop {
        metrics.run_upkeep();
        sleep(Duration::from_secs(5)).await;
    }
}

fn variable(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}
