//! Sagas and barriers on a real server.

mod backlog;
mod barrier;
mod batches;
mod cost;
mod idle_polls;
mod kills;
mod log;
#[path = "../support/mod.rs"]
mod support;
mod trouble;

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::Database;
use mainstay_postgres::saga::{Barrier, PostgresLog, Verdict};
use mainstay_saga::{Runner, Saga, SagaConfig, StepContext, StepError};
use support::Postgres;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

type Sagas = Runner<i32, PostgresLog>;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const OPEN: &str = "mainstay.sagas WHERE status IN ('running', 'stuck')";

/// Starts a server with the tables of sagas, and a table of effects.
async fn server(settings: &[&str]) -> (Postgres, Database) {
    let postgres = Postgres::start_with(settings).await;
    let database = Database::new(postgres.pool());
    database.migrate_sagas().await.unwrap();
    let effects = "CREATE TABLE effects (saga integer, step text, change integer)";
    let client = postgres.pool().get().await.unwrap();
    client.batch_execute(effects).await.unwrap();
    (postgres, database)
}

fn sqlx_pool(address: SocketAddr, size: u32) -> sqlx::PgPool {
    let options = sqlx::postgres::PgPoolOptions::new().max_connections(size);
    let url = format!("postgres://postgres@{address}/postgres");
    let login: sqlx::postgres::PgConnectOptions = url.parse().unwrap();
    // PgBouncer rejects this parameter.
    options.connect_lazy_with(login.extra_float_digits(None))
}

fn config() -> SagaConfig {
    let short = Duration::from_millis(50);
    let config = SagaConfig::default().base_delay(short).max_delay(short * 4);
    config.poll_interval(short)
}

/// Three steps that do nothing.
fn empty() -> Saga<i32> {
    let (run, undo) = (async |_, order| Ok(order), async |_, _| Ok(()));
    let saga = Saga::new("checkout", 1).step("reserve", run, undo);
    saga.step("charge", run, undo).then("ship", run)
}

fn spawn(saga: Saga<i32>, log: &PostgresLog, config: SagaConfig) -> Sagas {
    let sagas = Runner::new(saga, log.clone(), config).unwrap();
    tokio::spawn(sagas.clone().run(pending()));
    sagas
}

/// A participant with a barrier. It declines the charge of each fifth order, and the shipment of
/// each seventh.
#[derive(Clone)]
struct Participant {
    pool: Pool,
    barrier: Barrier,
    /// The pause between the commit and the response.
    pause: Duration,
}

impl Participant {
    fn new(pool: Pool, pause: Duration) -> Self {
        let barrier = Barrier::new(&Database::new(pool.clone()), "shop").unwrap();
        Self {
            pool,
            barrier,
            pause,
        }
    }

    fn saga(&self) -> Saga<i32> {
        let call = |step, change| {
            let this = self.clone();
            move |context, order| this.clone().call(context, order, step, change)
        };
        let undo = |step| {
            let undo = call(step, -1);
            move |context, order| {
                let undone = undo(context, order);
                async { undone.await.map(drop) }
            }
        };
        Saga::new("checkout", 1)
            .step("reserve", call("reserve", 1), undo("reserve"))
            .step("charge", call("charge", 1), undo("charge"))
            .then("ship", call("ship", 1))
    }

    async fn call(
        self,
        context: StepContext,
        order: i32,
        step: &str,
        change: i32,
    ) -> Result<i32, StepError> {
        let (mut client, key) = (self.pool.get().await?, context.key());
        let transaction = client.transaction().await?;
        let declines = (step == "charge" && order % 5 == 0) || (step == "ship" && order % 7 == 0);
        let verdict = match change {
            1 if declines => {
                self.barrier.decline(&transaction, key).await?;
                Verdict::Closed
            }
            1 => self.barrier.run(&transaction, key).await?,
            _ if self.barrier.undo(&transaction, key).await? => Verdict::Act,
            _ => Verdict::Done,
        };
        if verdict == Verdict::Act {
            let insert = format!("INSERT INTO effects VALUES ({order}, '{step}', {change})");
            transaction.batch_execute(&insert).await?;
        }
        transaction.commit().await?;
        drop(client);
        sleep(self.pause).await;
        match verdict {
            Verdict::Closed => Err(StepError::declined_for_good("closed")),
            _ => Ok(order),
        }
    }
}

/// Waits until all orders have ended. Each must have the right status, and all effects or none.
async fn audit(admin: &Client, orders: i64) {
    eventually(async || count(admin, OPEN).await == 0).await;
    assert_eq!(count(admin, "mainstay.sagas").await, orders);
    let wrong = "mainstay.sagas s CROSS JOIN unnest('{reserve,charge,ship}'::text[]) n (step)
        LEFT JOIN (SELECT saga, step, sum(change), count(*) FROM effects GROUP BY 1, 2) e
            ON saga = id::integer AND e.step = n.step
        WHERE coalesce(sum, 0) <> (status = 'done')::integer OR count > 2
            OR (status = 'done') <> (id::integer % 5 > 0 AND id::integer % 7 > 0)";
    assert_eq!(count(admin, wrong).await, 0);
}

async fn count(client: &Client, rows: &str) -> i64 {
    let count = format!("SELECT count(*) FROM {rows}");
    client.query_typed_one(&count, &[]).await.unwrap().get(0)
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let latest = Instant::now() + Duration::from_secs(120);
    while !condition().await {
        assert!(Instant::now() < latest, "it did not happen in time");
        sleep(Duration::from_millis(30)).await;
    }
}
