//! The endpoint that a result came from.

use std::cell::RefCell;
use std::fmt;
use std::mem::DropGuard;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use pin_project::pin_project;

thread_local! {
    /// `Some` while a tracked future is polled.
    static LATEST_ENDPOINT: RefCell<Option<LatestEndpoint>> = const { RefCell::new(None) };
}

#[derive(Debug, Default)]
struct LatestEndpoint(Option<EndpointName>);

/// The name of the endpoint that a result came from. It is an extension of each HTTP or gRPC
/// response. Errors pass through unchanged, so use [`track`](Self::track) to get the endpoint of an
/// error.
///
/// ```
/// use mainstay::balance::{Balance, BalanceConfig, Endpoint, EndpointName};
/// use tower::{ServiceExt, service_fn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), mainstay::ConfigError> {
/// let broken = Endpoint::new("eu-1", service_fn(async |()| Err::<(), _>("down")));
/// let pool = Balance::new("stock", [broken], BalanceConfig::default())?;
///
/// let (result, endpoint) = EndpointName::track(pool.oneshot(())).await;
/// assert_eq!((result, endpoint.unwrap().as_str()), (Err("down"), "eu-1"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EndpointName(pub(super) Arc<str>);

impl EndpointName {
    /// Returns the name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Runs a call, and also returns the endpoint of its last attempt. That is `None` if no attempt
    /// has reached a balancer in this task, as after a rejection by an open circuit.
    pub fn track<F: Future>(call: F) -> impl Future<Output = (F::Output, Option<Self>)> {
        let latest = LatestEndpoint::default();
        Tracked { call, latest }
    }

    /// Makes this the endpoint of the tracked call, if there is one.
    pub(super) fn record(&self) {
        // `try_with` fails while the thread is shutting down.
        let _ = LATEST_ENDPOINT.try_with(|tracked| {
            if let Some(latest) = &mut *tracked.borrow_mut() {
                latest.0 = Some(self.clone());
            }
        });
    }
}

impl fmt::Display for EndpointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[pin_project]
struct Tracked<F> {
    #[pin]
    call: F,
    latest: LatestEndpoint,
}

impl<F: Future> Future for Tracked<F> {
    type Output = (F::Output, Option<EndpointName>);

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let outer = LATEST_ENDPOINT.replace(Some(LatestEndpoint::default()));
        // Saves the endpoint of this poll, and restores the outer call, also after a panic.
        let guard = DropGuard::new(outer, |outer| {
            if let Some(LatestEndpoint(Some(name))) = LATEST_ENDPOINT.replace(outer) {
                name.record();
                this.latest.0 = Some(name);
            }
        });
        let polled = this.call.poll(cx);
        drop(guard);
        polled.map(|output| (output, this.latest.0.take()))
    }
}
