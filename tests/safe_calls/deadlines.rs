//! A client's stack always has its deadline layer, so each source of a deadline works alike.

use std::io;
use std::time::Duration;

use mainstay::deadline::DeadlineConfig;
use mainstay::stack::{FunctionStack, Registry, Stack};
use mainstay::{Deadline, Kind};
use metrics_exporter_prometheus::PrometheusBuilder;
use test_support::{SECOND, rejection};
use tokio::time::Instant;
use tower::ServiceExt as _;

use crate::backend::Step::Hangs;
use crate::backend::{Backend, READ};
use crate::clients::{client, transport};

/// Returns the time that a nested call would have.
async fn time_left_inside(stack: impl Into<FunctionStack>) -> Option<Duration> {
    let read = || async { Ok::<_, io::Error>(Deadline::current().map(Deadline::time_left)) };
    stack.into().run(read).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn deadline_of_code_file_or_handle_reaches_nested_calls() {
    let total = 2 * SECOND;
    let in_code = Stack::plain_client("workflow")
        .deadline(total)
        .build()
        .unwrap();
    assert_eq!(time_left_inside(in_code).await, Some(total));

    let registry = Registry::new();
    registry.load_text("file", Ok(b"workflow.deadline = '2s'"));
    let in_file = Stack::plain_client("workflow").registry(&registry).build();
    assert_eq!(time_left_inside(in_file.unwrap()).await, Some(total));

    let by_handle = Stack::plain_client("workflow").build().unwrap();
    let config = DeadlineConfig::from(total);
    by_handle.handle().reconfigure([config.into()]).unwrap();
    assert_eq!(time_left_inside(by_handle).await, Some(total));
}

#[tokio::test(start_paused = true)]
async fn stack_without_a_deadline_sets_none_and_keeps_the_callers() {
    let stack = FunctionStack::from(Stack::plain_client("workflow").build().unwrap());
    assert_eq!(time_left_inside(stack.clone()).await, None);
    let within_a_second = Deadline::within(SECOND).scope(time_left_inside(stack));
    assert_eq!(within_a_second.await, Some(SECOND));
}

#[tokio::test(start_paused = true)]
async fn scope_of_never_sets_no_deadline() {
    let never = || Deadline::NEVER.scope(async { Deadline::current() });
    assert_eq!(never().await, None);
    let outer = Deadline::within(SECOND);
    assert_eq!(outer.scope(never()).await, Some(outer));
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_a_call_in_a_stack_without_a_timeout() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let mut stack = metrics::with_local_recorder(&recorder, || Stack::client("till"));
    // The assignments compile only because both methods return `Self`.
    stack = stack.without_timeout();
    stack = stack.deadline(100 * SECOND);
    let backend = Backend::new(&[Hangs]);
    let start = Instant::now();
    let sent = client(stack, transport(&backend)).oneshot(READ.http());
    assert_eq!(rejection(sent.await).kind(), Kind::DeadlineExceeded);
    assert_eq!(start.elapsed(), 100 * SECOND);
    assert_eq!(backend.runs(), 1);

    let metrics = recorder.handle().render();
    let series = r#"rejections_total{layer="timeout",name="till",kind="deadline_exceeded"} 1"#;
    assert!(metrics.contains(series), "{metrics}");
}
