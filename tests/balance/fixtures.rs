//! Endpoints that follow a script, and the stacks that call them.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response};
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, BalanceHandle, Endpoint, NoKey};
use mainstay::http::{ByStatus, RequestContext};
use mainstay::retry::RetryConfig;
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt, service_fn};

/// The body of a request is its key, and the body of a response is the number of its endpoint.
pub(crate) type Replica = BoxCloneSyncService<Request<String>, Response<usize>, io::Error>;
pub(crate) type Client = BoxCloneSyncService<Request<String>, Response<usize>, BoxError>;
pub(crate) type Pool = Balance<Replica, ByStatus, NoKey, RequestContext>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Act {
    /// Succeeds after this time.
    Takes(Duration),
    Refuses,
    Hangs,
    /// Responds with 429 and this `Retry-After`.
    Limits(u32),
    /// Responds with 503 and this `Retry-After`.
    Unavailable(u32),
    /// Responds at once with this status.
    Status(u16),
}

pub(crate) const WORKS: Act = Act::Takes(Duration::from_millis(10));

/// Endpoints with the names `e0`, `e1` and so on.
#[derive(Clone)]
pub(crate) struct Fleet(Arc<Mutex<(Vec<Act>, Vec<usize>)>>);

impl Fleet {
    pub(crate) fn new(acts: impl Into<Vec<Act>>) -> Self {
        Self(Arc::new(Mutex::new((acts.into(), Vec::new()))))
    }

    pub(crate) fn set(&self, endpoints: impl IntoIterator<Item = usize>, act: Act) {
        for endpoint in endpoints {
            self.0.lock().unwrap().0[endpoint] = act;
        }
    }

    /// Returns the endpoint of each attempt since the last reading.
    pub(crate) fn take(&self) -> Vec<usize> {
        std::mem::take(&mut self.0.lock().unwrap().1)
    }

    /// Returns the attempts of each endpoint since the last reading.
    pub(crate) fn counts(&self) -> Vec<usize> {
        let mut counts = vec![0; self.0.lock().unwrap().0.len()];
        for endpoint in self.take() {
            counts[endpoint] += 1;
        }
        counts
    }

    pub(crate) fn service(&self, number: usize) -> Replica {
        let fleet = self.clone();
        Replica::new(service_fn(move |_| {
            let (acts, log) = &mut *fleet.0.lock().unwrap();
            log.push(number);
            respond(number, acts[number])
        }))
    }

    pub(crate) fn endpoint(&self, number: usize) -> Endpoint<Replica> {
        Endpoint::new(format!("e{number}"), self.service(number))
    }

    pub(crate) fn first(&self, count: usize) -> Vec<Endpoint<Replica>> {
        (0..count).map(|number| self.endpoint(number)).collect()
    }

    pub(crate) fn pool(&self) -> Pool {
        self.tiers(usize::MAX)
    }

    /// Puts the first `count` endpoints into tier 0, and the others into tier 1.
    pub(crate) fn tiers(&self, count: usize) -> Pool {
        let all = 0..self.0.lock().unwrap().0.len();
        pool(all.map(|number| self.endpoint(number).tier((number >= count).into())))
    }
}

pub(crate) async fn respond(number: usize, act: Act) -> io::Result<Response<usize>> {
    match act {
        Act::Takes(Duration::ZERO) => {}
        Act::Takes(time) => sleep(time).await,
        Act::Refuses => return Err(io::ErrorKind::ConnectionRefused.into()),
        Act::Hangs => std::future::pending().await,
        Act::Status(status) => return Ok(Response::builder().status(status).body(number).unwrap()),
        Act::Limits(wait) | Act::Unavailable(wait) => {
            let status = if matches!(act, Act::Limits(_)) {
                429
            } else {
                503
            };
            let limited = Response::builder()
                .status(status)
                .header("retry-after", wait);
            return Ok(limited.body(number).unwrap());
        }
    }
    Ok(Response::new(number))
}

pub(crate) fn pool(endpoints: impl IntoIterator<Item = Endpoint<Replica>>) -> Pool {
    let pool = Balance::http("stock", endpoints, BalanceConfig::default());
    pool.unwrap().rng(Rng::seeded(1))
}

pub(crate) fn boxed<S>(service: S) -> Client
where
    S: Service<Request<String>, Response = Response<usize>, Future: Send, Error: Into<BoxError>>,
    S: Clone + Send + Sync + 'static,
{
    Client::new(service.map_err(Into::into))
}

/// Returns the default stack with these attempts and a timeout of 1 s.
pub(crate) fn stack<S>(pool: &S, attempts: u32) -> Client
where
    S: Service<Request<String>, Response = Response<usize>, Error = io::Error, Future: Send>,
    S: Clone + Send + Sync + 'static,
{
    let stack = Stack::client("stock")
        .without_body_timeout()
        .timeout(SECOND);
    let stack = stack.retry(RetryConfig::from(attempts));
    let stack = stack.map_retry(|retry| retry.rng(Rng::seeded(1))).build();
    boxed(stack.unwrap().service(Replica::new(pool.clone())))
}

/// Sends a GET. Returns the endpoint that has served it, or `None` after a failure.
pub(crate) fn get<K: ToString>(
    client: &Client,
    key: K,
) -> impl Future<Output = Option<usize>> + use<K> {
    let sent = client.clone().oneshot(Request::new(key.to_string()));
    async {
        let response = sent.await.ok().filter(|it| it.status().is_success());
        response.map(Response::into_body)
    }
}

/// Sends calls one after the other.
pub(crate) async fn in_turn(client: &Client, calls: u32) -> Vec<Option<usize>> {
    let mut results = Vec::new();
    for key in 0..calls {
        results.push(get(client, key).await);
    }
    results
}

/// Starts a call every `gap` milliseconds, and waits for all of them.
pub(crate) async fn paced(client: &Client, calls: u32, gap: u32) -> Vec<Option<usize>> {
    let mut tasks = Vec::new();
    for key in 0..calls {
        tasks.push(tokio::spawn(get(client, key)));
        sleep(gap * MS).await;
    }
    futures::future::try_join_all(tasks).await.unwrap()
}

pub(crate) fn failed(results: &[Option<usize>]) -> usize {
    results.iter().filter(|it| it.is_none()).count()
}

pub(crate) fn ejected(handle: &BalanceHandle) -> Vec<usize> {
    let all = handle.snapshot().into_iter().enumerate();
    all.filter_map(|(at, it)| it.is_ejected().then_some(at))
        .collect()
}

/// Returns true if the status page marks the balancer as degraded.
pub(crate) async fn is_degraded(handle: &BalanceHandle) -> bool {
    let registry = Registry::new();
    let stack = Stack::client("stock").part(handle.clone());
    let _stack = stack.registry(&registry).build().unwrap();
    let request = Request::get("/state.json").body(String::new()).unwrap();
    let response = Health::new(&registry).router::<()>().oneshot(request).await;
    let body = axum::body::to_bytes(response.unwrap().into_body(), usize::MAX).await;
    let state: serde_json::Value = serde_json::from_slice(&body.unwrap()).unwrap();
    let mut parts = state["stacks"][0]["parts"].as_array().unwrap().iter();
    parts.find(|part| part["kind"] == "balance").unwrap()["degraded"] == true
}

pub(crate) fn in_flight(handle: &BalanceHandle) -> Vec<u32> {
    let all = handle.snapshot().into_iter();
    all.map(|it| it.in_flight()).collect()
}
