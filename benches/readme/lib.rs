//! The programs of the README, which `build.rs` copies, and their baselines without layers.
//!
//! `benches/server` times them, and `benches/instructions` counts their cost. The leader lock is
//! left out, because it wraps no call.

#![expect(unused_imports, reason = "the benchmarks make the programs' calls")]

use std::future::poll_fn;
use std::task::Poll;

macro_rules! program {
    ($heading:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $heading, ".rs"));
    };
}

/// Returns `Pending` once, as a call to another service does. So the timers start.
async fn wait() {
    let mut has_waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub mod reqwest_client {
    use axum::http::{HeaderValue, Request};
    use tower::util::MapRequestLayer;

    program!("a-reqwest-client");

    /// Returns a default stack with one layer of the user, which sets a header. The README has no
    /// such program.
    pub fn with_custom_layer() -> Result<ClientStack, mainstay::ConfigError> {
        fn sign<B>(mut request: Request<B>) -> Request<B> {
            let signature = HeaderValue::from_static("signed");
            request.headers_mut().insert("x-signature", signature);
            request
        }
        let stack = Stack::client("signed").around_attempt(MapRequestLayer::new(sign));
        Ok(stack.build()?.into())
    }
}

pub mod function {
    program!("an-async-function");
}

pub mod keyed_server {
    use axum::Extension;
    use axum::body::Bytes;

    program!("an-axum-server-with-idempotency-keys");

    pub fn bare() -> Router {
        Router::new().route("/orders", post(order)).layer(user())
    }

    fn small_store() -> Result<MemoryStore, mainstay::ConfigError> {
        let config = mainstay::idempotency::MemoryStoreConfig::default();
        MemoryStore::new(config.records(1024).evict_oldest(true))
    }

    /// Reads the body. Otherwise hyper may close the connection after a large request.
    async fn order(_: Bytes) -> &'static str {
        "ordered"
    }

    /// Stands in for the authentication.
    fn user() -> Extension<User> {
        Extension(User("ada".to_owned()))
    }
}

pub mod route {
    program!("single-layers");

    pub fn bare() -> Router {
        Router::new().route("/stock", get(async || "in stock"))
    }
}

pub mod grpc {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use axum::http::{Request, Response};
    use tonic::body::Body;
    use tonic_health::ServingStatus;
    use tonic_health::pb::health_server::{Health, HealthServer};
    use tower::Service;
    use tower::util::BoxCloneSyncService;

    program!("a-tonic-server-and-client");

    /// The message of a large request. The server has a status for this name.
    pub const LONG_NAME: &[u8] = &[b'x'; 16 * 1024];

    /// tonic's channel, or a server in this process.
    pub trait Channel:
        Service<
            Request<Body>,
            Response = Response<Body>,
            Error = tonic::transport::Error,
            Future: Send + 'static,
        > + Clone
        + Send
        + Sync
        + 'static
    {
    }

    impl Channel for tonic::transport::Channel {}
    impl Channel for BoxCloneSyncService<Request<Body>, Response<Body>, tonic::transport::Error> {}

    pub fn bare() -> Router {
        Router::new(health().1)
    }

    fn health() -> ((), HealthServer<impl Health>) {
        let (reporter, service) = tonic_health::server::health_reporter();
        let name = String::from_utf8_lossy(LONG_NAME);
        let set = pin!(reporter.set_service_status(name, ServingStatus::Serving));
        let set = set.poll(&mut Context::from_waker(Waker::noop()));
        assert!(set.is_ready(), "the lock is free");
        ((), service)
    }
}

pub mod composed {
    use tower::Service;

    program!("compose-the-layers");

    /// The four layers around their function.
    pub trait Stock:
        Service<u32, Response = u32, Error = Error<StockError>, Future: Send> + Clone + Send + Sync
    {
    }

    impl<S> Stock for S where
        S: Service<u32, Response = u32, Error = Error<StockError>, Future: Send>
            + Clone
            + Send
            + Sync
    {
    }
}
