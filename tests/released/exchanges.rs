//! Requests with idempotency keys, their responses, and a store that records the layer's claims.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use mainstay::http::{KeyHeader, ReadBody};
use mainstay::idempotency::{
    ByMessageId, Claim, Claimed, DoneOnly, Fenced, Fingerprint, IdempotencyConfig,
    IdempotencyLayer, Store, StoreKey, Stored,
};
use tower::util::BoxCloneService;
use tower::{BoxError, Layer, Service, ServiceExt as _, service_fn};

pub(crate) type Body = UnsyncBoxBody<Bytes, Infallible>;
pub(crate) type Reply = Response<ReadBody<Body>>;

/// The requests. Each gets its key, its fingerprint or its record in a different way.
pub(crate) const NAMES: [&str; 5] = ["charge", "tenant", "route", "form", "grpc"];

/// One claim and its result.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: StoreKey,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) result: Option<Stored>,
}

/// A store that lists every claim. It returns the result of a key if the claim has the same
/// fingerprint.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordingStore {
    pub(crate) results: Arc<Mutex<HashMap<StoreKey, (Fingerprint, Stored)>>>,
    pub(crate) claims: Arc<Mutex<Vec<Entry>>>,
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Store for RecordingStore {
    type Error = Infallible;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, Infallible> {
        let result = self.results.lock().unwrap().get(&claim.key).cloned();
        let (matches, result) = match result {
            Some((fingerprint, result)) => (fingerprint == claim.fingerprint, Some(result)),
            None => (true, None),
        };
        self.claims.lock().unwrap().push(Entry {
            key: claim.key,
            fingerprint: claim.fingerprint,
            result: result.clone(),
        });
        Ok(match result {
            _ if !matches => Claimed::Mismatch,
            Some(result) => Claimed::Done(result),
            None => Claimed::Acquired { attempt: 1 },
        })
    }

    async fn renew(&self, _claim: &Claim) -> Result<Fenced, Infallible> {
        Ok(Fenced::Applied)
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, Infallible> {
        for entry in self.claims.lock().unwrap().iter_mut() {
            if entry.key == claim.key {
                entry.result = Some(result.clone());
            }
        }
        Ok(Fenced::Applied)
    }

    async fn release(&self, _claim: &Claim) -> Result<Fenced, Infallible> {
        Ok(Fenced::Applied)
    }

    async fn purge(&self, _key: &StoreKey) -> Result<bool, Infallible> {
        Ok(false)
    }
}

/// Converts bytes to the form of the samples.
pub(crate) fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        write!(text, "{byte:02x}").unwrap();
    }
    text
}

/// A response with repeated, binary, sensitive and empty headers. A record must preserve each.
pub(crate) fn response() -> Response<Body> {
    let mut response = Response::new(full(br#"{"charge":"ch_7","paid":true}"#));
    *response.status_mut() = http::StatusCode::CREATED;
    let headers = response.headers_mut();
    headers.append("content-type", HeaderValue::from_static("application/json"));
    headers.append("location", HeaderValue::from_static("/charges/ch_7"));
    headers.append("link", HeaderValue::from_static("</a>; rel=self"));
    headers.append("link", HeaderValue::from_static("</b>; rel=next"));
    headers.append("x-raw", HeaderValue::from_bytes(b"\xfe\xff").unwrap());
    headers.append("x-empty", HeaderValue::from_static(""));
    let mut secret = HeaderValue::from_static("s3cret");
    secret.set_sensitive(true);
    headers.append("x-secret", secret);
    response
}

/// A response with one message and trailers.
pub(crate) fn grpc_response() -> Response<Body> {
    let mut trailers = HeaderMap::new();
    trailers.append("grpc-status", HeaderValue::from_static("0"));
    trailers.append("charge-bin", HeaderValue::from_static("Y2hfNw"));
    let message = Full::new(Bytes::from_static(b"\0\0\0\0\x02\x08\x07"));
    let body = message.with_trailers(std::future::ready(Some(Ok(trailers))));
    let mut response = Response::new(body.boxed_unsync());
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().append("content-type", kind);
    response
}

fn full(bytes: &'static [u8]) -> Body {
    Full::new(Bytes::from_static(bytes)).boxed_unsync()
}

type Handler = BoxCloneService<Request<ReadBody<Body>>, Response<Body>, BoxError>;

async fn call<L>(layer: L, request: Request<Body>, response: fn() -> Response<Body>) -> Reply
where
    L: Layer<Handler>,
    L::Service: Service<Request<Body>, Response = Reply, Error = BoxError>,
{
    let handler = service_fn(move |_| std::future::ready(Ok(response())));
    let service = layer.layer(Handler::new(handler));
    service.oneshot(request).await.unwrap()
}

/// Sends the request `name` through a layer with this store.
pub(crate) async fn send(name: &str, store: RecordingStore) -> Reply {
    let config = IdempotencyConfig::default();
    let layer = IdempotencyLayer::http("payments", config, store.clone()).unwrap();
    let request = |path, kind, key, body| {
        let request = Request::post(path).header("content-type", kind);
        let request = request.header("idempotency-key", key);
        request.body(full(body)).unwrap()
    };
    let json = |path, key| request(path, "application/json", key, br#"{"amount":12}"#);
    match name {
        "charge" => {
            let request = json("/charges?currency=eur", "order-7");
            call(layer.single_tenant(), request, response).await
        }
        "tenant" => {
            let layer = layer.scope(|_: &Request<Body>| Some("acme"));
            call(layer, json("/charges", "\"order-7\""), response).await
        }
        "route" => {
            let layer = layer.prepare(KeyHeader::new().per_route());
            let request = json("/charges", "order-7");
            call(layer.single_tenant(), request, response).await
        }
        "form" => {
            let kind = "multipart/form-data; boundary=x";
            let form = b"--x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n12\r\n--x--\r\n";
            let request = request("/charges", kind, "order-7", form);
            call(layer.single_tenant(), request, response).await
        }
        "grpc" => {
            let layer = IdempotencyLayer::grpc("payments", config, store).unwrap();
            let (path, kind) = ("/payments.Payments/Charge", "application/grpc");
            let request = request(path, kind, "order-7", b"\0\0\0\0\x02\x08\x0c");
            call(layer.single_tenant(), request, grpc_response).await
        }
        _ => panic!("there is no request {name}"),
    }
}

/// Consumes the message `order-7` through a layer with this store.
pub(crate) async fn consume(store: RecordingStore) {
    let (id, config) = (
        ByMessageId::new(|id: &&'static str| Some(*id)),
        IdempotencyConfig::default(),
    );
    let layer = IdempotencyLayer::new("mail", config, id, DoneOnly::new(), store).unwrap();
    let consumer = service_fn(async |_: &'static str| Ok::<(), BoxError>(()));
    let service = layer.single_tenant().layer(consumer);
    service.oneshot("order-7").await.unwrap();
}
