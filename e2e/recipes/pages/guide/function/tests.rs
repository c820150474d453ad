use std::future::{Ready, pending, ready};
use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::response::IntoResponse as _;
use futures::future::join_all;
use mainstay::breaker::{BreakerConfig, State, Window};
use mainstay::grpc::IdempotentMethods;
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{CallError, FunctionStack, Stack};
use mainstay::{Kind, Rejection};
use tokio::time::{Instant, sleep};
use tower::BoxError;

use crate::guide::{PRINTED, log::Log};
use crate::ms;

#[derive(Default)]
struct Attempts(AtomicU32);

impl Attempts {
    fn fail(&self, kind: io::ErrorKind) -> Ready<io::Result<()>> {
        self.0.fetch_add(1, Relaxed);
        ready(Err(kind.into()))
    }

    async fn take_millis(&self, millis: u64) -> io::Result<()> {
        self.0.fetch_add(1, Relaxed);
        sleep(ms(millis)).await;
        Ok(())
    }

    fn take(&self) -> u32 {
        self.0.swap(0, Relaxed)
    }
}

const BUSY: io::ErrorKind = io::ErrorKind::ResourceBusy;

fn is_busy(error: &io::Error) -> bool {
    error.kind() == BUSY
}

fn five_failures() -> BreakerConfig {
    BreakerConfig::textbook(ms(30_000)).consecutive_failures(5)
}

/// Returns the page's retry settings.
fn for_reads() -> RetryConfig {
    RetryConfig::from(3).retry_timeouts(true)
}

fn client() -> FunctionStack {
    let stack = Stack::plain_client("stock").breaker(five_failures());
    stack.retry(for_reads()).build().unwrap().into()
}

fn kind<T, E>(result: &Result<T, CallError<E>>) -> Option<Kind> {
    result.as_ref().err()?.rejection().map(Rejection::kind)
}

#[test]
fn program_logs_two_retries_and_reports_the_error() {
    super::main().unwrap();
    let lines = PRINTED.take();
    let starts = ["attempt 2 in ", "attempt 3 in ", "the service returned: "];
    assert_eq!(lines.len(), starts.len(), "{lines:?}");
    for (line, start) in lines.iter().zip(starts) {
        assert!(line.starts_with(start), "{lines:?}");
        assert!(!line.contains("ResourceBusy"), "a `Debug` text: {line}");
    }
}

#[test]
fn same_settings_work_on_the_other_clients() {
    macro_rules! build {
        ($builder:expr) => {
            $builder
                .retry(for_reads())
                .on_retry(|retry| println!("{:?}", retry.wait()))
                .timeout(ms(2000))
                .deadline(ms(5000))
                .bulkhead(10)
                .breaker(five_failures())
                .build()
                .unwrap()
        };
    }
    build!(Stack::client("stock"));
    build!(Stack::tonic_client("stock", IdempotentMethods::default()));
}

#[tokio::test(start_paused = true)]
async fn only_chosen_errors_and_timeouts_count_in_the_breaker() {
    let (attempts, client) = (Attempts::default(), client());
    let missing = || attempts.fail(io::ErrorKind::NotFound);
    for _ in 0..10 {
        let error = client.run_if(is_busy, missing).await.unwrap_err();
        assert!(error.inner().is_some());
    }
    assert_eq!(attempts.take(), 10);

    // Three timeouts and two errors are five failed attempts, also through a clone.
    let slow = client
        .run_if(is_busy, || attempts.take_millis(31_000))
        .await;
    assert_eq!((kind(&slow), attempts.take()), (Some(Kind::Timeout), 3));
    let busy = client.clone().run_if(is_busy, || attempts.fail(BUSY)).await;
    assert_eq!((kind(&busy), attempts.take()), (None, 2));
    assert_eq!(client.handle().breaker().unwrap().state(), State::Open);

    assert!(busy.unwrap_err().inner().is_some_and(is_busy));
    let next = client.run_if(is_busy, || attempts.fail(BUSY)).await;
    assert_eq!((kind(&next), attempts.take()), (Some(Kind::CircuitOpen), 0));
}

#[tokio::test(start_paused = true)]
async fn run_retries_and_counts_every_error() {
    let (attempts, client) = (Attempts::default(), client());
    let missing = || attempts.fail(io::ErrorKind::NotFound);
    assert_eq!(kind(&client.run(missing).await), None);
    assert_eq!(attempts.take(), 3);
    assert_eq!(kind(&client.run(missing).await), None);
    assert_eq!(attempts.take(), 2, "the fifth failure opens the circuit");
    assert_eq!(kind(&client.run(missing).await), Some(Kind::CircuitOpen));
}

#[tokio::test(start_paused = true)]
async fn run_without_a_retry_setting_makes_one_attempt() {
    let attempts = Attempts::default();
    let client: FunctionStack = Stack::plain_client("stock").build().unwrap().into();
    client.run(|| attempts.fail(BUSY)).await.unwrap_err();
    assert_eq!(attempts.take(), 1);
}

#[tokio::test(start_paused = true)]
async fn two_failed_calls_open_only_a_textbook_circuit() {
    let by_ratio = BreakerConfig::textbook(ms(30_000))
        .failure_ratio(0.5)
        .window(Window::Count { calls: 10 });
    for (breaker, rejection) in [
        (BreakerConfig::default(), None),
        (five_failures(), Some(Kind::CircuitOpen)),
        (by_ratio, Some(Kind::CircuitOpen)),
    ] {
        let stack = Stack::plain_client("stock").retry(3).breaker(breaker);
        let client: FunctionStack = stack.build().unwrap().into();
        let attempts = Attempts::default();
        for _ in 0..10 {
            client.run(|| attempts.take_millis(1)).await.unwrap();
        }
        for _ in 0..2 {
            client.run(|| attempts.fail(BUSY)).await.unwrap_err();
        }
        for pause in [0, 29_000] {
            sleep(ms(pause)).await;
            let result = client.run(|| attempts.take_millis(1)).await;
            assert_eq!(kind(&result), rejection);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stack_with_one_setting_has_the_other_defaults() {
    let (attempts, client) = (Attempts::default(), client());
    let start = Instant::now();
    client
        .run(|| attempts.take_millis(31_000))
        .await
        .unwrap_err();
    assert_eq!((attempts.take(), start.elapsed().as_secs()), (3, 90));

    let client: FunctionStack = Stack::plain_client("stock")
        .retry(1)
        .build()
        .unwrap()
        .into();
    let calls = (0..10_001).map(|_| client.run(|| attempts.take_millis(1000)));
    let kinds: Vec<_> = join_all(calls).await.iter().filter_map(kind).collect();
    assert_eq!(kinds, [Kind::BulkheadFull]);
}

#[tokio::test(start_paused = true)]
async fn long_job_runs_once_with_a_longer_timeout_or_none() {
    let attempts = Attempts::default();
    let builder = || Stack::plain_client("job").retry(3);
    let bare = builder().without_retry().without_breaker();
    let stacks: [FunctionStack; 3] = [
        builder().timeout(ms(60_000)).build().unwrap().into(),
        builder().without_timeout().build().unwrap().into(),
        bare.without_timeout()
            .without_bulkhead()
            .build()
            .unwrap()
            .into(),
    ];
    for stack in stacks {
        stack.run(|| attempts.take_millis(45_000)).await.unwrap();
        assert_eq!(attempts.take(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn only_batch_mode_completes_a_batch_in_an_outage() {
    let batch = RetryConfig::default()
        .max_waiting(1000)
        .attempts(8)
        .base_delay(ms(500))
        .jitter(Jitter::Equal)
        .max_delay(ms(3_600_000));
    for (retry, expected) in [(RetryConfig::default(), 0), (batch, 200)] {
        let stack = Stack::plain_client("stock").breaker(five_failures());
        let client: FunctionStack = stack.retry(retry).build().unwrap().into();
        let (attempts, up_at) = (Attempts::default(), Instant::now() + ms(20_000));
        let job = || async {
            attempts.take_millis(10).await?;
            (Instant::now() >= up_at)
                .then_some(())
                .ok_or(io::Error::from(BUSY))
        };
        let results = join_all((0..200).map(|_| client.run(job))).await;
        assert_eq!(results.iter().flatten().count(), expected);
        if expected == 0 {
            assert!(attempts.take() < 300 && Instant::now() < up_at);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retry_event_prints_the_debug_text_of_the_error() {
    let stack = Stack::plain_client("stock").on_retry(|retry| println!("{retry}"));
    let client: FunctionStack = stack.retry(2).build().unwrap().into();
    client
        .run(|| ready(Err::<(), _>(io::Error::from(BUSY))))
        .await
        .unwrap_err();
    assert_eq!(
        PRINTED.take().concat().replace([' ', ','], ""),
        "Kind(ResourceBusy)"
    );
}

#[tokio::test(start_paused = true)]
async fn one_stack_returns_anyhow_boxed_and_std_errors() {
    let client: FunctionStack = Stack::plain_client("stock")
        .retry(1)
        .build()
        .unwrap()
        .into();
    let with_anyhow = async || -> anyhow::Result<u32> {
        let result = client.run(|| ready(Err::<u32, _>(anyhow::anyhow!("down"))));
        Ok(result.await.map_err(CallError::merge)? + 1)
    };
    assert_eq!(format!("{:#}", with_anyhow().await.unwrap_err()), "down");

    let with_std = async || -> anyhow::Result<String> {
        Ok(client.run(|| ready(Err(io::Error::other("down")))).await?)
    };
    assert_eq!(format!("{:#}", with_std().await.unwrap_err()), "down: down");

    let boxed = client
        .run(|| ready(Err::<(), BoxError>("down".into())))
        .await;
    assert_eq!(boxed.unwrap_err().inner().unwrap().to_string(), "down");
}

#[tokio::test(start_paused = true)]
async fn rejection_becomes_a_503_or_504_in_a_handler() {
    let client = client();
    let hang = || client.run(pending::<io::Result<()>>);
    assert_eq!(hang().await.into_response().status(), 504);
    assert_eq!(hang().await.into_response().status(), 503);
}

#[tokio::test(start_paused = true)]
async fn info_has_the_causes_and_debug_has_each_failure() {
    for (filter, rejections, retries) in [("mainstay=info", 0, 0), ("mainstay=debug", 3, 2)] {
        let (log, _default) = Log::capture(filter);
        // Stacks of one name share a limit on their lines, so no other test has this name.
        let stack = Stack::plain_client("logged_stock")
            .retry(3)
            .bulkhead(1)
            .timeout(ms(100));
        let client: FunctionStack = stack.build().unwrap().into();
        join_all([(); 4].map(|()| client.run(pending::<io::Result<()>>))).await;
        for (text, expected) in [
            ("`concurrency` is 1", 1),
            ("`timeout.limit` is 100ms", 1),
            ("`attempts` is 3", 1),
            (r#"kind="bulkhead_full""#, rejections),
            ("mainstay: retrying", retries),
        ] {
            let lines = log.lines_with("");
            assert_eq!(log.count(text), expected, "{text} in {lines:#?}");
        }
    }
}
