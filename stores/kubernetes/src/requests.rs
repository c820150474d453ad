//! Requests to the API server with a time limit, and their metrics.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{ObjectMeta, PostParams};
use kube::core::Status;
use kube::{Api, Client};
use mainstay::Name;
use mainstay::telemetry::with_metrics_adapter;
use metrics::{Unit, counter, describe_counter};
use tokio::time::timeout;

use crate::Error;
use crate::config::Settings;

const METRIC: &str = "mainstay_kubernetes_requests_total";
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;
const CONFLICT: u16 = 409;

/// Sends the requests for one Lease.
#[derive(Debug)]
pub(crate) struct Requests {
    api: Api<Lease>,
    name: Name,
    limit: Duration,
}

impl Requests {
    pub(crate) fn new(name: Name, client: Client, settings: &Settings) -> Self {
        let text = "Requests to the Kubernetes API server by their outcome.";
        with_metrics_adapter(|| describe_counter!(METRIC, Unit::Count, text));
        Self {
            api: Api::namespaced(client, &settings.namespace),
            name,
            // The limit of client-go. A term needs two writes within one ttl, so a longer limit
            // would not help. After one request that hangs, there is time for another renewal.
            limit: settings.timing.ttl().div_f64(2.0),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the Lease. If it does not exist, returns an empty one without a version.
    pub(crate) async fn read(&self) -> Result<Lease, Error> {
        let request = async {
            match self.api.get(&self.name).await {
                Err(kube::Error::Api(status)) if self.is_missing(&status) => Ok(None),
                result => result.map(Some),
            }
        };
        let found = self.send("get", &[], request).await?;
        Ok(found.flatten().unwrap_or_else(|| Lease {
            metadata: ObjectMeta {
                name: Some(self.name.to_string()),
                ..ObjectMeta::default()
            },
            spec: None,
        }))
    }

    /// Returns true if the API server reports this Lease as missing. A proxy without a route also
    /// responds with 404, which must not end a term.
    fn is_missing(&self, status: &Status) -> bool {
        let details = status.details.as_ref();
        status.code == NOT_FOUND && details.is_some_and(|details| details.name == *self.name)
    }

    /// Stores `lease` if nothing has changed since it was read. Returns the stored Lease, or `None`
    /// after a conflict.
    pub(crate) async fn write(&self, lease: &Lease) -> Result<Option<Lease>, Error> {
        let params = PostParams::default();
        if lease.metadata.resource_version.is_some() {
            self.update(lease, &params).await
        } else {
            self.create(lease, &params).await
        }
    }

    /// Sends each request that a term needs as a dry run, which stores nothing.
    pub(crate) async fn rehearse(&self) -> Result<(), Error> {
        let params = PostParams {
            dry_run: true,
            field_manager: None,
        };
        let mut lease = self.read().await?;
        if lease.metadata.resource_version.is_none() {
            self.create(&lease, &params).await?;
            // An update needs a version. With this uid it ends in a conflict, if it is permitted.
            lease.metadata.resource_version = Some("1".to_owned());
            lease.metadata.uid = Some("none".to_owned());
        }
        self.update(&lease, &params).await?;
        Ok(())
    }

    async fn create(&self, lease: &Lease, params: &PostParams) -> Result<Option<Lease>, Error> {
        // Here, 404 means that the namespace does not exist.
        let request = self.api.create(params, lease);
        self.send("create", &[CONFLICT], request).await
    }

    async fn update(&self, lease: &Lease, params: &PostParams) -> Result<Option<Lease>, Error> {
        let request = self.api.replace(&self.name, params, lease);
        self.send("update", &[CONFLICT, NOT_FOUND], request).await
    }

    /// Returns `None` if the response has one of the status codes in `conflicts`.
    async fn send<T>(
        &self,
        verb: &'static str,
        conflicts: &[u16],
        request: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<Option<T>, Error> {
        // The box keeps the futures of the store small.
        let result = match timeout(self.limit, Box::pin(request)).await {
            Ok(Ok(response)) => Ok(Some(response)),
            Ok(Err(kube::Error::Api(status))) if conflicts.contains(&status.code) => Ok(None),
            Ok(Err(error)) => Err(failure(verb, error)),
            Err(_) => Err(Error::TimedOut(self.limit)),
        };
        let outcome = match result {
            Ok(Some(_)) => "ok",
            Ok(None) => "conflict",
            Err(_) => "error",
        };
        let name = self.name.label();
        with_metrics_adapter(
            || counter!(METRIC, "name" => name, "request" => verb, "outcome" => outcome),
        )
        .increment(1);
        result
    }
}

fn failure(verb: &'static str, error: kube::Error) -> Error {
    let is_forbidden = matches!(&error, kube::Error::Api(status) if status.code == FORBIDDEN);
    let source = Box::new(error);
    if is_forbidden {
        Error::Forbidden { verb, source }
    } else {
        Error::Request { verb, source }
    }
}
