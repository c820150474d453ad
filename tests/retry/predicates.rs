//! `retry_if` and `failure_if`, with each kind of error type.

use std::assert_matches;
use std::fmt;
use std::future::pending;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use mainstay::timeout::TimeoutLayer;
use mainstay::{Error, Executed, Kind, Rejection, StackError};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

/// It is neither `Clone` nor `Copy`, like most errors.
#[derive(Debug, PartialEq)]
enum DbError {
    Busy,
    NotFound,
}

impl fmt::Display for DbError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for DbError {}

/// An error type that holds rejections itself.
#[derive(Debug)]
enum AppError {
    Db(DbError),
    Rejected(Rejection),
}

impl From<Rejection> for AppError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl StackError for AppError {
    fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection),
            Self::Db(_) => None,
        }
    }
}

#[derive(Clone, Copy)]
enum Query {
    Busy,
    NotFound,
    Hangs,
}

async fn run(query: Query) -> Result<(), DbError> {
    match query {
        Query::Busy => Err(DbError::Busy),
        Query::NotFound => Err(DbError::NotFound),
        Query::Hangs => pending().await,
    }
}

type Db<E> = BoxCloneSyncService<Query, (), E>;

/// Returns a database whose errors are converted, and its number of attempts.
fn db<E: 'static>(convert: fn(DbError) -> E) -> (Db<E>, Arc<AtomicU32>) {
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&attempts);
    let service = service_fn(move |query| {
        counter.fetch_add(1, Relaxed);
        async move { run(query).await.map_err(convert) }
    });
    (Db::new(service), attempts)
}

/// Returns a retry for reads, a breaker that opens after six consecutive failures, and a timeout.
fn layers() -> (RetryLayer, BreakerLayer, TimeoutLayer) {
    let config = BreakerConfig::textbook(60 * SECOND).consecutive_failures(NonZeroU32::new(6));
    (
        RetryLayer::new("db", RetryConfig::from(3).retry_timeouts(true)).unwrap(),
        BreakerLayer::new("db", config).unwrap(),
        TimeoutLayer::new("db", SECOND).unwrap(),
    )
}

/// Checks a stack of [`layers`] whose predicate accepts only `DbError::Busy`.
async fn assert_only_busy_and_timeouts_count<E: StackError>(db: Db<E>, attempts: &AtomicU32) {
    let call = async |query| {
        let error = db.clone().oneshot(query).await.unwrap_err();
        let kind = error.rejection().map(Rejection::kind);
        (kind, attempts.swap(0, Relaxed))
    };
    for _ in 0..100 {
        assert_eq!(call(Query::NotFound).await, (None, 1));
    }
    assert_eq!(call(Query::Busy).await, (None, 3));
    assert_eq!(call(Query::Hangs).await, (Some(Kind::Timeout), 3));
    assert_eq!(call(Query::NotFound).await, (Some(Kind::CircuitOpen), 0));
}

#[tokio::test(start_paused = true)]
async fn predicate_gets_the_own_error_above_the_error_layer() {
    // A closure that captures a value serves both layers too.
    let transient = Arc::new(DbError::Busy);
    let is_busy = move |error: &DbError| *error == *transient;
    let (retry, breaker, timeout) = layers();
    let retry = retry.retry_if(is_busy.clone());
    let breaker = breaker.failure_if(is_busy);
    let (db, attempts) = db(|error| error);
    let db = Db::new((retry, breaker, timeout, mainstay::error::layer()).layer(db));
    let error = db.clone().oneshot(Query::NotFound).await.unwrap_err();
    assert_matches!(error, Error::Inner(DbError::NotFound));
    attempts.store(0, Relaxed);
    assert_only_busy_and_timeouts_count(db, &attempts).await;
}

#[tokio::test(start_paused = true)]
async fn predicate_gets_a_boxed_error_but_no_rejection() {
    let is_busy = |error: &BoxError| *error.downcast_ref::<DbError>().unwrap() == DbError::Busy;
    let (retry, breaker, timeout) = layers();
    let layers = (
        retry.retry_if(is_busy),
        breaker.failure_if(is_busy),
        timeout,
    );
    let (db, attempts) = db(BoxError::from);
    assert_only_busy_and_timeouts_count(Db::new(layers.layer(db)), &attempts).await;
}

#[tokio::test(start_paused = true)]
async fn predicate_gets_no_rejection_that_tower_has_boxed() {
    let is_busy = |error: &BoxError| match error.downcast_ref().unwrap() {
        Error::<DbError>::Inner(error) => *error == DbError::Busy,
        rejected @ Error::Rejected(_) => panic!("the predicate got {rejected}"),
    };
    let (retry, _, timeout) = layers();
    let boxing = tower::timeout::TimeoutLayer::new(60 * SECOND);
    let (db, attempts) = db(|error| error);
    let layers = (retry.retry_if(is_busy), boxing, timeout);
    let db = (layers, mainstay::error::layer()).layer(db);
    for (query, expected) in [(Query::NotFound, 1), (Query::Busy, 3), (Query::Hangs, 3)] {
        db.clone().oneshot(query).await.unwrap_err();
        assert_eq!(attempts.swap(0, Relaxed), expected);
    }
}

/// The service calls another client with `?`, which boxes that client's `Error`.
#[tokio::test(start_paused = true)]
async fn rejection_of_a_nested_client_counts_by_its_kind() {
    for (kind, expected) in [
        (Kind::CircuitOpen, (1, State::Closed)),
        (Kind::BulkheadFull, (1, State::Closed)),
        (Kind::RateLimited, (1, State::Closed)),
        (Kind::Timeout, (3, State::Open)),
    ] {
        for is_accepted in [false, true] {
            let attempts = AtomicU32::new(0);
            let calls_nested = service_fn(async |()| {
                attempts.fetch_add(1, Relaxed);
                let rejection = Rejection::new(kind, Executed::No, "mail".into());
                Err::<(), BoxError>(Error::<DbError>::Rejected(rejection).into())
            });
            let accepts = move |_: &BoxError| is_accepted;
            let (retry, breaker, _) = layers();
            let circuit = breaker.handle();
            let orders = (retry.retry_if(accepts), breaker.failure_if(accepts)).layer(calls_nested);

            orders.clone().oneshot(()).await.unwrap_err();
            let first_call = attempts.load(Relaxed);
            for _ in 0..10 {
                orders.clone().oneshot(()).await.unwrap_err();
            }
            let found = (first_call, circuit.state());
            assert_eq!(found, expected, "{kind:?}, {is_accepted}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nested_deadline_is_retried_only_with_the_error_layer() {
    let attempts = AtomicU32::new(0);
    let calls_nested = service_fn(async |()| {
        attempts.fetch_add(1, Relaxed);
        let rejection = Rejection::new(Kind::DeadlineExceeded, Executed::No, "mail".into());
        Err::<(), BoxError>(Error::<DbError>::Rejected(rejection).into())
    });
    let retry = || layers().0.retry_if(|_: &BoxError| true);
    retry().layer(calls_nested).oneshot(()).await.unwrap_err();
    assert_eq!(attempts.swap(0, Relaxed), 1);

    let wrapped = (retry(), mainstay::error::layer()).layer(calls_nested);
    wrapped.oneshot(()).await.unwrap_err();
    assert_eq!(attempts.load(Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn predicate_gets_an_own_stack_error_but_no_rejection() {
    fn is_busy(error: &AppError) -> bool {
        match error {
            AppError::Db(error) => *error == DbError::Busy,
            AppError::Rejected(rejection) => panic!("the predicate got {rejection}"),
        }
    }

    let (retry, breaker, timeout) = layers();
    let layers = (
        retry.retry_if(is_busy),
        breaker.failure_if(is_busy),
        timeout,
    );
    let (db, attempts) = db(AppError::Db);
    assert_only_busy_and_timeouts_count(Db::new(layers.layer(db)), &attempts).await;
}

/// If the breaker ignored the other errors, it would see only failures here, and no probe would
/// close the circuit.
#[tokio::test(start_paused = true)]
async fn other_errors_are_successes_as_with_run_if() {
    let is_busy = |error: &DbError| *error == DbError::Busy;
    let layer = BreakerLayer::new("db", BreakerConfig::default()).unwrap();
    let circuit = layer.handle();
    let db = (layer.failure_if(is_busy), mainstay::error::layer()).layer(service_fn(run));
    let stack = Stack::plain_client("db").without_retry().build().unwrap();
    let handle = stack.handle();
    let states = async |queries: &[Query]| {
        for query in queries.iter().cycle().take(2000) {
            drop(db.clone().oneshot(*query).await);
            drop(stack.run_if(is_busy, || run(*query)).await);
            sleep(10 * MS).await;
        }
        [circuit.state(), handle.breaker().unwrap().state()]
    };
    let closed = [State::Closed; 2];
    assert_eq!(states(&[Query::NotFound, Query::Busy]).await, closed);
    assert!(!states(&[Query::Busy]).await.contains(&State::Closed));
    assert_eq!(states(&[Query::NotFound]).await, closed);
}
