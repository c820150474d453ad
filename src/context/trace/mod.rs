//! W3C Trace Context: the trace that a call belongs to, and the call's own id in it.

mod b3;
mod baggage;
mod bridge;
mod context;
mod id;
mod parent;
mod scope;
mod state;

pub use baggage::{Baggage, BaggageMember};
#[cfg(feature = "tracing")]
pub use bridge::SpanBridge;
pub use context::TraceContext;
pub use id::{SpanId, TraceId};
pub use parent::TraceFlags;
pub use scope::InScope;
pub use state::TraceState;

pub(crate) use b3::{read_b3, remove_b3};
pub(crate) use bridge::recorded;
pub(crate) use context::{TRACEPARENT, TRACESTATE};
pub(crate) use parent::{Extracted, ParentFound, StateFound};
pub(crate) use scope::{Current, TraceGuard};
