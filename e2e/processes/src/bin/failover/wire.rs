//! The communication between the processes: JSON over HTTP.

use std::time::Duration;

use axum::body::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use mainstay::coordination::{FencingToken, Stale, TimingConfig, Unsealed};
use tower::BoxError;

pub(crate) const RESOURCE: &str = "ledger";
pub(crate) const TTL: Duration = Duration::from_secs(1);

/// Returns the lease timing, which must be the same for all workers.
pub(crate) fn timing() -> TimingConfig {
    TimingConfig::default().ttl(TTL).margin(TTL / 10)
}

pub(crate) type Http = Client<HttpConnector, Full<Bytes>>;

pub(crate) fn http() -> Http {
    Client::builder(TokioExecutor::new()).build_http()
}

/// Sends a request to the resource at `port`, with the token of a term.
pub(crate) async fn send(
    http: &Http,
    port: u16,
    path: &str,
    token: FencingToken,
    body: Vec<u8>,
) -> Result<(), Unsealed> {
    let failed = |error: BoxError| Unsealed::Failed(error);
    let response = post(http, port, path, Some(token), body).await;
    let (head, _) = response.map_err(failed)?;
    if head.status == StatusCode::OK {
        return Ok(());
    }
    match Stale::read_high(&head.headers) {
        Ok(Some(high)) => Err(Unsealed::Stale { high }),
        Ok(None) | Err(_) => Err(failed(
            format!("the resource responded with {}", head.status).into(),
        )),
    }
}

pub(crate) async fn post(
    http: &Http,
    port: u16,
    path: &str,
    token: Option<FencingToken>,
    body: Vec<u8>,
) -> Result<(http::response::Parts, Bytes), BoxError> {
    let mut request = Request::post(format!("http://127.0.0.1:{port}{path}"));
    request = request.header("content-type", "application/json");
    if let Some(token) = token {
        request = request.header("fencing-token", token.to_string());
    }
    let response = http.request(request.body(Full::from(body))?).await?;
    let (head, body) = response.into_parts();
    Ok((head, body.collect().await?.to_bytes()))
}
