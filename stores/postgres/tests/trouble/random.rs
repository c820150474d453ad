//! Payments while replies are lost, tables are locked and a synchronous standby stalls.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Router};
use futures::future::join_all;
use http_body_util::BodyExt as _;
use mainstay::http::{RecordResponse, RespondLayer};
use mainstay::idempotency::{Capture, Execution, IdempotencyConfig, IdempotencyLayer, Stored};
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::{Database, Driver, Error, PostgresStore};
use mainstay_store_tests::{Proxy, rounds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, IsolationLevel};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use super::support::{Postgres, pool};
use super::{count, sqlx_pool, stall};

const CHARGE: &str = "INSERT INTO charges (name) VALUES ($1) RETURNING id";

#[derive(Clone)]
struct Replica<P> {
    pool: P,
    keys: PostgresStore<P>,
    outbox: Outbox<P>,
}

/// One try of a handler's transaction, with the driver of `P`.
trait Charge {
    fn charge(
        &self,
        execution: &Execution,
        name: &str,
    ) -> impl Future<Output = Result<Response, BoxError>> + Send;
}

async fn created(id: i64) -> (Response, Stored) {
    let response = (StatusCode::CREATED, id.to_string()).into_response();
    let (response, record) = RecordResponse::default().record(response).await;
    (response.into_response(), record)
}

impl Charge for Replica<deadpool_postgres::Pool> {
    async fn charge(&self, execution: &Execution, name: &str) -> Result<Response, BoxError> {
        use IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};
        let level = [ReadCommitted, RepeatableRead, Serializable][rand::random_range(0..3)];
        let mut client = self.pool.get().await?;
        let transaction = client.build_transaction().isolation_level(level);
        let transaction = transaction.start().await?;
        let (response, record) =
            created(transaction.query_one(CHARGE, &[&name]).await?.get(0)).await;
        self.outbox
            .stage(&transaction, Message::new(name, ""))
            .await?;
        self.keys
            .finish_in(&transaction, execution.claim(), record)
            .await?;
        transaction.commit().await?;
        Ok(response)
    }
}

impl Charge for Replica<sqlx::PgPool> {
    async fn charge(&self, execution: &Execution, name: &str) -> Result<Response, BoxError> {
        let mut transaction = self.pool.begin().await?;
        let id = sqlx::query_scalar(CHARGE).bind(name);
        let (response, record) = created(id.fetch_one(&mut *transaction).await?).await;
        self.outbox
            .stage_sqlx_0_9(&mut transaction, Message::new(name, ""))
            .await?;
        self.keys
            .finish_in_sqlx_0_9(&mut transaction, execution.claim(), record)
            .await?;
        transaction.commit().await?;
        Ok(response)
    }
}

/// Returns a service that retries each transaction until one has committed.
fn app<P: Driver>(pool: P) -> Router
where
    Replica<P>: Charge,
{
    let database = Database::new(pool.clone()).time_limit(Duration::from_secs(1));
    let (keys, outbox) = (PostgresStore::new(&database), Outbox::new(&database));
    // No key is taken over, so a claim that is not released blocks its request for good.
    let config = IdempotencyConfig::at_most_once().lease(Duration::from_secs(3));
    let config = config.store_timeout(Duration::from_millis(300));
    let layer = IdempotencyLayer::http("payments", config, keys.clone()).unwrap();
    let replica = Replica { pool, keys, outbox };
    let route = move |Extension(execution): Extension<Execution>, name: String| async move {
        loop {
            let error = match replica.charge(&execution, &name).await {
                Ok(response) => return response,
                Err(error) => error,
            };
            if let Some(Error::AlreadyFinished) = error.downcast_ref()
                && let Ok(Some(Stored::Record(it))) = replica.keys.stored(execution.claim()).await
            {
                let replay = Capture::<Response, BoxError>::replay(&RecordResponse::default(), it);
                return replay.unwrap().into_response();
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    let layers = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer.single_tenant())
        .layer(mainstay::error::layer());
    Router::new().route("/", post(route)).layer(layers)
}

/// Sends a payment to any replica until it succeeds. Returns the id of its charge.
async fn pay(apps: &[Router], name: &str) -> i64 {
    loop {
        let request = Request::post("/").header("idempotency-key", name);
        let request = request.body(Body::from(name.to_owned())).unwrap();
        let app = apps[rand::random_range(0..apps.len())].clone();
        let response = app.oneshot(request).await.unwrap();
        if response.status() == StatusCode::CREATED {
            let body = response.into_body().collect().await.unwrap().to_bytes();
            return String::from_utf8_lossy(&body).parse().unwrap();
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn disturb(admin: &Client, proxy: &Proxy, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    for round in 0..rounds(6) {
        sleep(Duration::from_millis(rng.random_range(100..400))).await;
        let length = Duration::from_millis(rng.random_range(400..2500));
        proxy.lose_replies(rng.random_range(2..12));
        match round % 3 {
            0 => sleep(length).await,
            1 => {
                let tables = [
                    "mainstay.idempotency",
                    "mainstay.outbox_messages",
                    "charges",
                ];
                let lock = format!("BEGIN; LOCK {}", tables[rng.random_range(0..3)]);
                // The server may end this transaction to resolve a deadlock.
                admin.batch_execute(&lock).await.ok();
                sleep(length).await;
                admin.batch_execute("ROLLBACK").await.unwrap();
            }
            _ => {
                stall(admin, true).await;
                sleep(length).await;
                stall(admin, false).await;
            }
        }
        proxy.heal();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_effect_happens_twice_and_no_request_stays_blocked() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let table = "CREATE TABLE charges (id bigserial PRIMARY KEY, name text NOT NULL)";
    admin.batch_execute(table).await.unwrap();
    let proxy = Proxy::new(postgres.server.address()).await;
    let apps = [
        app(pool(proxy.address(), 8)),
        app(sqlx_pool(proxy.address(), 8)),
    ];
    let seed = rand::random();
    println!("seed {seed}");

    let (end, has_ended) = watch::channel(false);
    let client = async |client: u8| {
        let mut paid = Vec::new();
        while !*has_ended.borrow() {
            let name = format!("order-{client}-{}", paid.len());
            let id = timeout(Duration::from_secs(60), pay(&apps, &name)).await;
            paid.push((id.unwrap_or_else(|_| panic!("{name} stays blocked")), name));
            sleep(Duration::from_millis(rand::random_range(0..200))).await;
        }
        paid
    };
    let faults = async {
        disturb(&admin, &proxy, seed).await;
        end.send_replace(true);
    };
    let (paid, ()) = tokio::join!(join_all((0..8).map(client)), faults);

    let mut paid = paid.concat();
    paid.sort();
    let charges = admin.query("SELECT id, name FROM charges ORDER BY id", &[]);
    let charges = charges.await.unwrap();
    let charges: Vec<(i64, String)> = charges.iter().map(|row| (row.get(0), row.get(1))).collect();
    assert_eq!(charges, paid);
    let messages = count(&admin, "mainstay.outbox_messages").await;
    assert_eq!(messages, i64::try_from(paid.len()).unwrap());
    println!(
        "{} payments in {:?} tries",
        paid.len(),
        paid.last().map(|last| last.0)
    );
}
