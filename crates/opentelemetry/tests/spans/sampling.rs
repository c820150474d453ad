//! The advice of `docs/tracing.md` on OpenTelemetry's sampler.

use axum::Router;
use axum::routing::any;
use mainstay::stack::Stack;
use mainstay::trace::{ByRatio, TraceContext};
use mainstay::{Ratio, Rng};
use mainstay_opentelemetry::WithOpenTelemetry as _;
use opentelemetry::SpanId;
use opentelemetry_sdk::trace::Sampler;
use tower::ServiceExt as _;
use tracing::{Instrument as _, info_span};

use crate::fixtures::{Callee, Spans, assert_child, get, post};

async fn job() {
    Callee::default().client().oneshot(get()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn job_in_a_root_context_bypasses_the_sampler() {
    let spans = Spans::with(Sampler::AlwaysOff, "info");
    TraceContext::root(&Rng::thread()).in_scope(job()).await;

    assert_eq!(spans.all().len(), 1);
    assert_ne!(spans.one("GET").parent_span_id, SpanId::INVALID);
}

#[tokio::test(start_paused = true)]
async fn job_in_its_own_span_follows_the_sampler() {
    let spans = Spans::with(Sampler::AlwaysOff, "info");
    job().instrument(info_span!("job")).await;
    assert_eq!(spans.all(), [] as [opentelemetry_sdk::trace::SpanData; 0]);

    let spans = Spans::with(Sampler::AlwaysOn, "info");
    job().instrument(info_span!("job")).await;
    assert_eq!(spans.one("job").parent_span_id, SpanId::INVALID);
    assert_child(&spans.one("GET"), &spans.one("job"));
}

/// Returns the number of 1,000 requests that are exported, if OpenTelemetry samples half of them.
async fn exported_of_1000(share_of_the_layer: u8) -> usize {
    let spans = Spans::with(Sampler::TraceIdRatioBased(0.5), "info");
    let sampler = ByRatio::new(Ratio::percent(share_of_the_layer).unwrap());
    let stack = Stack::server("api").map_trace(|trace| trace.sampler(sampler));
    let server = Router::new()
        .route("/orders/{id}", any(async || ()))
        .layer(stack.opentelemetry().build().unwrap());
    for _ in 0..1000 {
        post(server.clone(), &[]).await;
    }
    spans.all().len()
}

/// Each range reaches over seven standard deviations from its mean.
#[tokio::test(start_paused = true)]
async fn shares_of_two_samplers_multiply() {
    let one_sampler = exported_of_1000(100).await;
    assert!((380..620).contains(&one_sampler), "{one_sampler}");
    let two_samplers = exported_of_1000(50).await;
    assert!((150..350).contains(&two_samplers), "{two_samplers}");
}
