//! A client that must complete its payment: it retries with the same key until it gets a response.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use mainstay::http::PostAndPatch;
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, ServiceBuilder, ServiceExt as _, service_fn};

use super::Payment;
use super::faults::Faults;
use super::report::Counters;

const PATH: &str = "/payments";
/// How long the client waits for one response.
const ATTEMPT: Duration = Duration::from_millis(400);
/// The pause after all retries were used.
const PAUSE: Duration = Duration::from_millis(50);

type ClientRequest = Request<Full<Bytes>>;
type Stack = BoxCloneSyncService<ClientRequest, Response<Bytes>, BoxError>;

pub(crate) struct Client {
    keys: IdempotencyKeyLayer<PostAndPatch>,
    stack: Stack,
    faults: Faults,
    counters: Counters,
    duplicates: Mutex<JoinSet<()>>,
}

/// The result of all requests with one key.
enum Ended {
    Paid(u64),
    /// The request failed, or its outcome is unknown. The key will not be executed any more.
    Unclear,
}

impl Client {
    /// Creates a client with retry and timeout, around a hyper client that reads response bodies
    /// completely. Each attempt goes to the next one of `servers`.
    pub(crate) fn new(
        servers: Vec<SocketAddr>,
        faults: Faults,
        counters: Counters,
    ) -> Result<Self, BoxError> {
        let hyper = legacy::Client::builder(TokioExecutor::new()).build_http();
        let counted = counters.clone();
        let attempts = Arc::new(AtomicUsize::new(0));
        let transport = service_fn(move |mut request: ClientRequest| {
            let server = servers[attempts.fetch_add(1, Relaxed) % servers.len()];
            let uri = format!("http://{server}{}", request.uri().path());
            *request.uri_mut() = uri.parse().expect("an address and a valid path");
            let response = hyper.request(request);
            let counters = counted.clone();
            async move {
                counters.count("client: requests sent");
                let (head, body) = response.await?.into_parts();
                let body = body.collect().await?.to_bytes();
                if head.headers.contains_key("idempotency-replayed") {
                    counters.count(Counters::REPLAYED);
                }
                Ok::<_, BoxError>(Response::from_parts(head, body))
            }
        });
        let attempt = TimeoutConfig::default().limit(ATTEMPT);
        let stack = ServiceBuilder::new()
            .layer(RetryLayer::http("payments", RetryConfig::default())?)
            .layer(TimeoutLayer::http("payments", attempt)?)
            .service(transport);
        Ok(Self {
            keys: IdempotencyKeyLayer::http("payments"),
            stack: BoxCloneSyncService::new(stack),
            faults,
            counters,
            duplicates: Mutex::default(),
        })
    }

    /// Makes a payment and returns its receipt.
    pub(crate) async fn pay(&self, payment: Payment) -> Result<u64, BoxError> {
        let mut behaviour = self.faults.of_client(payment);
        loop {
            // The layer adds the same key to all requests that are sent in this closure.
            let under_one_key = service_fn(|request| {
                self.duplicate(&request, std::mem::take(&mut behaviour.duplicates));
                self.send_until_resolved(request, std::mem::take(&mut behaviour.cancel_after))
            });
            let order = json!({"payment": payment.id, "cents": payment.cents});
            let request = Request::post(PATH)
                .header("content-type", "application/json")
                .body(Full::from(order.to_string()))?;
            let keyed = self.keys.layer(under_one_key);
            match keyed.oneshot(request).await? {
                Ended::Paid(receipt) => return Ok(receipt),
                Ended::Unclear => {}
            }
            if let Some(receipt) = self.find(payment).await? {
                self.counters.count("client: payment found in the ledger");
                return Ok(receipt);
            }
            self.counters
                .count("client: payment not found, retried with a new key");
        }
    }

    /// Sends a request until a response contains the outcome of its key.
    async fn send_until_resolved(
        &self,
        request: ClientRequest,
        cancel_after: Vec<Duration>,
    ) -> Result<Ended, BoxError> {
        let mut cancel_after = cancel_after.into_iter();
        loop {
            let call = self.stack.clone().oneshot(request.clone());
            let response = match cancel_after.next() {
                None => call.await,
                Some(limit) => match timeout(limit, call).await {
                    Ok(response) => response,
                    Err(_gone) => {
                        self.counters.count("client: cancelled a request");
                        continue;
                    }
                },
            };
            let Ok(response) = response else {
                self.counters
                    .count("client: request failed without a response");
                sleep(PAUSE).await;
                continue;
            };
            let body = json_body(&response);
            match (response.status(), body["kind"].as_str()) {
                (StatusCode::CREATED, _) => {
                    let receipt = body["receipt"]
                        .as_u64()
                        .ok_or("the response has no receipt")?;
                    return Ok(Ended::Paid(receipt));
                }
                (StatusCode::CONFLICT, Some("outcome_unknown")) => {
                    self.counters.count("client: response `outcome_unknown`");
                    return Ok(Ended::Unclear);
                }
                (StatusCode::INTERNAL_SERVER_ERROR, _) => {
                    self.counters.count("client: response 500");
                    return Ok(Ended::Unclear);
                }
                // The stack has used all of its retries.
                (StatusCode::CONFLICT, Some("in_flight"))
                | (StatusCode::SERVICE_UNAVAILABLE, _) => {
                    self.counters.count("client: response `in_flight` or 503");
                    sleep(PAUSE).await;
                }
                (status, kind) => {
                    return Err(format!("unexpected response {status}, {kind:?}").into());
                }
            }
        }
    }

    /// Sends duplicates of the request after each of these times, and ignores the responses.
    fn duplicate(&self, request: &ClientRequest, after: Vec<Duration>) {
        let mut duplicates = self
            .duplicates
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for after in after {
            let duplicate = self.stack.clone().oneshot(request.clone());
            self.counters.count("client: duplicates sent");
            duplicates.spawn(async move {
                sleep(after).await;
                let _ = duplicate.await;
            });
        }
    }

    /// Looks up a payment until there is a response. Returns the receipt if the payment was
    /// charged.
    async fn find(&self, payment: Payment) -> Result<Option<u64>, BoxError> {
        loop {
            let mut request = Request::new(Full::default());
            *request.method_mut() = Method::GET;
            *request.uri_mut() = format!("{PATH}/{}", payment.id).parse()?;
            match self.stack.clone().oneshot(request).await {
                Ok(response) if response.status() == StatusCode::OK => {
                    return Ok(json_body(&response)["receipt"].as_u64());
                }
                Ok(response) if response.status() == StatusCode::NOT_FOUND => return Ok(None),
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// Returns when no duplicate is in flight any more.
    pub(crate) async fn duplicates_ended(&self) -> Result<(), BoxError> {
        let mut duplicates = {
            let mut duplicates = self
                .duplicates
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *duplicates)
        };
        while let Some(ended) = duplicates.join_next().await {
            ended?;
        }
        Ok(())
    }
}

fn json_body(response: &Response<Bytes>) -> Value {
    serde_json::from_slice(response.body()).unwrap_or_default()
}
