//! A client that calls an app without a network.

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::HeaderMap;
use tokio::time::sleep;
use tower::ServiceExt;

use crate::app::WORK;

/// Sends a POST with a key. Each further request of the same client is a duplicate.
#[derive(Clone)]
pub struct Client {
    app: Router,
    path: &'static str,
    headers: HeaderMap,
    body: Bytes,
}

impl Client {
    pub fn new(app: Router) -> Self {
        Self::without_key(app).key("order-7")
    }

    pub fn without_key(app: Router) -> Self {
        Self {
            app,
            path: "/orders",
            headers: HeaderMap::new(),
            body: Bytes::new(),
        }
    }

    pub fn key(self, key: &str) -> Self {
        self.header("idempotency-key", key)
    }

    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.insert(name, value.parse().unwrap());
        self
    }

    pub fn path(mut self, path: &'static str) -> Self {
        self.path = path;
        self
    }

    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    pub async fn send(&self) -> Reply {
        let body = Body::from(self.body.clone());
        let mut request = Request::post(self.path).body(body).unwrap();
        *request.headers_mut() = self.headers.clone();

        let response = self.app.clone().oneshot(request).await.unwrap();
        let (parts, body) = response.into_parts();
        let status = if parts.headers.contains_key("idempotency-replayed") {
            Status::Replay(parts.status.as_u16())
        } else {
            Status::Fresh(parts.status.as_u16())
        };
        Reply {
            status,
            headers: parts.headers,
            body: to_bytes(body, usize::MAX).await.unwrap(),
        }
    }

    /// Sends the request, and drops the call at `event`, as hyper does if a client disconnects.
    pub async fn leave_at(&self, event: impl Future<Output = ()>) {
        tokio::select! {
            reply = self.send() => panic!("the client got {:?} before it left", reply.status),
            () = event => {}
        }
    }

    /// Leaves while a handler that takes [`WORK`] is running. Needs a paused clock.
    pub async fn leave_halfway(&self) {
        self.leave_at(sleep(WORK / 2)).await;
    }
}

pub struct Reply {
    pub status: Status,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    /// Returns the name and value in `Set-Cookie`, for a request's `Cookie`.
    pub fn cookie(&self) -> Option<&str> {
        let header = self.headers.get("set-cookie")?;
        header.to_str().unwrap().split(';').next()
    }
}

/// A status code, and whether the response is a replay.
#[derive(Debug, PartialEq)]
pub enum Status {
    Fresh(u16),
    Replay(u16),
}
