//! The callers, which send requests and check the results.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy;
use mainstay::trace::TraceContext;
use mainstay::{Deadline, Kind, Rng, StackError as _};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, ServiceExt as _};

use super::CALL;
use super::client::{Client, ClientRequest};
use super::counters::Counters;
use super::ledger::{Ledger, Nonce};
use super::server::{ADD_MAX, ECHO_MAX};

/// The tolerance for a call to end after its deadline on a busy machine.
const LATE: Duration = Duration::from_secs(2);
/// The pause after a failed call. Without it, a rejected caller would only send more requests.
const PAUSE: Duration = Duration::from_millis(2);

pub(crate) struct Caller {
    number: u64,
    rng: Rng,
    client: Arc<Client>,
    ledger: Ledger,
    counters: Counters,
}

/// The result of a completed call.
enum Ended {
    Succeeded,
    /// The call failed, and the injected faults explain the failure.
    Failed(&'static str),
    Wrong(&'static str, String),
}

impl Caller {
    pub(crate) fn new(
        number: u64,
        seed: u64,
        client: Arc<Client>,
        ledger: Ledger,
        counters: Counters,
    ) -> Self {
        let rng = Rng::seeded(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ !number);
        Self {
            number,
            rng,
            client,
            ledger,
            counters,
        }
    }

    /// Makes calls one after the other until `end`.
    pub(crate) async fn run(self, end: Instant) {
        let mut place = 0;
        while Instant::now() < end {
            place += 1;
            let nonce = Nonce::new(self.number, place);
            let drawn = self.rng.bits() % 1000;
            let leaves = Duration::from_micros(self.rng.bits() % 20_000);
            let has_failed = match drawn {
                0..10 => {
                    let left = timeout(leaves, self.call(nonce, true, None)).await;
                    self.counters.count(left.map_or(
                        "call: cancelled",
                        |_| "call: completed before its cancellation",
                    ));
                    false
                }
                10..30 => {
                    let key = format!("{}-{place}", self.number);
                    let one = self.call(nonce, true, Some(&key));
                    let other = self.call(nonce, true, Some(&key));
                    let (one, other) = tokio::join!(one, other);
                    one || other
                }
                _ => self.call(nonce, drawn.is_multiple_of(3), None).await,
            };
            if has_failed {
                sleep(PAUSE).await;
            }
        }
    }

    /// Makes one call and checks its result. Returns true if the call failed.
    async fn call(&self, nonce: Nonce, is_post: bool, key: Option<&str>) -> bool {
        self.counters.started();
        let trace = TraceContext::root(&Rng::thread());
        let id = trace.trace_id().to_string();
        // Two copies have two traces, and the response belongs to the copy that ran.
        let id = key.is_none().then_some(id);
        let asked = async {
            match self.request(nonce, is_post, key) {
                Ok(request) => self.send(nonce, is_post, request, id).await,
                Err(error) => Ended::Wrong("the request is invalid", error.to_string()),
            }
        };
        let ended = timeout(CALL + LATE, trace.in_scope(asked)).await;
        match ended {
            Ok(Ended::Succeeded) => {
                self.counters.succeeded();
                return false;
            }
            Ok(Ended::Failed(how)) => self.counters.count(how),
            Ok(Ended::Wrong(what, seen)) => self.counters.wrong(what, &(nonce, seen)),
            Err(_late) => self
                .counters
                .wrong("a call did not end after its deadline", &nonce),
        }
        true
    }

    fn request(
        &self,
        nonce: Nonce,
        is_post: bool,
        key: Option<&str>,
    ) -> Result<ClientRequest, BoxError> {
        let (address, Nonce(number)) = (self.client.address, nonce);
        let request = if is_post {
            Request::post(format!("http://{address}/add/{number}"))
        } else {
            Request::get(format!("http://{address}/echo/{number}"))
        };
        let request = key.into_iter().fold(request, |request, key| {
            request.header("idempotency-key", key)
        });
        let body = if is_post {
            nonce.bytes(ADD_MAX)
        } else {
            Vec::new()
        };
        let mut request = request.body(Full::from(Bytes::from(body)))?;
        Deadline::within(CALL).attach(request.extensions_mut());
        Ok(request)
    }

    async fn send(
        &self,
        nonce: Nonce,
        is_post: bool,
        request: ClientRequest,
        trace: Option<String>,
    ) -> Ended {
        let response = match self.client.stack.clone().oneshot(request).await {
            Ok(response) => response,
            Err(error) => return classify_error(&error),
        };
        let (head, body) = response.into_parts();
        let body = match body.collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) => return classify_error(&error),
        };
        let wanted = if is_post {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        if head.status != wanted {
            return classify_response(head.status, &body);
        }
        if field(&head.headers, "x-nonce") != nonce.0.to_string() {
            return Ended::Wrong("a response to another request", format!("{head:?}"));
        }
        if trace.is_some_and(|trace| field(&head.headers, "x-trace") != trace) {
            return Ended::Wrong("a response of another trace", format!("{head:?}"));
        }
        if body != nonce.bytes(if is_post { ADD_MAX } else { ECHO_MAX }) {
            return Ended::Wrong("a wrong body", format!("{head:?}, {} bytes", body.len()));
        }
        if is_post {
            let effects = self.ledger.effects(nonce);
            if effects != 1 || field(&head.headers, "x-effects") != "1" {
                return Ended::Wrong(
                    "the number of effects is not 1",
                    format!("{effects}, {head:?}"),
                );
            }
        }
        Ended::Succeeded
    }
}

fn field<'a>(head: &'a HeaderMap, name: &str) -> &'a str {
    let value = head.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

/// Classifies an error. Expected are rejections by a layer of the client, and broken connections.
fn classify_error(error: &BoxError) -> Ended {
    if let Some(rejection) = error.rejection() {
        return match rejection.kind() {
            Kind::Timeout => Ended::Failed("call: timeout"),
            Kind::DeadlineExceeded => Ended::Failed("call: deadline exceeded"),
            Kind::CircuitOpen => Ended::Failed("call: circuit open"),
            Kind::BulkheadFull => Ended::Failed("call: bulkhead full"),
            Kind::QueueTimeout => Ended::Failed("call: queue timeout"),
            _ => Ended::Wrong("an unexpected rejection", rejection.to_string()),
        };
    }
    let mut cause: Option<&(dyn StdError + 'static)> = Some(&**error);
    while let Some(error) = cause {
        if error.is::<hyper::Error>() || error.is::<legacy::Error>() || error.is::<io::Error>() {
            return Ended::Failed(Counters::LOST);
        }
        cause = error.source();
    }
    Ended::Wrong("an unexpected error", format!("{error:?}"))
}

/// Classifies an unsuccessful response. Expected are rejections by a layer of the server.
fn classify_response(status: StatusCode, body: &[u8]) -> Ended {
    let said: Value = serde_json::from_slice(body).unwrap_or_default();
    match (status.as_u16(), said["kind"].as_str()) {
        (409, Some("in_flight")) => Ended::Failed("response: in flight"),
        (503, Some("bulkhead_full")) => Ended::Failed("response: bulkhead full"),
        (503, Some("queue_timeout")) => Ended::Failed("response: queue timeout"),
        (504, Some("timeout")) => Ended::Failed("response: timeout"),
        (504, Some("deadline_exceeded")) => Ended::Failed("response: deadline exceeded"),
        (_, kind) => Ended::Wrong(
            "an unexpected response",
            format!("{status} {kind:?}, {} bytes", body.len()),
        ),
    }
}
