//! Connects the trace context to a library that records spans.

#[cfg(not(feature = "tracing"))]
pub(crate) use disabled::recorded_span_context;
#[cfg(feature = "tracing")]
pub use enabled::SpanBridge;
#[cfg(feature = "tracing")]
pub(crate) use enabled::recorded_span_context;

#[cfg(feature = "tracing")]
mod enabled {
    use std::sync::OnceLock;

    use tracing::{Instrument as _, Span, instrument::Instrumented};

    use crate::context::{InScope, TraceContext};

    static BRIDGE: OnceLock<&'static dyn SpanBridge> = OnceLock::new();

    /// Converts between a [`TraceContext`] and the ids that a subscriber gives to spans.
    ///
    /// The crate `mainstay-opentelemetry` implements it for OpenTelemetry. Implement it only to
    /// connect another tracing system.
    pub trait SpanBridge: Send + Sync {
        /// Returns the context of the innermost span that has ids. It must not call
        /// [`TraceContext::current`].
        fn current(&self) -> Option<TraceContext>;

        /// Makes `parent` the parent of a span that was not entered yet.
        fn set_parent(&self, span: &Span, parent: &TraceContext);

        /// Makes this the bridge of the process, unless the process has one.
        ///
        /// Inside a span with ids, that span's context is then [current](TraceContext::current),
        /// and a trace client layer sends it unchanged.
        fn install(&'static self)
        where
            Self: Sized,
        {
            BRIDGE.get_or_init(|| self);
        }
    }

    /// Returns the context of the innermost span that has ids.
    #[inline]
    pub(crate) fn recorded_span_context() -> Option<TraceContext> {
        BRIDGE.get()?.current()
    }

    impl TraceContext {
        /// Polls `future` in this context and in `span`. With a [`SpanBridge`], the span is
        /// recorded as a child of this context.
        ///
        /// Use it to continue a trace that came with a message or a stored item. Pass a span that
        /// was not entered yet, because its parent is fixed from then on.
        pub fn in_span<F: Future>(self, span: Span, future: F) -> InScope<Instrumented<F>> {
            self.adopt(&span);
            self.in_scope(future.instrument(span))
        }

        /// Makes this context the recorded parent of a span that was not entered yet.
        pub(crate) fn adopt(&self, span: &Span) {
            if let Some(bridge) = BRIDGE.get() {
                bridge.set_parent(span, self);
            }
        }
    }
}

#[cfg(not(feature = "tracing"))]
mod disabled {
    use crate::context::TraceContext;

    pub(crate) const fn recorded_span_context() -> Option<TraceContext> {
        None
    }
}
