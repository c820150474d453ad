//! A pool recovers from slow connection attempts and dead connections. A timeout names its cause.

use std::assert_matches;
use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::http::{Request, StatusCode};
use axum::routing::{MethodRouter, post};
use axum::{Router, body::Body};
use deadpool_postgres::{Manager, Pool};
use futures::future::join_all;
use mainstay::Rejection;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, Store as _};
use mainstay_postgres::{Database, Driver, Error, PostgresStore};
use mainstay_store_tests::{Distance, Route, Weather};
use metrics_util::debugging::DebuggingRecorder;
use test_support::Events;
use tokio::time::{sleep, timeout};
use tokio_postgres::NoTls;
use tower::ServiceExt as _;

use super::support::{Postgres, config, pool};
use super::{claim, count, eventually, sqlx_pool, stall};

const IMPATIENT: Duration = Duration::from_millis(50);

async fn is_served<P: Driver>(store: &PostgresStore<P>, time_limit: Duration) -> bool {
    matches!(timeout(time_limit, store.claim(&claim())).await, Ok(Ok(_)))
}

#[tokio::test]
async fn connection_attempt_outlasts_its_caller_and_joins_the_pool() {
    async fn check(pool: impl Driver, route: &Route) {
        let store = PostgresStore::new(&Database::new(pool));
        let logins = route.logins();
        for _ in 0..5 {
            is_served(&store, IMPATIENT).await;
        }
        assert!(is_served(&store, Duration::from_secs(30)).await);
        assert_eq!(route.logins() - logins, 1);
    }

    let postgres = Postgres::start().await;
    postgres.database().await;
    let distance = Distance {
        login: Duration::from_millis(400),
        ..Distance::default()
    };
    let route = Route::new(postgres.server.address(), distance).await;
    check(pool(route.address(), 1), &route).await;
    check(sqlx_pool(route.address(), 1), &route).await;
}

/// Otherwise each claim of a full queue would waste its connection, and the queue would stay full.
#[tokio::test]
async fn claim_leaves_the_queue_if_it_could_not_end_in_time() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let distance = Distance {
        round_trip: Duration::from_millis(150),
        ..Distance::default()
    };
    let route = Route::new(postgres.server.address(), distance).await;
    let pool = pool(route.address(), 1);
    let store = PostgresStore::new(&Database::new(pool.clone()));
    store.claim(&claim()).await.unwrap();
    let _held = pool.get().await.unwrap();

    let config = IdempotencyConfig::at_most_once().store_timeout(Duration::from_secs(1));
    let once = IdempotencyLayer::http("payments", config, store).unwrap();
    let app = Router::new().route("/", post(()));
    let app = app.layer(mainstay::http::route(once.single_tenant()));
    let request = Request::post("/").header("idempotency-key", "k");
    let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
    let rejection: Rejection = response.unwrap().extensions_mut().remove().unwrap();
    let cause = rejection.source().unwrap().downcast_ref();
    assert_matches!(cause, Some(Error::TimedOut(_)), "{rejection:?}");
}

/// Each wait for the pool is three times the `store_timeout`, for longer than the lease.
#[tokio::test]
async fn handler_keeps_its_key_on_a_pool_that_stays_busy() {
    const LEASE: Duration = Duration::from_secs(6);
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    let postgres = Postgres::start().await;
    let other = PostgresStore::new(&postgres.database().await);
    let pool = pool(postgres.server.address(), 1);
    let busy = PostgresStore::new(&Database::new(pool.clone()));
    busy.claim(&claim()).await.unwrap();
    let request = || {
        let request = Request::post("/").header("idempotency-key", "k");
        request.body(Body::empty()).unwrap()
    };
    let app = |store, handler: MethodRouter| {
        let config = IdempotencyConfig::at_least_once().lease(LEASE);
        let config = config.store_timeout(Duration::from_millis(400));
        let once = IdempotencyLayer::http("payments", config, store).unwrap();
        let keys = mainstay::http::route(once.single_tenant());
        Router::new().route("/", handler).layer(keys)
    };

    let fill_the_pool = async move || {
        HAS_RUN.store(true, Relaxed);
        for _ in 0..7 {
            let pool = pool.clone();
            tokio::spawn(async move {
                while let Ok(_held) = pool.get().await {
                    sleep(Duration::from_millis(200)).await;
                }
            });
        }
        sleep(LEASE + Duration::from_secs(1)).await;
        StatusCode::CREATED
    };
    let busy = app(busy, post(fill_the_pool));
    let mut first = None;
    // On a busy machine, the claim can time out before the handler has filled the pool.
    eventually(async || {
        first = Some(busy.clone().oneshot(request()).await.unwrap());
        HAS_RUN.load(Relaxed)
    })
    .await;
    assert_eq!(first.unwrap().status(), StatusCode::CREATED);

    let other = app(other, post(StatusCode::IM_A_TEAPOT));
    eventually(async || {
        let status = other.clone().oneshot(request()).await.unwrap().status();
        assert_ne!(status, StatusCode::IM_A_TEAPOT, "it ran twice");
        status == StatusCode::CREATED
    })
    .await;
}

/// The wait is longer than the timeout of a stalled checkout, and the queue never gets shorter.
#[tokio::test]
async fn operations_keep_their_position_in_the_pools_queue() {
    async fn check<F>(pool: impl Driver, query: impl Fn() -> F)
    where
        F: Future<Output = ()>,
    {
        let database = Database::new(pool).time_limit(Duration::from_secs(20));
        let store = PostgresStore::new(&database);
        let queries = join_all((0..24).map(|_| async {
            loop {
                query().await;
            }
        }));
        let claims = async {
            sleep(IMPATIENT).await;
            join_all((0..8).map(|_| is_served(&store, Duration::MAX))).await
        };
        tokio::select! {
            _ = queries => unreachable!("they never end"),
            served = claims => assert_eq!(served, [true; 8]),
        }
    }

    const QUERY: Duration = Duration::from_millis(250);
    let postgres = Postgres::start().await;
    postgres.database().await;
    let manager = Manager::new(config(postgres.server.address()), NoTls);
    let deadpool = Pool::builder(manager).max_size(1).build().unwrap();
    let sqlx = sqlx_pool(postgres.server.address(), 1);
    tokio::join!(
        check(deadpool.clone(), || async {
            let _client = deadpool.get().await;
            sleep(QUERY).await;
        }),
        check(sqlx.clone(), || async {
            let _connection = sqlx.acquire().await;
            sleep(QUERY).await;
        }),
    );
}

/// A service with few calls must not spend one of them on each dead connection.
#[tokio::test]
async fn one_silent_connection_replaces_all_idle_ones() {
    async fn check(pool: impl Driver, route: &Route, size: impl Fn() -> usize) {
        let database = Database::new(pool).time_limit(Duration::from_secs(2));
        let store = PostgresStore::new(&database);
        let time_limit = Duration::from_secs(30);
        while size() < 6 {
            join_all((0..6).map(|_| is_served(&store, time_limit))).await;
        }
        // `sqlx` tests the connections that return.
        sleep(Duration::from_millis(200)).await;
        route.set(Weather::BlackHole);
        assert!(!is_served(&store, IMPATIENT).await);
        route.set(Weather::Clear);
        eventually(async || size() == 0).await;
        assert!(is_served(&store, time_limit).await);
    }

    let postgres = Postgres::start().await;
    postgres.database().await;
    let route = async || Route::new(postgres.server.address(), Distance::default()).await;
    let routes = [route().await, route().await];
    let deadpool = pool(routes[0].address(), 6);
    let sqlx = sqlx_pool(routes[1].address(), 6);
    tokio::join!(
        check(deadpool.clone(), &routes[0], || deadpool.status().size),
        check(sqlx.clone(), &routes[1], || sqlx.size() as usize),
    );
}

#[tokio::test]
async fn only_a_claim_with_an_unconfirmed_commit_needs_a_release() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let pool = pool(postgres.server.address(), 1);
    let store = PostgresStore::new(&Database::new(pool.clone()));
    let unsent = claim();
    let held = pool.get().await.unwrap();
    assert!(timeout(IMPATIENT, store.claim(&unsent)).await.is_err());
    assert!(!store.may_have_granted(&unsent));
    drop(held);

    stall(&admin, true).await;
    let is_stalled =
        async || count(&admin, "pg_stat_activity WHERE wait_event = 'SyncRep'").await > 0;
    let mut committing = claim();
    loop {
        tokio::select! {
            claimed = store.claim(&committing) => drop(claimed.unwrap()),
            () = eventually(&is_stalled) => break,
        }
        // The server had not read its new settings yet.
        committing = claim();
    }
    assert!(store.may_have_granted(&committing));
}

#[tokio::test]
async fn timeout_names_the_pool_or_the_server() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let logs = Events::capture();
    let pool = pool(postgres.server.address(), 1);
    let store = PostgresStore::new(&Database::new(pool.clone()));
    let measured = || {
        let rows = recorder.snapshotter().snapshot().into_vec().into_iter();
        let names = rows.map(|(key, ..)| key.key().to_string());
        names.collect::<Vec<_>>().join("\n")
    };

    let held = pool.get().await.unwrap();
    for _ in 0..3 {
        assert!(!is_served(&store, IMPATIENT).await);
    }
    assert_eq!(logs.warnings_with("for a connection of the pool").len(), 1);
    assert_eq!(logs.warnings_with("for a response of PostgreSQL").len(), 0);
    let names = measured();
    assert!(names.contains("timeouts_total, [operation = claim, waited_for = pool]"));
    assert!(names.contains("errors_total, [operation = claim, error = timed_out]"));
    assert!(!names.contains("waited_for = server"), "{names}");

    drop(held);
    let sqlx = sqlx_pool(postgres.server.address(), 1);
    drop(sqlx.acquire().await.unwrap());
    eventually(async || sqlx.num_idle() == 1).await;
    postgres.server.pause();
    assert!(!is_served(&store, Duration::from_secs(1)).await);
    assert_eq!(logs.warnings_with("for a response of PostgreSQL").len(), 1);
    assert!(measured().contains("[operation = claim, waited_for = server]"));

    // Here, the hang is met in the pool's test of its connection.
    let store = PostgresStore::new(&Database::new(sqlx));
    assert!(!is_served(&store, Duration::from_secs(1)).await);
    assert_eq!(logs.warnings_with("for a response of PostgreSQL").len(), 2);
    // Only the warning about the pool has this advice.
    assert_eq!(logs.warnings_with("Production set-up").len(), 1);
}
