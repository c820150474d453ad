//! Tests hedge, throttle and quota through their public API.

#[path = "../../examples/quota/account.rs"]
mod account;
mod advice;
mod hedge;
mod hedge_stack;
mod quota;
mod quota_fields;
mod quota_names;
mod quota_reports;
mod quota_services;
mod throttle;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use test_support::MS;
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt, service_fn};

type Request = http::Request<()>;
type Response = http::Response<()>;
type Client = BoxCloneSyncService<Request, Response, BoxError>;

/// A service that follows a script, and then responds with 200 after 10 ms.
#[derive(Clone, Default)]
struct Peer(Arc<Mutex<Script>>);

#[derive(Default)]
struct Script {
    replies: VecDeque<(Duration, Response)>,
    requests: u32,
}

impl Peer {
    /// Adds a response to the script. `headers` has one header in each line.
    fn then(&self, millis: u32, status: u16, headers: &str) -> &Self {
        let reply = (millis * MS, response(status, headers));
        self.0.lock().unwrap().replies.push_back(reply);
        self
    }

    /// Returns the number of requests since the last call of this function.
    fn requests(&self) -> u32 {
        std::mem::take(&mut self.0.lock().unwrap().requests)
    }

    fn service(&self) -> Client {
        let peer = self.clone();
        Client::new(service_fn(move |_| {
            let mut script = peer.0.lock().unwrap();
            script.requests += 1;
            let reply = script.replies.pop_front();
            let (takes, response) = reply.unwrap_or((10 * MS, Response::default()));
            async move {
                sleep(takes).await;
                Ok(response)
            }
        }))
    }
}

fn response(status: u16, headers: &str) -> Response {
    let mut response = http::Response::builder().status(status);
    for line in headers.lines() {
        let (name, value) = line.trim_start().split_once(": ").unwrap();
        response = response.header(name, value.as_bytes());
    }
    response.body(()).unwrap()
}

/// Sends a GET, and returns its status.
async fn get<S: Service<Request, Response = Response> + Clone>(
    client: &S,
) -> Result<u16, S::Error> {
    let response = client.clone().oneshot(Request::default()).await?;
    Ok(response.status().as_u16())
}

/// Returns the value of a call that succeeds, and its duration in milliseconds.
async fn timed<T, E: std::fmt::Debug>(call: impl Future<Output = Result<T, E>>) -> (T, u128) {
    let start = Instant::now();
    (call.await.unwrap(), start.elapsed().as_millis())
}

/// Sends calls one after the other.
async fn repeat(client: &Client, calls: u32) {
    for _ in 0..calls {
        get(client).await.unwrap();
    }
}
