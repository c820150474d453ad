//! The calls to other services. Their times are in `stacks.toml`.

use axum::body::Bytes;
use mainstay::balance::{BalanceConfig, BalanceLayer, Endpoint};
use mainstay::cache::{CacheConfig, CacheLayer};
use mainstay::stack::{CallError, ClientStack, Registry, SendWith, Stack};
use mainstay_opentelemetry::WithOpenTelemetry as _;
use reqwest::{Client, Method, Response};
use tower::BoxError;

type Reply<T> = Result<T, CallError<reqwest::Error>>;

#[derive(Clone)]
pub(crate) struct Remote(Client, String, ClientStack);

#[derive(Clone)]
pub(crate) struct Clients {
    pub(crate) registry: Registry,
    pub(crate) catalogue: Remote,
    pub(crate) stock: Remote,
    pub(crate) payments: Remote,
    pub(crate) broker: Remote,
}

impl Clients {
    pub(crate) fn new(url: &str, payments: &str) -> Result<Self, BoxError> {
        let (registry, client) = (Registry::new(), Client::new());
        let stack = |name| Stack::client(name).registry(&registry);
        let cache = CacheLayer::http("catalogue", CacheConfig::default())?;
        let empty = mainstay::fallback::value(axum::http::Response::new("[]"));
        let catalogue = stack("catalogue").cache(cache).fallback(empty);
        let catalogue = catalogue.opentelemetry().build()?;
        let endpoints: Result<Vec<_>, _> = payments.split(',').map(Endpoint::url).collect();
        let balancer = BalanceLayer::http("payments", endpoints?, BalanceConfig::default())?;
        let payments = stack("payments").balance(balancer).opentelemetry();
        let plain = |name| stack(name).opentelemetry().build();
        let remote = |url, stack| Remote(client.clone(), url, stack);
        Ok(Self {
            catalogue: remote(format!("{url}/catalogue"), catalogue.into()),
            stock: remote(format!("{url}/stock"), plain("stock")?.into()),
            payments: remote("http://payments/charges".into(), payments.build()?.into()),
            broker: remote(format!("{url}/messages"), plain("broker")?.into()),
            registry,
        })
    }
}

impl Remote {
    pub(crate) async fn get(&self) -> Reply<Bytes> {
        let response = self.0.get(&self.1).send_with(&self.2).await?;
        Ok(response.error_for_status()?.bytes().await?)
    }

    /// Sends a PUT or a DELETE. The stack retries it, because it has an idempotency key.
    pub(crate) async fn send(&self, method: Method, key: &str, json: Vec<u8>) -> Reply<Response> {
        let request = self.0.request(method.clone(), format!("{}/{key}", self.1));
        let request = request.header("idempotency-key", format!("{method}-{key}"));
        let request = request.header("content-type", "application/json");
        request.body(json).send_with(&self.2).await
    }
}
