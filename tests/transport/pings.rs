//! The advice of `docs/clients.md` on HTTP/2 pings works with hyper-util's client.

use std::time::Duration;

use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::{pause, timeout};

use crate::fixtures::get;
use crate::server::{Action, serve_http2};

#[tokio::test]
async fn ping_closes_a_silent_connection() {
    // This server never acknowledges a ping.
    let url = serve_http2([Action::Respond, Action::Ignore]);
    let transport = Client::builder(TokioExecutor::new())
        .timer(TokioTimer::new()) // pings panic without a timer
        .http2_keep_alive_interval(Duration::from_secs(30))
        .http2_only(true)
        .build(HttpConnector::new());
    transport.request(get(&url)).await.unwrap();

    pause();
    let silent = timeout(Duration::from_secs(600), transport.request(get(&url)));
    let error = silent
        .await
        .expect("the connection stays open")
        .unwrap_err();
    assert!(
        format!("{error:?}").contains("KeepAliveTimedOut"),
        "{error:?}"
    );
}
