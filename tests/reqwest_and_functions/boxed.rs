//! A `CallError` that `?` has boxed is a rejection, but does not prove that nothing ran.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Context as _;
use mainstay::classify::of_error;
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::stack::{CallError, SendWith as _, Stack};
use mainstay::{Executed, Kind, Outcome, Rejection, StackError as _};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::mock::{client, opens_at_once, refusing, stack};

/// Returns the error of a call that failed, and that of a call that found the circuit open.
async fn errors() -> [CallError<io::Error>; 2] {
    let stack = Stack::plain_client("mail").breaker(opens_at_once());
    let stack = stack.without_retry().build().unwrap();
    let send = async || Err::<(), _>(io::Error::other("refused"));
    let failed = stack.run(send).await.unwrap_err();
    [failed, stack.run(send).await.unwrap_err()]
}

#[tokio::test(start_paused = true)]
async fn rejection_is_found_in_each_kind_of_box() {
    let boxes: [fn(CallError<io::Error>) -> BoxError; 3] = [
        BoxError::from,
        |error| anyhow::Error::from(error).into(),
        |error| {
            Err::<(), _>(error)
                .context("no receipt")
                .unwrap_err()
                .into()
        },
    ];
    for boxed in boxes {
        let [failed, rejected] = errors().await;
        assert!(boxed(failed).rejection().is_none());
        let rejected = boxed(rejected);
        let found = rejected.rejection().unwrap();
        assert_eq!(found.kind(), Kind::CircuitOpen);
        assert_eq!(found.executed(), Executed::Unknown);
        assert!(found.retry_after().is_some());
        assert_eq!(of_error(&rejected), Outcome::Ignored);
    }
}

#[tokio::test]
async fn rejection_of_send_with_is_found() {
    let down = refusing();
    let stack = stack().breaker(opens_at_once()).build().unwrap();
    let send = async || client().get(&down).send_with(&stack).await.unwrap_err();
    send().await;
    let error = BoxError::from(send().await);
    assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
}

#[tokio::test(start_paused = true)]
async fn unboxed_error_keeps_its_executed_value_and_its_chain() {
    let [_, rejected] = errors().await;
    let source: &Rejection = rejected.source().unwrap().downcast_ref().unwrap();
    assert_eq!(source.executed(), Executed::No);
    assert!(source.source().is_none());
    let text = rejected.to_string();
    let once = anyhow::Error::from(rejected.into_error());
    assert_eq!(format!("{once:#}"), text);
}

/// Returns the number of charges of a handler that charges, and then finds a circuit open.
async fn charges(config: IdempotencyConfig) -> u32 {
    let charges = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&charges);
    let handler = service_fn(move |_: u32| {
        counted.fetch_add(1, Relaxed);
        async {
            let [_, rejected] = errors().await;
            Err::<(), _>(BoxError::from(rejected))
        }
    });
    let ids = ByMessageId::new(|id: &u32| Some(id.to_be_bytes()));
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::new("charges", config, ids, DoneOnly::new(), store);
    let service = once
        .unwrap()
        .single_tenant()
        .trust_rejections()
        .layer(handler);
    for pause in [0, 60, 0] {
        service.clone().oneshot(7).await.unwrap_err();
        tokio::time::sleep(Duration::from_secs(pause)).await;
    }
    charges.load(Relaxed)
}

#[tokio::test(start_paused = true)]
async fn keyed_handler_treats_a_boxed_call_error_as_any_other() {
    assert_eq!(charges(IdempotencyConfig::at_most_once()).await, 1);
    assert_eq!(charges(IdempotencyConfig::at_least_once()).await, 3);
}

/// A relay must count these, or it would send their messages for ever.
#[tokio::test(start_paused = true)]
async fn call_that_has_run_stays_a_failure() {
    let (second, stack) = (Duration::from_secs(1), || Stack::plain_client("mail"));
    let hangs = std::future::pending::<io::Result<()>>;
    let fails = async || Err::<(), _>(io::Error::other("refused"));
    let limited = stack().timeout(second).without_retry().build().unwrap();
    let opens = stack().retry(3).breaker(opens_at_once()).build().unwrap();
    let plain = stack().retry(3).build().unwrap();
    let late = mainstay::Deadline::within(second).scope(async { plain.run(hangs).await });
    for (result, kind) in [
        (late.await, Kind::DeadlineExceeded),
        (limited.run(hangs).await, Kind::Timeout),
        (opens.run(fails).await, Kind::CircuitOpen),
    ] {
        let error = result.unwrap_err();
        assert_eq!(error.rejection().unwrap().kind(), kind);
        assert!(
            of_error(&BoxError::from(error)).failure().is_some(),
            "{kind:?}"
        );
    }
}
