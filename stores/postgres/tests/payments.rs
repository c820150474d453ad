//! A payments route over the real layer. Its process ends at the worst moments.

mod support;

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Router};
use deadpool_postgres::Pool;
use http_body_util::BodyExt as _;
use mainstay::error;
use mainstay::http::{RecordResponse, RespondLayer};
use mainstay::idempotency::{Execution, IdempotencyConfig, IdempotencyLayer};
use mainstay_postgres::{Database, PostgresStore};
use support::{Postgres, pool};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::sleep;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

/// The moment at which the process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    BeforeCommit,
    AfterCommit,
    Never,
}

#[derive(Clone)]
struct Payments {
    pool: Pool,
    store: PostgresStore,
    end: End,
    /// Gets a message when the process should end.
    reached: Sender<()>,
}

impl Payments {
    async fn charge(&self, execution: &Execution) -> Result<Response, BoxError> {
        let mut connection = self.pool.get().await?;
        let transaction = connection.transaction().await?;
        let insert = "INSERT INTO charges DEFAULT VALUES RETURNING id";
        let id: i64 = transaction.query_one(insert, &[]).await?.get(0);
        let response = (StatusCode::CREATED, format!("charge {id}")).into_response();
        let (response, record) = RecordResponse::default().record(response).await;
        let finished = self
            .store
            .finish_in(&transaction, execution.claim(), record);
        finished.await?;
        self.ends_at(End::BeforeCommit).await;
        transaction.commit().await?;
        self.ends_at(End::AfterCommit).await;
        Ok(response.into_response())
    }

    async fn ends_at(&self, end: End) {
        if self.end == end {
            self.reached.send(()).await.unwrap();
            std::future::pending::<()>().await;
        }
    }
}

async fn charge(
    State(payments): State<Payments>,
    Extension(execution): Extension<Execution>,
) -> Response {
    let failed = |error: BoxError| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    let charged = payments.charge(&execution).await;
    charged.map_err(failed).into_response()
}

/// Starts the service as a new process would.
fn app(postgres: &Postgres, end: End, reached: Sender<()>) -> Router {
    let pool = pool(postgres.server.address(), 4);
    let store = PostgresStore::new(&Database::new(pool.clone()));
    // A failed charge was rolled back, so it may run again.
    let config = IdempotencyConfig::at_least_once()
        .lease(Duration::from_secs(1))
        .store_timeout(Duration::from_millis(500));
    let layer = IdempotencyLayer::http("payments", config, store.clone()).unwrap();
    let layers = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer.single_tenant())
        .layer(error::layer());
    let payments = Payments {
        pool,
        store,
        end,
        reached,
    };
    let routes = Router::new().route("/charges", post(charge));
    routes.with_state(payments).layer(layers)
}

async fn request(app: &Router) -> (StatusCode, String, bool) {
    let request = Request::post("/charges").header("idempotency-key", "order-7");
    let request = request.body(Body::empty()).unwrap();
    let response = app.clone().oneshot(request).await.unwrap();
    let (status, is_replay) = (
        response.status(),
        response.headers().contains_key("idempotency-replayed"),
    );
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (
        status,
        String::from_utf8_lossy(&body).into_owned(),
        is_replay,
    )
}

/// Runs a request in a process of its own, which ends when the handler gets to `end`.
async fn crash(postgres: &Postgres, end: End) {
    let process = Runtime::new().unwrap();
    let (reached, mut ends) = channel(1);
    let app = app(postgres, end, reached);
    process.spawn(async move { request(&app).await });
    ends.recv().await.unwrap();
    process.shutdown_background();
}

/// Creates the tables, and returns the number of charges when it is called.
async fn charges(postgres: &Postgres) -> impl AsyncFn() -> i64 {
    postgres.database().await;
    let client = postgres.pool().get().await.unwrap();
    let table = "CREATE TABLE charges (id bigserial PRIMARY KEY)";
    client.batch_execute(table).await.unwrap();
    async move || {
        let count = "SELECT count(*) FROM charges";
        client.query_one(count, &[]).await.unwrap().get(0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn charge_is_replayed_after_a_crash_past_its_commit() {
    let postgres = Postgres::start().await;
    let charges = charges(&postgres).await;
    crash(&postgres, End::AfterCommit).await;
    assert_eq!(charges().await, 1);

    let app = app(&postgres, End::Never, channel(1).0);
    for _ in 0..2 {
        let expected = (StatusCode::CREATED, "charge 1".to_owned(), true);
        assert_eq!(request(&app).await, expected);
    }
    assert_eq!(charges().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn charge_runs_again_after_a_crash_before_its_commit() {
    let postgres = Postgres::start().await;
    let charges = charges(&postgres).await;
    crash(&postgres, End::BeforeCommit).await;

    // The key is claimed until the lease of the lost execution ends.
    let app = app(&postgres, End::Never, channel(1).0);
    assert_eq!(request(&app).await.0, StatusCode::CONFLICT);
    assert_eq!(charges().await, 0);
    sleep(Duration::from_millis(1100)).await;
    let (status, _, is_replay) = request(&app).await;
    assert_eq!((status, is_replay), (StatusCode::CREATED, false));
    assert!(request(&app).await.2);
    assert_eq!(charges().await, 1);
}
