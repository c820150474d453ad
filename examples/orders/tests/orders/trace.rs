//! The spans of one order, as a collector receives them over OTLP.

use std::collections::BTreeSet;
use std::sync::mpsc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use rustix::process::Signal;
use tokio::net::TcpListener;

use crate::cluster::{Cluster, Setup};
use crate::providers::{Mode, Name};
use crate::{json, until};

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
    ExportTraceServiceRequest::decode(body)
        .unwrap()
        .resource_spans
        .into_iter()
        .flat_map(|resource| resource.scope_spans)
        .flat_map(|scope| scope.spans)
}

/// Returns the names of the span's ancestors and its own.
fn path(span: &Span, all: &[Span]) -> String {
    if span.parent_span_id == CALLER.to_be_bytes() {
        return span.name.clone();
    }
    let parent = all
        .iter()
        .find(|other| other.span_id == span.parent_span_id)
        .unwrap_or_else(|| panic!("the parent is missing: {span:?}"));
    format!("{} > {}", path(parent, all), span.name)
}

fn number(span: &Span, key: &str) -> Option<i64> {
    let attribute = span.attributes.iter().find(|pair| pair.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::IntValue(number) => Some(*number),
        other => panic!("{key} is {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn order_with_a_retried_payment_is_one_trace() {
    let (url, bodies) = collector().await;
    let setup = Setup {
        // A quiet log must not take spans away.
        variables: &[("OTEL_EXPORTER_OTLP_ENDPOINT", &url), ("RUST_LOG", "warn")],
        ..Setup::default()
    };
    let mut cluster = Cluster::start(setup).await;
    cluster.providers.set_mode(Name::Charges, Mode::FailsOnce);

    let order = cluster.replicas[0]
        .shop()
        .order("ada", "tea")
        .header("traceparent", format!("00-{TRACE:032x}-{CALLER:016x}-01"));
    json(order).await.unwrap();
    until("the broker has the message", async || {
        let ledger = cluster.providers.ledger();
        ledger
            .entries
            .values()
            .any(|entry| entry.provider == Name::Messages)
    })
    .await;
    // Each replica exports its last spans when it ends.
    for replica in &mut cluster.replicas {
        assert!(replica.stop(Signal::TERM).await.success());
    }

    let mut spans: Vec<Span> = bodies.try_iter().flat_map(decode).collect();
    spans.sort_by_key(|span| span.start_time_unix_nano);
    assert!(
        spans
            .iter()
            .all(|span| span.trace_id == TRACE.to_be_bytes())
    );
    let paths: BTreeSet<String> = spans.iter().map(|span| path(span, &spans)).collect();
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

    let payments: Vec<&Span> = spans
        .iter()
        .filter(|span| path(span, &spans).ends_with("charge > PUT"))
        .collect();
    let [first, retry] = payments[..] else {
        panic!("the payment did not have two attempts: {payments:#?}");
    };
    assert_eq!(number(first, "http.response.status_code"), Some(503));
    assert_eq!(number(first, "http.request.resend_count"), None);
    assert_eq!(number(retry, "http.response.status_code"), Some(200));
    assert_eq!(number(retry, "http.request.resend_count"), Some(1));
}
