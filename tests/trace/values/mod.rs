//! The value types of the `trace` module, tested rule by rule.
//!
//! The numbers are our own. The first three groups are rules of W3C Trace Context level 2:
//!
//! - P: reading a `traceparent`
//! - E: writing a `traceparent`
//! - S: `tracestate`
//! - B: W3C Baggage

mod baggage;
mod emit;
mod parent;
mod state;

use mainstay::trace::TraceContext;
use test_support::Message;

use crate::fixtures::PARENT;

const SPAN: &str = "b7ad6b7169203331";

/// A message with a trace context.
trait Traced {
    fn parent(value: impl AsRef<[u8]>) -> Self;
    fn state(value: impl AsRef<[u8]>) -> Self;
    fn context(&self) -> Option<TraceContext>;
    fn list(&self) -> String;
}

impl Traced for Message {
    fn parent(value: impl AsRef<[u8]>) -> Self {
        Self::default().with("traceparent", value)
    }

    fn state(value: impl AsRef<[u8]>) -> Self {
        Self::parent(PARENT).with("tracestate", value)
    }

    fn context(&self) -> Option<TraceContext> {
        TraceContext::extract(self)
    }

    /// Returns the state. Panics if there is no valid context.
    fn list(&self) -> String {
        let context = self.context().expect("the parent is valid");
        context.state().as_str().to_owned()
    }
}
