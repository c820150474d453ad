//! A handler that ignores a timeout of `finish_in` commits nothing, with each driver.

use std::assert_matches;
use std::sync::mpsc;
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay::idempotency::{Claim, Store as _};
use mainstay_postgres::{Database, Error, PostgresStore};
use tokio::task::spawn_blocking;
use tokio::time;

use super::support::Postgres;
use super::{claim, count, eventually, record};

/// Only the test's clock reaches this limit, so the server never ends the wait for a lock.
const LIMIT: Duration = Duration::from_secs(600);
const CHARGE: &str = "INSERT INTO charges DEFAULT VALUES";
const WAITING: &str = "pg_locks WHERE NOT granted";

struct Fixture {
    store: PostgresStore,
    pool: Pool,
    postgres: Postgres,
}

/// A call of `finish_in` that waits for a rival: another transaction that has finished the key.
#[derive(Clone, Copy, Debug)]
struct Case {
    /// The handler makes the call in a savepoint, and rolls that back after the error.
    is_nested: bool,
    /// The call fails on the server if the rival commits. Otherwise it succeeds too late.
    rival_commits: bool,
}

impl Fixture {
    /// Runs `handler` in each case, and asserts that it commits neither a charge nor a result.
    async fn check(handler: impl AsyncFn(&Self, &Claim, Case)) {
        let postgres = Postgres::start().await;
        let pool = postgres.patient_pool();
        let database = Database::new(pool.clone()).time_limit(LIMIT);
        database.migrate().await.unwrap();
        let admin = pool.get().await.unwrap();
        let create = "CREATE TABLE charges ()";
        admin.batch_execute(create).await.unwrap();
        let fixture = Self {
            store: PostgresStore::new(&database),
            pool,
            postgres,
        };
        for is_nested in [true, false] {
            for rival_commits in [true, false] {
                let case = Case {
                    is_nested,
                    rival_commits,
                };
                let claim = claim();
                fixture.store.claim(&claim).await.unwrap();
                handler(&fixture, &claim, case).await;
                assert_eq!(count(&admin, "charges").await, 0, "{case:?}");
                let stored = fixture.store.stored(&claim).await.unwrap();
                assert_eq!(stored, rival_commits.then(|| record("rival")), "{case:?}");
            }
        }
    }

    /// Lets `call` time out while it waits for the rival, and then ends the rival.
    async fn time_out(
        &self,
        claim: &Claim,
        case: Case,
        call: impl Future<Output = Result<(), Error>>,
    ) {
        let mut client = self.pool.get().await.unwrap();
        let admin = self.pool.get().await.unwrap();
        let rival = client.transaction().await.unwrap();
        let finished = self.store.finish_in(&rival, claim, record("rival"));
        finished.await.unwrap();
        // A paused clock stands still while a blocking task runs. So a slow server cannot miss the
        // second for which the call waits with `sqlx`.
        let (clock_stop, stopped) = mpsc::channel::<()>();
        spawn_blocking(move || stopped.recv().ok());
        let end_rival = async {
            eventually(async || count(&admin, WAITING).await == 1).await;
            time::pause();
            time::advance(LIMIT + Duration::from_secs(1)).await;
            if case.rival_commits {
                rival.commit().await.unwrap();
            } else {
                rival.rollback().await.unwrap();
            }
        };
        let (finished, ()) = tokio::join!(Box::pin(call), end_rival);
        time::resume();
        drop(clock_stop);
        assert_matches!(finished, Err(Error::TimedOut(_)));
    }
}

#[tokio::test]
async fn timeout_aborts_a_transaction_of_tokio_postgres() {
    let handler = async |fixture: &Fixture, claim: &Claim, case: Case| {
        let mut client = fixture.pool.get().await.unwrap();
        let mut outer = client.transaction().await.unwrap();
        outer.batch_execute(CHARGE).await.unwrap();
        if case.is_nested {
            let nested = outer.transaction().await.unwrap();
            let call = fixture.store.finish_in(&nested, claim, record("late"));
            fixture.time_out(claim, case, call).await;
            nested.rollback().await.ok();
        } else {
            let call = fixture.store.finish_in(&outer, claim, record("late"));
            fixture.time_out(claim, case, call).await;
        }
        outer.batch_execute(CHARGE).await.ok();
        outer.commit().await.ok();
    };
    Box::pin(Fixture::check(handler)).await;
}

#[tokio::test]
async fn timeout_aborts_a_transaction_of_sqlx() {
    use sqlx::{Connection as _, Executor as _, PgConnection};

    let handler = async |fixture: &Fixture, claim: &Claim, case: Case| {
        let address = fixture.postgres.server.address();
        let url = format!("postgres://postgres@{address}/postgres");
        let mut connection = PgConnection::connect(&url).await.unwrap();
        let mut outer = connection.begin().await.unwrap();
        outer.execute(CHARGE).await.unwrap();
        if case.is_nested {
            let mut nested = outer.begin().await.unwrap();
            let call = fixture
                .store
                .finish_in_sqlx_0_9(&mut nested, claim, record("late"));
            fixture.time_out(claim, case, call).await;
            nested.rollback().await.ok();
        } else {
            let call = fixture
                .store
                .finish_in_sqlx_0_9(&mut outer, claim, record("late"));
            fixture.time_out(claim, case, call).await;
        }
        outer.execute(CHARGE).await.ok();
        outer.commit().await.ok();
    };
    Box::pin(Fixture::check(handler)).await;
}
