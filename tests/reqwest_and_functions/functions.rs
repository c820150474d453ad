//! Async functions that are run with `run` and `run_if`.

use std::assert_matches;
use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt::{self, Debug};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::hedge::HedgeConfig;
use mainstay::retry::RetryConfig;
use mainstay::stack::{CallError, Outage, PlainClient, Stack, StackLayer};
use mainstay::{Attempt, Error, Executed, Kind, Rejection};
use tower::BoxError;
use tower::util::MapRequestLayer;

#[derive(Clone, Copy, Debug, PartialEq)]
enum DbError {
    Deadlock,
    Syntax,
}

impl DbError {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "`run_if` passes a reference"
    )]
    fn is_transient(&self) -> bool {
        *self == Self::Deadlock
    }
}

impl fmt::Display for DbError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}

impl std::error::Error for DbError {}

/// A database whose queries borrow their arguments, and a stack in a field with a short type.
struct Db {
    /// The results of the next queries. `None` hangs.
    script: Mutex<VecDeque<Option<DbError>>>,
    stack: StackLayer<PlainClient>,
}

impl Db {
    fn new(script: impl IntoIterator<Item = Option<DbError>>) -> Self {
        let reads = RetryConfig::from(3).retry_timeouts(true);
        Self {
            script: Mutex::new(script.into_iter().collect()),
            stack: Stack::plain_client("db").retry(reads).build().unwrap(),
        }
    }

    async fn query(&self, sql: &str, params: &[&(dyn Debug + Sync)]) -> Result<usize, DbError> {
        let next = self.script.lock().unwrap().pop_front();
        match next {
            None => Ok(sql.len() + params.len()),
            Some(Some(error)) => Err(error),
            Some(None) => std::future::pending().await,
        }
    }

    async fn count(&self, sql: &str) -> Result<usize, CallError<DbError>> {
        let params: &[&(dyn Debug + Sync)] = &[&7];
        let query = || self.query(sql, params);
        self.stack.run_if(DbError::is_transient, query).await
    }
}

#[async_trait::async_trait]
trait Names {
    async fn name(&self, sql: &str) -> anyhow::Result<String>;
}

#[async_trait::async_trait]
impl Names for Db {
    async fn name(&self, sql: &str) -> anyhow::Result<String> {
        let query = async || anyhow::Ok(self.query(sql, &[]).await?.to_string());
        self.stack.run(query).await.map_err(CallError::merge)
    }
}

#[tokio::test(start_paused = true)]
async fn transient_errors_and_timeouts_are_retried_in_a_task() {
    let db = Db::new([Some(DbError::Deadlock), None]);
    let task = tokio::spawn(async move {
        let sql = String::from("select");
        let count = db.count(&sql).await?;
        let boxed = || async { Ok::<_, BoxError>(db.query(&sql, &[]).await?) };
        let other = db.stack.run_if(|error| error.is::<DbError>(), boxed).await;
        Ok::<_, BoxError>((
            count,
            other.map_err(CallError::merge)?,
            db.name(&sql).await?,
        ))
    });
    assert_eq!(task.await.unwrap().unwrap(), (7, 6, "6".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn results_may_borrow_in_a_task() {
    let task = tokio::spawn(async {
        let (db, text) = (Db::new([]), String::from("a b"));
        let word = async || text.split(' ').next().ok_or("empty");
        let found = db.stack.run_if(|error| error.is_empty(), word).await;
        let again = db.stack.run(word).await;
        [found.unwrap(), again.unwrap()].concat()
    });
    assert_eq!(task.await.unwrap(), "aa");
}

#[tokio::test(start_paused = true)]
async fn other_errors_end_the_call_and_leave_the_circuit_closed() {
    let db = Db::new([Some(DbError::Syntax); 200]);
    for left in (0..200).rev() {
        let result = db.count("selec").await;
        assert_eq!(result.outage(), None);
        assert_eq!(result.unwrap_err().inner(), Some(&DbError::Syntax));
        assert_eq!(db.script.lock().unwrap().len(), left);
    }
    assert_eq!(db.count("select").await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn transient_errors_open_the_circuit() {
    let db = Db::new([Some(DbError::Deadlock); 1000]);
    let mut not_run = 0;
    for _ in 0..100 {
        let before = db.script.lock().unwrap().len();
        let error = db.count("select").await.unwrap_err();
        if db.script.lock().unwrap().len() == before {
            not_run += 1;
            assert_eq!(error.outage(), Some(Executed::No));
            assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
        } else {
            assert_eq!(error.outage(), Some(Executed::Unknown));
        }
    }
    assert!(not_run > 0);
}

#[tokio::test(start_paused = true)]
async fn question_mark_keeps_the_cause() {
    enum AppError {
        Db(CallError<DbError>),
    }
    impl From<CallError<DbError>> for AppError {
        fn from(error: CallError<DbError>) -> Self {
            Self::Db(error)
        }
    }
    let db = Db::new([Some(DbError::Syntax); 3].into_iter().chain([None; 3]));
    let error = async { anyhow::Ok(db.count("").await?) }.await.unwrap_err();
    assert_eq!(error.to_string(), "Syntax");
    assert_eq!(error.root_cause().downcast_ref(), Some(&DbError::Syntax));
    let error = async { Ok::<_, BoxError>(db.count("").await?) }.await;
    assert!(error.unwrap_err().source().unwrap().is::<DbError>());
    let Err(AppError::Db(error)) = async { Ok(db.count("").await?) }.await else {
        panic!("the query succeeded")
    };
    assert_matches!(error.into_error(), Error::Inner(DbError::Syntax));
    assert!(db.name("").await.unwrap_err().is::<Rejection>());
}

#[tokio::test(start_paused = true)]
async fn closure_may_change_its_state_and_need_not_be_send() {
    let (db, mut numbers, calls) = (Db::new([]), Vec::new(), Rc::new(Cell::new(0)));
    let result = db.stack.run(|| {
        numbers.push(Attempt::current().unwrap().number());
        async { Err::<(), _>(calls.replace(calls.get() + 1)) }
    });
    assert_eq!(result.await.unwrap_err().inner(), Some(&2));
    assert_eq!(numbers, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_a_call_with_a_hedge() {
    let (db, began) = (Arc::new(Db::new([None; 9])), tokio::time::Instant::now());
    let stack = Stack::plain_client("db").deadline(Duration::from_secs(2));
    let stack = stack.hedge(HedgeConfig::default()).build().unwrap();
    let task = tokio::spawn(async move { stack.run(|| db.query("", &[])).await });
    assert_eq!(task.await.unwrap().outage(), Some(Executed::Unknown));
    assert_eq!(began.elapsed(), Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn own_layers_see_each_call_and_each_attempt() {
    let (calls, attempts) = (Cell::new(0), Cell::new(0));
    let stack = Stack::plain_client("db")
        .retry(3)
        .around_call(MapRequestLayer::new(|()| calls.set(calls.get() + 1)))
        .around_attempt(MapRequestLayer::new(|()| attempts.set(attempts.get() + 1)));
    let (db, stack) = (Db::new([Some(DbError::Deadlock)]), stack.build().unwrap());
    stack.run(|| db.query("", &[])).await.unwrap();
    assert_eq!((calls.get(), attempts.get()), (1, 2));
}
