//! Carries W3C Trace Context from service to service.
//!
#![cfg_attr(all(doc, not(doctest)), doc = include!("../guide/links/docs-tracing.in"))]
#![cfg_attr(all(doc, not(doctest)), doc = include_str!("../../docs/tracing.md"))]
//!
//! # Single layers
//! - [`TraceServerLayer`] reads the trace of an incoming request, or starts one. Use it around
//!   every server.
//! - [`TraceClientLayer`] sends the trace with each outgoing call. Use it around every call that
//!   leaves the process, over HTTP, gRPC or any other [`Carrier`](crate::context::Carrier).
//!
//! The layers read and write W3C Trace Context level 2 strictly. They record no spans, but carry
//! the ids by which you find the logs and spans of several services together.
//!
//! ```
//! use mainstay::trace::{TraceClientLayer, TraceServerLayer};
//!
//! let server = TraceServerLayer::new("api"); // around the handler
//! let client = TraceClientLayer::new("stock"); // around the HTTP client
//! # let _ = (server, client);
//! ```
//!
//! A handler that calls another service:
//!
//! ```
//! use http::Request;
//! use mainstay::trace::{TraceClientLayer, TraceContext, TraceServerLayer};
//! use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! // Instead of a transport: returns the context that it would have sent.
//! let peer = ServiceBuilder::new()
//!     .layer(TraceClientLayer::new("stock"))
//!     .service_fn(|call: Request<()>| async move {
//!         Ok::<_, BoxError>(TraceContext::extract(&call))
//!     });
//!
//! // The handler calls the peer. It needs no code for traces.
//! let mut api = ServiceBuilder::new()
//!     .layer(TraceServerLayer::new("api"))
//!     .service_fn(move |_: Request<()>| peer.clone().oneshot(Request::new(())));
//!
//! let caller = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
//! let request = Request::get("/").header("traceparent", caller).body(())?;
//! let sent = api.ready().await?.call(request).await?.expect("a context is sent");
//!
//! let caller: TraceContext = caller.parse()?;
//! assert_eq!(sent.trace_id(), caller.trace_id());
//! assert_ne!(sent.span_id(), caller.span_id());
//! # Ok(())
//! # }
//! ```
//!
//! # Incoming requests
//! [`TraceServerLayer`] reads the `traceparent` and all `tracestate` fields of a request. A valid
//! context is continued. If it is missing or invalid, the layer starts one new trace for the
//! request.
//!
//! The layer makes the context available in three places:
//!
//! - It is attached to the request ([`Carrier::attach`](crate::context::Carrier::attach)). With
//!   HTTP, it is in the extensions. [`attach(false)`](TraceServerLayer::attach) turns this off.
//! - It is [current](TraceContext::current) while the inner service is called and its future is
//!   polled.
//! - It replaces the headers of the request, in canonical form. A service that forwards the request
//!   unchanged therefore sends nothing outdated or invalid.
//!
//! A [`Boundary`] decides whether to continue a peer's context. A closure can decide for each
//! request.
//!
//! | [`Boundary`] | The peer's context | Baggage |
//! |---|---|---|
//! | [`Continue`](Boundary::Continue) | is continued | is left unchanged, or carried if enabled |
//! | [`Restart`](Boundary::Restart) | is discarded: ids, flags and state | is removed |
//! | [`RestartKeepState`](Boundary::RestartKeepState) | is discarded except for the `tracestate` | is removed |
//!
//! # Outgoing calls
//! [`TraceClientLayer`] takes the first context that exists:
//!
//! 1. the context that is attached to the request
//! 2. the task's current context
//! 3. a new trace
//!
//! It writes a child of that context, which has the same trace id and a new span id, and replaces
//! all existing `traceparent` and `tracestate` fields. Inside a retry layer, each attempt therefore
//! has its own span id. [`Writer`] has other modes.
//!
//! If this layer starts the trace, it attaches the new context to the request, and sends that
//! context itself instead of a child. Each attempt of an outer retry layer would then start its own
//! trace. So if there is no server layer, start the trace around the whole operation. With
//! OpenTelemetry, [use a span instead](#background-tasks).
//!
//! ```
//! use mainstay::Rng;
//! use mainstay::trace::TraceContext;
//!
//! # async fn nightly_export() {}
//! # futures::executor::block_on(async {
//! TraceContext::root(&Rng::thread()).in_scope(nightly_export()).await;
//! # });
//! ```
//!
//! The current context does not reach code that runs in another task or after the handler:
//!
//! | Code | To keep the trace |
//! |---|---|
//! | a spawned task | get [`TraceContext::current`] before, then `tokio::spawn(context.in_scope(task))` |
//! | the stream of a response's body, which is polled after the handler has returned | make its calls `in_scope` |
//! | a client layer inside a `Buffer`: the worker is a separate task | attach the context to the request; attached values pass through `Buffer` |
//!
//! The tasks of a [nested `block_on`](crate::context#inside-a-process) are an exception: they
//! inherit the caller's context.
//!
//! # Sampling
//! The service in which a trace starts decides whether the trace is recorded. All further services
//! receive that decision. Services with OpenTelemetry's defaults follow it: they record only
//! sampled traces.
//!
//! A trace that starts in one of these layers is marked as sampled, unless a [`Sampler`] decides
//! otherwise. These layers record no spans, but an unsampled trace would keep all downstream
//! services from recording theirs. OpenTelemetry's default sampler sets the same flag. The flag
//! only means that the caller *may* have recorded the trace.
//!
//! This can increase your tracing volume. A downstream service that samples only a share of its own
//! traces follows the flag, and records every trace. So set the share at the *edge*, the service in
//! which traces start. Each trace is then recorded by all services or by none:
//!
//! ```
//! use mainstay::Ratio;
//! use mainstay::trace::{ByRatio, TraceServerLayer};
//!
//! let edge = TraceServerLayer::new("edge").sampler(ByRatio::new(Ratio::percent(1)?));
//! # let _ = edge;
//! # Ok::<(), mainstay::ConfigError>(())
//! ```
//!
//! | [`Sampler`] | Samples |
//! |---|---|
//! | [`Always`] | every trace, as without a sampler |
//! | [`Never`] | no trace. At an edge, that turns off recording in all services behind it |
//! | [`ByRatio`] | the traces that OpenTelemetry's `TraceIdRatioBased` samples |
//! | [`ByThreshold`] | the traces that OpenTelemetry's consistent probability sampling samples |
//! | [`ParentBased`] | the traces that the peer sampled, if a boundary discarded the peer's context |
//! | a closure | as it decides |
//!
//! # With another tracing library
//! If another library writes the headers, such as `tower-otel`, use these layers to correct the
//! headers that it reads and writes. OpenTelemetry's propagator for Rust (0.33) takes the first of
//! several `traceparent` fields, reads only one `tracestate` field, and accepts ids of the wrong
//! length.
//!
//! - Put [`NormalizeTraceLayer`] outside that library's server layer.
//! - Put [`TraceClientLayer`] with [`Writer::Other`] inside its client layer.
//!
//! Neither layer then starts a trace or changes the parent span id.
//!
//! # B3
//! Zipkin and older service meshes send B3 headers instead of `traceparent`. With
//! [`TraceServerLayer::b3`], the layer reads the single and the multiple B3 headers if there is no
//! valid `traceparent`. Outgoing calls always use `traceparent`. A mesh that reads only B3 needs
//! its own headers on each call: copy them from the incoming request, on which they stay unchanged.
//!
//! # Forks and snapshots
//! Trace ids and span ids come from the thread's generator of the crate `rand`. A fork or a
//! restored snapshot copies that generator, so the copies repeat each other's ids. To prevent that,
//! call `rand::rng().reseed()` of `rand` 0.10 on each thread that was copied.
//!
//! # Rejections
//! None. Responses, errors and readiness pass through unchanged. The error type does not have to
//! implement `StackError`. A layer that its [`TraceHandle`] has turned off also leaves requests
//! unchanged.
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_trace_contexts_total` | calls, by the `origin` of their context |
//! | `mainstay_trace_states_dropped_total` | `tracestate` lists dropped from valid contexts: malformed, more than 32 members, or no member that fits |
//!
//! | `layer` | Values of `origin` |
//! |---|---|
//! | `trace_server` | `continued`, `minted` (new), `restarted`, `malformed` |
//! | `trace_client` | `attached`, `current`, `minted`; with [`Writer::Other`] those of `trace_normalize` |
//! | `trace_normalize` | `continued`, `malformed` |
//!
//! In a client layer, `minted` counts calls that lost their trace. They were made in a spawned
//! task, by a response body, inside a `Buffer`, or without an outer server layer.
//!
//! With the `tracing` feature, the layers record ids on the current span. They create no span
//! themselves, and your span must already have the fields, as in
//! `trace_id = tracing::field::Empty`:
//!
//! | Layer | Fields |
//! |---|---|
//! | server | `trace_id`, and `parent_id`, or `span_id` if the trace started there |
//! | client | `trace_id`, and the call's `span_id`, or `parent_id` with [`Writer::Forward`] |
//!
//! The client layer writes only to a span that has both of its fields. So a span with only
//! `trace_id`, around a handler or a task, keeps its id. Neither layer writes to the span of a
//! stack's `trace_span`. The layers write these fields even with `mainstay=off` in your filter.
//!
//! If a span with both fields contains several calls, give each call its own span. Otherwise each
//! call overwrites the fields of the previous one, and a subscriber that writes spans as text
//! (`tracing_subscriber::fmt`) appends them each time. Nothing else depends on a span. Header
//! values are never logged and never used as labels.
//!
//! # In a stack
//! Server: outside every layer that may reject a request, so that the logs of a rejection have the
//! ids. Only `http::RespondLayer` belongs outside it.
//!
//! Client: inside the retry and the breaker, outside the transport. Outside the retry, all attempts
//! would have the same span id.

mod client;
mod config;
mod handle;
mod normalize;
mod origin;
mod policy;
mod sampler;
mod server;

pub use crate::context::{
    Baggage, BaggageMember, InScope, SpanId, TraceContext, TraceFlags, TraceId, TraceState,
};
pub use client::{TraceClient, TraceClientLayer, Writer};
pub use config::TraceConfig;
pub use handle::TraceHandle;
pub use normalize::{NormalizeTrace, NormalizeTraceLayer};
pub use sampler::{Always, ByRatio, ByThreshold, Never, ParentBased, Sampler};
pub use server::{Boundary, TraceServer, TraceServerLayer, Trust};

use origin::Origin;
