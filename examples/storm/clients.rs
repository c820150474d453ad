//! The two clients: a common one, and a stack of layers.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, Window};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::retry::{RetryConfig, RetryLayer, WindowedBudget, WindowedConfig};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{ConfigError, Deadline, error};
use tokio::time::timeout;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service as _, ServiceBuilder, ServiceExt as _};

/// The timeout of one attempt, for both clients.
const ATTEMPT: Duration = Duration::from_millis(500);
/// The highest number of attempts, for both clients.
const ATTEMPTS: u32 = 4;

type Transport = Client<HttpConnector, Empty<Bytes>>;
type Stack =
    BoxCloneSyncService<Request<Empty<Bytes>>, http::Response<hyper::body::Incoming>, BoxError>;

/// Makes calls, and returns whether each succeeded.
#[derive(Clone)]
pub(crate) enum Caller {
    /// A timeout and three immediate retries.
    Naive {
        transport: Box<Transport>,
        uri: String,
    },
    Mainstay {
        stack: Stack,
        uri: String,
    },
}

fn transport() -> Transport {
    Client::builder(TokioExecutor::new()).build_http()
}

impl Caller {
    pub(crate) fn naive(uri: String) -> Self {
        Self::Naive {
            transport: Box::new(transport()),
            uri,
        }
    }

    /// Creates a stack of bulkhead, retry with a budget, breaker and timeout, in this order.
    pub(crate) fn mainstay(uri: String) -> Result<(Self, BreakerHandle), ConfigError> {
        let bulkhead = BulkheadConfig::default().concurrency(64);
        let retry = RetryConfig::default().attempts(ATTEMPTS);
        // A window of one second limits the retries of an outage to 20 % in each second.
        let budget = WindowedConfig::default()
            .ratio(0.2)
            .floor(1)
            .window(Duration::from_secs(1));
        let budget = WindowedBudget::new(budget)?;
        // The phases last only seconds, so the breaker must forget and probe as quickly.
        let breaker = BreakerConfig::default()
            .window(Window::Time {
                length: Duration::from_secs(2),
                buckets: 10,
            })
            .open_base(Duration::from_secs(1))
            .open_max(Duration::from_secs(2));
        let breaker = BreakerLayer::http("orders", breaker)?;
        let handle = breaker.handle();
        let stack = ServiceBuilder::new()
            .layer(BulkheadLayer::http("orders", bulkhead)?)
            .layer(RetryLayer::http("orders", retry)?.budget(budget))
            .layer(breaker)
            .layer(TimeoutLayer::http(
                "orders",
                TimeoutConfig::default().limit(ATTEMPT),
            )?)
            .layer(error::layer())
            .service(transport());
        let stack = BoxCloneSyncService::new(stack.map_err(BoxError::from));
        Ok((Self::Mainstay { stack, uri }, handle))
    }

    pub(crate) async fn call(&mut self) -> bool {
        match self {
            Self::Naive { transport, uri } => naive(transport, uri).await,
            Self::Mainstay { stack, uri } => {
                let mut request = get(uri);
                Deadline::within(ATTEMPT * ATTEMPTS).attach(request.extensions_mut());
                let Ok(stack) = stack.ready().await else {
                    return false;
                };
                match stack.call(request).await {
                    Ok(response) => has_succeeded(response).await,
                    Err(_rejected) => false,
                }
            }
        }
    }
}

async fn naive(transport: &Transport, uri: &str) -> bool {
    for _ in 0..ATTEMPTS {
        if let Ok(Ok(response)) = timeout(ATTEMPT, transport.request(get(uri))).await
            && has_succeeded(response).await
        {
            return true;
        }
    }
    false
}

fn get(uri: &str) -> Request<Empty<Bytes>> {
    let mut request = Request::new(Empty::new());
    *request.uri_mut() = uri.parse().unwrap_or_default();
    request
}

/// Reads the body, so that the connection can be reused.
async fn has_succeeded(response: http::Response<hyper::body::Incoming>) -> bool {
    response.status() == StatusCode::OK && response.into_body().collect().await.is_ok()
}
