//! Health checks and a status page, as a router for axum.
//!
//! **Use it** in a server behind a load balancer, and to see at a glance which dependency fails.
//! **Do not use it** instead of metrics: the page shows five minutes of one instance.
//!
//! ```
//! use axum::Router;
//! use mainstay::stack::{Registry, Stack};
//! use mainstay::status::{Check, Health};
//! # use axum::{body::Body, http::Request};
//! # use tower::ServiceExt;
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), tower::BoxError> {
//! let registry = Registry::new();
//! let payments = Stack::client("payments").registry(&registry).build()?;
//!
//! let health = Health::new(&registry)
//!     .check("disk", Check::essential(async || tokio::fs::metadata(".").await))
//!     .check("mail", Check::informative(async || tokio::net::lookup_host("localhost:25").await));
//! let app: Router = Router::new()
//!     .merge(health.probes())
//!     .nest("/status", health.router()); // with authentication, see docs/status.md
//!
//! health.drain(); // the first step of a `Shutdown`
//! # let request = Request::get("/health/ready").body(Body::empty())?;
//! # assert_eq!(app.oneshot(request).await?.status(), 503);
//! # drop(payments);
//! # Ok(())
//! # }
//! ```
//!
//! | Route | Response |
//! |---|---|
//! | `/health/live` | 200 if the runtime has polled a task in the last 5 s, otherwise 503 |
//! | `/health/ready` | 200 if the process has started, does not shut down and passes all essential checks, otherwise 503 |
//! | `/` | the status page, which updates itself |
//! | `/state.json` | the same for programs |
//!
//! The page shows which stack fails, since when and why. A degraded stack does not affect
//! readiness, unless you name it in [`Health::essential_circuit`]. `docs/status.md` gives the
//! reason, and shows how to keep the page private.
//!
//! **Place in a stack**: none. Add the router outside of all layers that may reject a request.

mod board;
mod card;
mod chart;
mod check;
mod counts;
mod events;
#[cfg(feature = "tonic-health")]
mod grpc;
mod health;
mod history;
mod identity;
mod overview;
mod page;
mod part;
mod places;
mod problems;
mod results;
mod routes;
mod survey;
mod text;
mod traffic;
mod units;

pub use check::Check;
pub use health::Health;
