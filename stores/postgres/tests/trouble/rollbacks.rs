//! The layer stores no success whose transaction was rolled back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::body::Body;
use axum::http::{Request, StatusCode};
use axum::response::IntoResponse as _;
use axum::routing::post;
use axum::{Extension, Router};
use deadpool_postgres::Pool;
use mainstay::http::{RecordResponse, RespondLayer};
use mainstay::idempotency::{Claimed, Execution, Fenced, IdempotencyConfig, IdempotencyLayer};
use mainstay::idempotency::{Store as _, Stored, Tombstone};
use mainstay_postgres::{Database, PostgresStore};
use tower::{ServiceBuilder, ServiceExt as _};

use super::support::Postgres;
use super::{claim, count, duplicate, record};

/// Charges, and loses the charge as `fault` describes. It uses another store than the layer.
async fn charge(pool: &Pool, execution: &Execution, fault: &str) {
    let store = PostgresStore::new(&Database::new(pool.clone()));
    let response = StatusCode::CREATED.into_response();
    let (_, record) = RecordResponse::default().record(response).await;
    let mut client = pool.get().await.unwrap();
    let mut outer = client.transaction().await.unwrap();
    let nested = outer.transaction().await.unwrap();
    let insert = "INSERT INTO charges DEFAULT VALUES";
    nested.batch_execute(insert).await.unwrap();
    let finished = store.finish_in(&nested, execution.claim(), record);
    finished.await.unwrap();
    match fault {
        "savepoint" => nested.rollback().await.unwrap(),
        _ => nested.commit().await.unwrap(),
    }
    match fault {
        "rollback" | "declined" => return outer.rollback().await.unwrap(),
        "ignored" => _ = outer.batch_execute("SELECT 1 / 0").await.unwrap_err(),
        _ => {}
    }
    outer.commit().await.unwrap();
}

/// Returns a service. Its first request has the `fault`.
fn app(pool: Pool, fault: &'static str) -> Router {
    let store = PostgresStore::new(&Database::new(pool.clone()));
    let layer = IdempotencyLayer::http("payments", IdempotencyConfig::at_least_once(), store);
    let is_first = Arc::new(AtomicBool::new(true));
    let route = move |Extension(execution): Extension<Execution>| async move {
        let is_first = is_first.swap(false, Relaxed);
        charge(&pool, &execution, if is_first { fault } else { "" }).await;
        let status = match fault {
            "declined" => StatusCode::PAYMENT_REQUIRED,
            _ => StatusCode::CREATED,
        };
        (status, [("x-not-in-the-record", "1")])
    };
    let layers = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer.unwrap().single_tenant())
        .layer(mainstay::error::layer());
    Router::new().route("/", post(route)).layer(layers)
}

#[tokio::test]
async fn success_without_its_commit_is_rejected_and_runs_again() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    admin
        .batch_execute("CREATE TABLE charges ()")
        .await
        .unwrap();
    let send = async |app: &Router, key| {
        let request = Request::post("/").header("idempotency-key", key);
        let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
        let response = response.await.unwrap();
        let is_replay = response.headers().contains_key("idempotency-replayed");
        (response.status(), is_replay)
    };
    for (fault, before) in ["ignored", "savepoint", "rollback"].into_iter().zip(0..) {
        let app = app(postgres.pool(), fault);
        assert!(!send(&app, fault).await.0.is_success(), "{fault}");
        assert_eq!(count(&admin, "charges").await, before);
        for is_replay in [false, true] {
            assert_eq!(send(&app, fault).await, (StatusCode::CREATED, is_replay));
        }
        assert_eq!(count(&admin, "charges").await, before + 1);
    }
    let app = app(postgres.pool(), "declined");
    for is_replay in [false, true] {
        let expected = (StatusCode::PAYMENT_REQUIRED, is_replay);
        assert_eq!(send(&app, "declined").await, expected);
    }

    // Other formats, and a transaction of another driver that never ran the call.
    let store = PostgresStore::new(&postgres.database().await);
    for (result, is_stored) in [
        (record("charged"), false),
        (record(""), false),
        (record("declined"), true),
        (Stored::Tombstone(Tombstone::Unrecordable), true),
    ] {
        let claim = claim();
        store.claim(&claim).await.unwrap();
        drop(store.finish_call(&claim, record("charged")));
        // The layer sends a result again if the reply was lost.
        for _ in 0..2 {
            let finished = store.finish(&claim, result.clone()).await.unwrap();
            assert_eq!(finished == Fenced::Applied, is_stored);
        }
        let expected = if is_stored {
            Claimed::Done(result)
        } else {
            Claimed::OutcomeUnknown { attempt: 1 }
        };
        assert_eq!(store.claim(&duplicate(&claim)).await.unwrap(), expected);
    }
}
