//! Tools for testing tower layers: those of this crate, and your own.
//!
//! [`Probe`] is a mock service that fails, hangs or panics on request, and checks that layers call
//! it correctly:
//!
//! ```
//! use mainstay::test_util::{Act, Probe};
//! # use tower::ServiceExt;
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() {
//! let probe = Probe::new();
//! let watch = probe.watch();
//! watch.play([Act::fail(), Act::answer()]); // the first call fails, the second one succeeds
//! assert!(probe.clone().oneshot(watch.request()).await.is_err());
//! assert!(probe.clone().oneshot(watch.request()).await.is_ok());
//! # }
//! ```
//!
//! | Tool | Purpose |
//! |---|---|
//! | [`Probe`] | the service below the layer under test; panics if it is called before it is ready |
//! | [`Watch`] | controls the probe, records its calls, and counts its live requests, responses and futures |
//! | [`Stepper`] | polls a call step by step; finds calls that lose their waker, or wake themselves in a loop |
//! | [`drop_at_every_poll`] | cancels a call at every possible point |
//! | [`Report`] | lists the cases that a store failed, from the `conformance` suites |
//! | [`CountingWaker`] | counts its wake-ups, and shows whether a clone of it exists |
//!
//! Tests in which time passes need tokio's paused clock (`#[tokio::test(start_paused = true)]`). No
//! tool sleeps in real time.
//!
//! # Example
//! The most common mistake in a layer is to call a clone that was never made ready. The probe
//! panics and records a violation:
//!
//! ```
//! use mainstay::test_util::Probe;
//! use tower::{Service, ServiceExt, service_fn};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() {
//! let probe = Probe::new();
//! let watch = probe.watch();
//!
//! let mut faulty = service_fn(move |request| {
//!     let mut clone = probe.clone(); // `poll_ready` was never called on this clone
//!     async move { clone.call(request).await }
//! });
//! let call = faulty.ready().await.expect("always ready").call(watch.request());
//!
//! assert!(tokio::spawn(call).await.is_err_and(|error| error.is_panic()));
//! assert_eq!(watch.violations().len(), 1);
//! # }
//! ```
//!
//! # A contract for layers
//! `tests/contract/main.rs` of this crate checks these rules for each of its layers. Check them for
//! yours too:
//!
//! 1. Each call of the inner service follows a `Ready` of the same instance.
//! 2. A pending poll has stored its waker. The inner service wakes it when it becomes ready.
//! 3. Responses and errors of the inner service pass through unchanged.
//! 4. A ready but idle service does not prevent calls of other services.
//! 5. A call that is dropped, before its first poll or after any other, releases everything it
//!    held.
//! 6. A panic of the inner service propagates, and releases everything that the call held.
//! 7. A call that completes at its first poll does not allocate.
//! 8. Each call is counted once, by its result, and gauges return to their earlier values.

mod act;
mod drops;
mod probe;
mod report;
// It is public only for the tests of this project.
#[doc(hidden)]
pub mod simulator;
mod stepper;
mod token;
mod wakers;
mod watch;

pub use act::{Act, Readiness};
pub use drops::{Cut, drop_at_every_poll};
pub use probe::{Probe, ProbeFuture};
pub(crate) use report::Step;
pub use report::{Failure, Report};
pub use stepper::Stepper;
pub use token::{Failed, Token};
pub use wakers::CountingWaker;
pub use watch::{Alive, Watch};

/// Returns the number of iterations for a test: `all` if `MAINSTAY_THOROUGH` is set, and otherwise
/// a tenth of it.
#[cfg(test)]
pub(crate) fn rounds(all: u64) -> u64 {
    if std::env::var_os("MAINSTAY_THOROUGH").is_some() {
        all
    } else {
        all / 10
    }
}

/// Returns `long` if `MAINSTAY_THOROUGH` is set, and otherwise `short`.
#[cfg(test)]
pub(crate) fn short_or<T>(short: T, long: T) -> T {
    if std::env::var_os("MAINSTAY_THOROUGH").is_some() {
        long
    } else {
        short
    }
}
