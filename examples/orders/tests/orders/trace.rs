//! The spans of one order, as a collector receives them over OTLP.

use std::collections::BTreeSet;
use std::sync::mpsc;

use axum::{Router, body::Bytes, routing::post};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use rustix::process::Signal;
use tokio::net::TcpListener;

use crate::cluster::Cluster;
use crate::customers::{order, read};
use crate::providers::Mode;
use crate::{client, until};

const TRACE: u128 = 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c;
const CALLER: u64 = 0xb7ad_6b71_6920_3331;

/// Returns the URL of a collector, and the bodies that it receives.
async fn collector() -> (String, mpsc::Receiver<Bytes>) {
    let (sender, bodies) = mpsc::channel();
    let receive = post(async move |body: Bytes| sender.send(body).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().route("/v1/traces", receive);
    tokio::spawn(axum::serve(listener, router).into_future());
    (url, bodies)
}

fn decode(body: Bytes) -> impl Iterator<Item = Span> {
    let request = ExportTraceServiceRequest::decode(body).unwrap();
    let resources = request.resource_spans.into_iter();
    resources
        .flat_map(|it| it.scope_spans)
        .flat_map(|it| it.spans)
}

/// Returns the names of the span's ancestors and its own.
fn path(span: &Span, all: &[Span]) -> String {
    if span.parent_span_id == CALLER.to_be_bytes() {
        return span.name.clone();
    }
    let parent = all.iter().find(|it| it.span_id == span.parent_span_id);
    let parent = parent.unwrap_or_else(|| panic!("the parent is missing: {span:?}"));
    format!("{} > {}", path(parent, all), span.name)
}

fn number(span: &Span, key: &str) -> Option<i64> {
    let attribute = span.attributes.iter().find(|it| it.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::IntValue(number) => Some(*number),
        other => panic!("{key} is {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn order_with_a_retried_payment_is_one_trace() {
    let (url, bodies) = collector().await;
    let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", url.as_str())];
    let Some(mut cluster) = Cluster::start(1, &variables).await else {
        return;
    };
    let providers = cluster.providers.clone();
    let failure = ("charges".to_owned(), Mode::FailsOnce);
    providers.ledger().modes.extend([failure]);
    let request = order(&client(), &cluster.replicas[0].public, "ada", "tea");
    let request = request.header("traceparent", format!("00-{TRACE:032x}-{CALLER:016x}-01"));
    read(request).await.unwrap();
    let has_message = async || {
        providers
            .ledger()
            .entries
            .keys()
            .any(|it| it.0 == "messages")
    };
    until("the broker has the message", has_message).await;
    for replica in &mut cluster.replicas {
        assert!(replica.stop(Signal::TERM).await.success());
    }

    let mut spans: Vec<_> = bodies.try_iter().flat_map(decode).collect();
    spans.sort_by_key(|span| span.start_time_unix_nano);
    assert!(spans.iter().all(|it| it.trace_id == TRACE.to_be_bytes()));
    let paths: BTreeSet<_> = spans.iter().map(|span| path(span, &spans)).collect();
    let expected = [
        "POST /orders",
        "POST /orders > checkout reserve",
        "POST /orders > checkout reserve > PUT",
        "POST /orders > checkout charge",
        "POST /orders > checkout charge > PUT",
        "POST /orders > checkout book",
        "POST /orders > checkout book > process booked",
        "POST /orders > checkout book > process booked > PUT",
    ];
    assert_eq!(paths, expected.map(str::to_owned).into());

    let is_payment = |span: &&Span| path(span, &spans).ends_with("charge > PUT");
    let keys = ["http.response.status_code", "http.request.resend_count"];
    let payments = spans.iter().filter(is_payment);
    let payments = payments.map(|span| keys.map(|key| number(span, key)));
    let expected = [[Some(503), None], [Some(200), Some(1)]];
    assert_eq!(payments.collect::<Vec<_>>(), expected);
}
