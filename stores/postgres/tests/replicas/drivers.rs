//! Both drivers in handlers of axum, behind poolers in transaction mode.

use std::assert_matches;
use std::net::{SocketAddr, TcpListener};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::Request;
use axum::routing::get;
use futures::future::join_all;
use http_body_util::BodyExt as _;
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool};
use tower::ServiceExt as _;

use super::support::Pooler;
use super::{LONG, Node, SHORT, config, pool, waiting};

const INSERT: &str = "INSERT INTO notes VALUES ($1)";
const SELECT: &str = "SELECT count(*) = 1 AND pg_is_in_recovery() FROM notes WHERE n = $1";

/// A handler compiles only if its future is `Send`. The closures borrow, as those of users do.
async fn with_tokio_postgres(State(db): State<Replicas>, Path(n): Path<i32>) -> String {
    let (mut seen, select) = (Position::default(), SELECT.to_owned());
    let written = db.write(&mut seen, async |client| {
        let transaction = client.transaction().await?;
        transaction.execute(INSERT, &[&n]).await?;
        transaction.commit().await
    });
    written.await.unwrap();
    let row = db.read(&mut seen, async |client| {
        let transaction = client.transaction().await?;
        transaction.query_one(&select, &[&n]).await
    });
    row.await.unwrap().get::<_, bool>(0).to_string()
}

async fn with_sqlx(State(db): State<Replicas<PgPool>>, Path(n): Path<i32>) -> String {
    let (mut seen, select) = (Position::default(), SELECT.to_owned());
    let written = db.write(&mut seen, async |connection| {
        let mut transaction = connection.begin().await?;
        let insert = sqlx::query(INSERT).persistent(false).bind(n);
        insert.execute(&mut *transaction).await?;
        transaction.commit().await
    });
    written.await.unwrap();
    let found = db.read(&mut seen, async |connection| {
        let mut transaction = connection.begin().await?;
        let select = sqlx::query_scalar(sqlx::AssertSqlSafe(select))
            .persistent(false)
            .bind(n);
        Ok::<bool, Error>(select.fetch_one(&mut *transaction).await?)
    });
    found.await.unwrap().to_string()
}

pub(super) fn sqlx_pool(address: SocketAddr) -> PgPool {
    sized_sqlx_pool(address, 10)
}

pub(super) fn sized_sqlx_pool(address: SocketAddr, size: u32) -> PgPool {
    let options = PgConnectOptions::new_without_pgpass().extra_float_digits(None);
    let options = options.host("127.0.0.1").port(address.port());
    let options = options.username("postgres").database("postgres");
    PgPoolOptions::new()
        .max_connections(size)
        .connect_lazy_with(options)
}

/// `sqlx` cleans up after a dropped future only at the connection's next use.
pub(super) async fn sqlx_survives_faults(primary: &Node, replica: &Node) {
    let (pools, mut seen) = ([sqlx_pool(replica.address())], Position::default());
    let db = Replicas::new(sqlx_pool(primary.address()), pools, waiting(LONG)).unwrap();
    let begun = db.write(&mut seen, async |connection| {
        connection.execute("BEGIN").await
    });
    assert_matches!(begun.await, Err(Error::OpenTransaction));

    let mut seen = Position::default();
    let slow = "SELECT pg_sleep(30 * pg_is_in_recovery()::int)";
    let sleeps = "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    tokio::select! {
        ended = db.read(&mut seen, async |connection| connection.execute(slow).await) => {
            panic!("{ended:?}");
        }
        () = replica.until(sleeps) => {}
    }
    let role = async |connection: &mut PgConnection| {
        let role = sqlx::query_scalar::<_, bool>("SELECT pg_is_in_recovery()");
        role.fetch_one(connection).await
    };
    assert!(db.read(&mut seen, role).await.unwrap());

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let pools = [sqlx_pool(silent.local_addr().unwrap())];
    let db = Replicas::new(sqlx_pool(primary.address()), pools, waiting(SHORT)).unwrap();
    assert!(!db.read(&mut seen, role).await.unwrap());
}

#[tokio::test]
async fn both_drivers_read_their_writes_behind_poolers() {
    let primary = Node::primary().await;
    let replica = primary.replica(&["recovery_min_apply_delay=20ms"]).await;
    let first = Pooler::before(primary.address()).await;
    let second = Pooler::before(replica.address()).await;
    let addresses = [first.server.address(), second.server.address()];

    super::orphans::other_client_of_a_pooler_is_left_alone(&primary, addresses[0]).await;

    let [primary, replica] = addresses.map(|address| pool(config(address), 16));
    let db = Replicas::new(primary, [replica], waiting(LONG)).unwrap();
    let app = Router::new().route("/0/{n}", get(with_tokio_postgres).with_state(db));
    let [primary, replica] = addresses.map(sqlx_pool);
    let db = Replicas::new(primary, [replica], waiting(LONG)).unwrap();
    let app: Router = app.route("/1/{n}", get(with_sqlx).with_state(db));

    let bodies = join_all((0..100).map(async |n| {
        let request = Request::get(format!("/{}/{n}", n % 2)).body(Body::empty());
        let response = app.clone().oneshot(request.unwrap()).await.unwrap();
        response.into_body().collect().await.unwrap().to_bytes()
    }));
    assert_eq!(bodies.await, ["true"; 100]);
}
