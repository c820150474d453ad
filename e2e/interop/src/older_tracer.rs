//! A service that reads traces with OpenTelemetry 0.31, which discards a `traceparent` that has the
//! random flag.

use std::collections::HashMap;

use axum::http::{HeaderMap, StatusCode};
use opentelemetry_0_31::propagation::TextMapPropagator as _;
use opentelemetry_0_31::trace::TraceContextExt as _;
use opentelemetry_sdk_0_31::propagation::TraceContextPropagator;

/// Responds with 200 if the tracer continues the request's trace, and otherwise with 400.
pub(crate) async fn continue_trace(headers: HeaderMap) -> StatusCode {
    let fields: HashMap<String, String> = headers
        .iter()
        .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
        .collect();
    let context = TraceContextPropagator::new().extract(&fields);
    if context.span().span_context().is_valid() {
        StatusCode::OK
    } else {
        StatusCode::BAD_REQUEST
    }
}
