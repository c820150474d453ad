//! Short advice from the pages on errors, traces and locks. `e2e/recipes` runs their programs.

use std::future::ready;
use std::io;
use std::sync::{Arc, Mutex};

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use mainstay::coordination::LeaderElection;
use mainstay::stack::{CallError, FunctionStack, Stack};
use mainstay::trace::TraceContext;
use mainstay::{Error, Rng};
use test_support::SECOND;
use tower::BoxError;
use tracing::Instrument as _;

use crate::growing_service::Runs;

#[tokio::test(start_paused = true)]
async fn lock_is_held_from_try_campaign_until_resign() {
    let election = LeaderElection::in_process("lock").unwrap();
    assert!(!election.is_leader());
    let guard = election.try_campaign().await.unwrap().unwrap();
    assert!(election.is_leader());
    assert!(election.clone().try_campaign().await.unwrap().is_none());

    let grace = SECOND;
    let _ = guard.resign(grace).await;
    assert!(!election.is_leader());
    assert!(election.try_campaign().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn spawned_task_has_the_trace_only_in_its_scope() {
    let trace_id = async || TraceContext::current().map(|it| it.trace_id());
    let handler = async {
        assert_eq!(tokio::spawn(trace_id()).await.unwrap(), None);
        let context = TraceContext::current().unwrap();
        let task = trace_id();
        tokio::spawn(context.in_scope(task)).await.unwrap()
    };
    let root = TraceContext::root(&Rng::thread());
    let expected = root.trace_id();
    assert_eq!(root.in_scope(handler).await, Some(expected));
}

#[tokio::test(start_paused = true)]
async fn run_if_retries_only_the_chosen_errors() {
    let runs = Runs::default();
    let stack = Stack::plain_client("sdk").retry(3);
    let stack: FunctionStack = stack.build().unwrap().into();
    let is_busy = |error: &io::Error| error.to_string() == "busy";
    let fetch = |key: &str| {
        runs.add();
        ready(Err::<(), _>(io::Error::other(key)))
    };
    for (key, attempts) in [("busy", 3), ("missing", 1)] {
        stack.run_if(is_busy, || fetch(key)).await.unwrap_err();
        assert_eq!(runs.take(), attempts, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_error_keeps_its_status_only_if_unwrapped() {
    #[derive(Debug, PartialEq)]
    struct NotFound;

    impl std::fmt::Display for NotFound {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("not found")
        }
    }

    impl std::error::Error for NotFound {}

    impl IntoResponse for NotFound {
        fn into_response(self) -> Response {
            StatusCode::NOT_FOUND.into_response()
        }
    }

    let stack: FunctionStack = Stack::plain_client("db").build().unwrap().into();
    let call = || stack.run_if(|_| false, || ready(Err::<(), _>(NotFound)));
    let error: CallError<NotFound> = call().await.unwrap_err();
    assert_eq!(error.inner(), Some(&NotFound));
    assert_eq!(error.into_response().status(), 500);

    let response = match call().await.unwrap_err().into_error() {
        Error::Inner(own) => own.into_response(),
        other @ Error::Rejected(_) => other.into_response(),
    };
    assert_eq!(response.status(), 404);
}

#[tokio::test(start_paused = true)]
async fn boxed_error_becomes_an_anyhow_error_with_from_boxed() {
    let stack: FunctionStack = Stack::plain_client("db").build().unwrap().into();
    let result = stack
        .run(|| ready(Err::<(), BoxError>("down".into())))
        .await;
    let result = result.map_err(|e| anyhow::Error::from_boxed(e.merge()));
    assert_eq!(format!("{:#}", result.unwrap_err()), "down");
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0
            .lock()
            .unwrap()
            .push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn consumer_logs_the_trace_id_only_with_a_span() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    let _default = tracing::subscriber::set_default(subscriber.log_internal_errors(false).finish());
    let context = TraceContext::root(&Rng::thread());
    let id = context.trace_id().to_string();
    let work = async || tracing::warn!("booked");

    context.clone().in_scope(work()).await;
    let span = tracing::error_span!("message", trace_id = %context.trace_id());
    context.in_scope(work()).instrument(span).await;

    let text = log.0.lock().unwrap().clone();
    let has_id: Vec<_> = text.lines().map(|line| line.contains(&id)).collect();
    assert_eq!(has_id, [false, true], "{text}");
}
