//! The README's payment that is committed once.

use mainstay_postgres::Database;
use mainstay_store_tests::{Proxy, postgres};
use tokio::time::sleep;
use tower::ServiceExt as _;

use crate::{PATIENCE, pool};

include!(concat!(env!("OUT_DIR"), "/payment.rs"));

const TABLE: &str = "CREATE TABLE charges (id bigserial, cents int)";

async fn shop(pool: &Pool) -> Router {
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    let payments = Payments {
        pool: pool.clone(),
        store: PostgresStore::new(&database),
    };
    app(payments).unwrap()
}

/// Always sends the same key, and sends it again while the request is in flight or the store is
/// slow. Returns the status, and whether it was a replay.
async fn order(app: &Router, path: &str) -> (u16, bool) {
    let settled = async {
        loop {
            let request = Request::post(path).header("idempotency-key", "order-7");
            let request = request.extension(User("ann".into()));
            let request = request.body(axum::body::Body::empty()).unwrap();
            let response = app.clone().oneshot(request).await.unwrap();
            if !matches!(response.status().as_u16(), 409 | 503) {
                let is_replay = response.headers().contains_key("idempotency-replayed");
                return (response.status().as_u16(), is_replay);
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, settled).await.unwrap()
}

async fn rows(pool: &Pool, query: &str) -> u64 {
    pool.get().await.unwrap().execute(query, &[]).await.unwrap()
}

async fn until_blocked(pool: &Pool) {
    while rows(pool, "SELECT FROM pg_locks WHERE NOT granted").await == 0 {
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn key_stays_free_after_a_404_and_a_failed_charge() {
    let engine = postgres(&[]).await;
    let pool = pool(&engine).await;
    let app = shop(&pool).await;
    assert_eq!(order(&app, "/refunds").await, (404, false));
    assert_eq!(order(&app, "/charges").await, (500, false), "no table");

    rows(&pool, TABLE).await;
    assert_eq!(order(&app, "/charges").await, (201, false));
    assert_eq!(order(&app, "/charges").await, (201, true));

    let without_key = Request::post("/charges").body(axum::body::Body::empty());
    let response = app.oneshot(without_key.unwrap()).await.unwrap();
    assert_eq!(response.status(), 400);
    assert_eq!(rows(&pool, "SELECT FROM charges").await, 1);
}

#[tokio::test]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn charge_commits_once_after_a_silent_failover() {
    let engine = postgres(&[]).await;
    let direct = pool(&engine).await;
    let proxy = Proxy::new(engine.server.address()).await;
    let url = format!("postgres://postgres@{}/postgres", proxy.address());
    let app = shop(&mainstay_store_examples::pool(&url, 10).unwrap()).await;
    rows(&direct, TABLE).await;
    let blocker = direct.get().await.unwrap();
    blocker.batch_execute("BEGIN; LOCK charges").await.unwrap();
    let fail_over = async {
        until_blocked(&direct).await;
        proxy.silence();
        blocker.batch_execute("COMMIT").await.unwrap();
    };
    let (response, ()) = tokio::join!(order(&app, "/charges"), fail_over);
    assert_eq!(response, (201, false));
    assert_eq!(rows(&direct, "SELECT FROM charges").await, 1);
}

#[tokio::test]
async fn slow_charge_commits_once_after_its_client_has_left() {
    let engine = postgres(&[]).await;
    let pool = pool(&engine).await;
    let app = shop(&pool).await;
    rows(&pool, TABLE).await;
    let blocker = pool.get().await.unwrap();
    blocker.batch_execute("BEGIN; LOCK charges").await.unwrap();
    tokio::select! {
        response = order(&app, "/charges") => panic!("the lock did not block {response:?}"),
        () = until_blocked(&pool) => {}
    }

    blocker.batch_execute("COMMIT").await.unwrap();
    assert_eq!(order(&app, "/charges").await, (201, true));
    assert_eq!(rows(&pool, "SELECT FROM charges").await, 1);
}
