//! Requests to etcd with a time limit, and their metrics.

use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use etcd_client::Client;
use mainstay::Name;
use metrics::{Unit, counter, describe_counter};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Error;
use crate::login::Login;

const METRIC: &str = "mainstay_etcd_requests_total";

/// Sends the requests of one lock, or of one key with settings.
#[derive(Clone)]
pub(crate) struct Requests {
    client: Client,
    login: Login,
    name: Name,
    ttl: Duration,
}

impl Requests {
    pub(crate) fn new(name: Name, client: Client, ttl: Duration) -> Self {
        let text = "Requests to etcd by their outcome. Repetitions are not counted.";
        describe_counter!(METRIC, Unit::Count, text);
        let login = Login::default();
        Self {
            client,
            login,
            name,
            ttl,
        }
    }

    /// How long a request may take that can be repeated. Several of them fit into a lease.
    fn limit(&self) -> Duration {
        self.ttl.checked_div(4).unwrap_or_default()
    }

    /// How long to wait for a response before the request is sent again.
    pub(crate) fn patience(&self) -> Duration {
        self.ttl.checked_div(20).unwrap_or_default()
    }

    /// Sends a request that may take effect twice. If no response arrives soon, sends it again,
    /// possibly to another member of the cluster, and still accepts a response to the first one.
    pub(crate) async fn repeat<T, F>(
        &self,
        kind: &'static str,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, etcd_client::Error>> + Send + 'static,
    {
        let (limit, patience) = (self.limit(), self.patience());
        let mut failure = None;
        let mut running = JoinSet::new();
        let responded = timeout(limit, async {
            loop {
                running.spawn(self.send(&request));
                let response = first_response(&mut running, &mut failure);
                if let Ok(response) = timeout(patience, response).await {
                    return response;
                }
            }
        });
        let result = responded.await;
        let result = result.map_err(|_| failure.map_or(Error::TimedOut(limit), Error::Etcd));
        self.count(kind, result.is_ok());
        result
    }

    /// Sends a request once. It may take one ttl.
    pub(crate) async fn once<T, F>(
        &self,
        kind: &'static str,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, etcd_client::Error>> + Send + 'static,
    {
        let responded = timeout(self.ttl, self.send(&request)).await;
        let result = responded.map_or(Err(Error::TimedOut(self.ttl)), |result| Ok(result?));
        self.count(kind, result.is_ok());
        result
    }

    /// Sends a request, with a new token if it needs one.
    fn send<T, F>(
        &self,
        request: &impl Fn(Client) -> F,
    ) -> Pin<Box<dyn Future<Output = Result<T, etcd_client::Error>> + Send>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, etcd_client::Error>> + Send + 'static,
    {
        let client = || self.client.clone();
        let (first, again) = (request(client()), request(client()));
        Box::pin(self.login.clone().around(client(), first, again))
    }

    pub(crate) const fn name(&self) -> &Name {
        &self.name
    }

    fn count(&self, kind: &'static str, is_ok: bool) {
        let outcome = if is_ok { "ok" } else { "error" };
        let name = self.name.label();
        counter!(METRIC, "name" => name, "request" => kind, "outcome" => outcome).increment(1);
    }
}

/// Waits for the first success. Failures go to `failure`.
async fn first_response<T: 'static>(
    running: &mut JoinSet<Result<T, etcd_client::Error>>,
    failure: &mut Option<etcd_client::Error>,
) -> T {
    loop {
        match running.join_next().await {
            Some(Ok(Ok(response))) => return response,
            Some(Ok(Err(error))) => *failure = Some(error),
            // The client panicked. The next attempt may succeed.
            Some(Err(_)) => {}
            None => pending().await,
        }
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
