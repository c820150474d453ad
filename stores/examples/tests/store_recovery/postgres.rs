//! The uses of one pool of PostgreSQL, and their faults.

use std::collections::HashMap;
use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{ElectionConfig, LeaderElection, NodeId};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::replicas::{Position, Replicas, ReplicasConfig};
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, PostgresLease, PostgresStore};
use mainstay_saga::{Ended, Runner, Saga, SagaConfig};
use mainstay_store_tests::comeback::{self, Fault, Part, Report, SetUp, Situation, until};
use mainstay_store_tests::{Engine, Route};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls};
use tower::{BoxError, service_fn};

use crate::case::Use;
use crate::drivers::UserPool;
use crate::store_uses;

/// The checks of SCRAM take too long in a build without optimisations.
const SETTINGS: &[&str] = &["password_encryption=md5", "wal_keep_size=64MB"];
/// The time for which a query of the user holds its connection.
const SLOW_QUERY: Duration = Duration::from_secs(1);

/// A replica, and the network route to it.
struct Reader {
    engine: Engine,
    route: Route,
}

pub(crate) async fn run<P: UserPool>(scenario: &Situation, uses: &[Use]) -> Report {
    let mut primary = mainstay_store_tests::postgres(SETTINGS).await;
    prepare::<P>(&primary, scenario.has_password).await;
    let route = Route::new(primary.server.address(), scenario.distance).await;
    let mut spare = match scenario.fault {
        Fault::Failover | Fault::Restore => Some(primary.replica(SETTINGS).await),
        _ => None,
    };
    if let (Some(backup), Fault::Restore) = (&mut spare, scenario.fault) {
        backup.server.kill();
    }
    let mut reader = None;
    if uses.contains(&Use::Replicas) {
        let engine = primary.replica(SETTINGS).await;
        let route = Route::new(engine.server.address(), scenario.distance).await;
        reader = Some(Reader { engine, route });
    }

    let open = |route: &Route| P::open_lazily(&url(route.address()), scenario.pool_size);
    let pool = open(&route);
    let replica = reader.as_ref().map(|reader| open(&reader.route));
    let key_operations = Arc::default();
    let has_reserve = |part: &&Use| matches!(part, Use::Leases | Use::Sagas | Use::Replicas);
    let reserves = uses.iter().filter(has_reserve).count();
    let set_up = SetUp {
        parts: parts(scenario, uses, &pool, replica, &key_operations),
        route: &route,
        key_operations: &key_operations,
        places: Some(scenario.pool_size as usize + reserves),
    };
    let fault = async {
        comeback::begin(scenario, &mut primary.server, &route);
        if let Some(Reader { engine, route }) = &mut reader {
            comeback::begin(scenario, &mut engine.server, route);
        }
        let mut queries = JoinSet::new();
        if scenario.fault == Fault::FullPool {
            for _ in 0..3 * scenario.pool_size {
                queries.spawn(occupy(pool.clone()));
            }
        }
        sleep(scenario.length).await;
        queries.shutdown().await;

        if let Some(spare) = &mut spare {
            promote(spare, scenario.fault).await;
            if let Some(reader) = &mut reader {
                let rebuilt = spare.replica(SETTINGS).await;
                reader.route.redirect(rebuilt.server.address());
                // Kept, because killing the old replica would close its connections.
                tokio::spawn(keep(std::mem::replace(&mut reader.engine, rebuilt)));
            }
            route.redirect(spare.server.address());
        }
        if let Some(Reader { engine, route }) = &mut reader {
            comeback::end(scenario, &mut engine.server, route).await;
        }
        comeback::end(scenario, &mut primary.server, &route).await;
        admin(spare.as_ref().unwrap_or(&primary)).await;
    };
    set_up.endure(scenario, fault).await
}

fn parts<P: UserPool>(
    scenario: &Situation,
    uses: &[Use],
    pool: &P,
    replica: Option<P>,
    key_operations: &Arc<std::sync::atomic::AtomicU64>,
) -> Vec<Part> {
    let mut database = Database::new(pool.clone());
    if scenario.is_prepared {
        database = database.prepared();
    }
    // The wait must include the network latency: the pool's health check, and a round trip.
    let wait = Duration::from_millis(100) + 4 * scenario.distance.round_trip;
    let config = ReplicasConfig::default().wait(wait);
    let servers = Replicas::new(pool.clone(), replica, config).unwrap();
    let parts = uses.iter().flat_map(|part| match part {
        Use::Keys => vec![store_uses::keys(
            PostgresStore::new(&database),
            key_operations,
        )],
        Use::Leases => vec![Part::leases([1, 2].map(|node| election(&database, node)))],
        Use::Outbox => vec![outbox(&database, servers.clone())],
        Use::Sagas => vec![sagas(&database)],
        Use::Replicas => replicas(&database, servers.clone()),
    });
    parts.collect()
}

fn election<P: UserPool>(database: &Database<P>, node: u32) -> LeaderElection {
    let lease = PostgresLease::new(database, "job")
        .unwrap()
        .node(NodeId(node));
    LeaderElection::new("job", lease, ElectionConfig::default()).unwrap()
}

/// A call stages a message, and waits for its delivery.
fn outbox<P: UserPool>(database: &Database<P>, servers: Replicas<P>) -> Part {
    let outbox = Outbox::new(database);
    let awaited: Arc<Mutex<HashMap<String, oneshot::Sender<()>>>> = Arc::default();
    let senders = Arc::clone(&awaited);
    let broker = service_fn(move |delivery: Delivery| {
        let sender = senders.lock().unwrap().remove(delivery.message().topic());
        let _ = sender.map(|sender| sender.send(()));
        async { Ok::<_, BoxError>(()) }
    });
    let relay = Relay::new("broker", outbox.clone(), broker, RelayConfig::default());
    tokio::spawn(relay.unwrap().run(pending()));
    Part::new("outbox", move |number| {
        let (sender, delivered) = oneshot::channel();
        awaited.lock().unwrap().insert(number.to_string(), sender);
        let call = outbox.stage_call(Message::new(number.to_string(), "paid"));
        let staged = P::write(servers.clone(), call);
        async move {
            staged.await.map_err(text)?;
            delivered.await.map_err(text)
        }
    })
}

/// A call starts a saga, and waits for its end.
fn sagas<P: UserPool>(database: &Database<P>) -> Part {
    let saga = Saga::new("checkout", 1)
        .step("charge", async |_, order| Ok(order), async |_, _| Ok(()))
        .then("ship", async |_, order: u64| Ok(order));
    let runner = Runner::new(saga, PostgresLog::new(database), SagaConfig::default()).unwrap();
    tokio::spawn(runner.clone().run(pending()));
    Part::new("sagas", move |number| {
        let runner = runner.clone();
        async move {
            let started = runner
                .start(number.to_string(), number)
                .await
                .map_err(text)?;
            match started.outcome().await.map_err(text)? {
                Ended::Done(_) => Ok(()),
                ended => Err(text(ended)),
            }
        }
    })
}

/// Users read their own writes from any server, and the replica serves users without writes.
fn replicas<P: UserPool>(database: &Database<P>, servers: Replicas<P>) -> Vec<Part> {
    let unread = Outbox::named(database, "unread").unwrap();
    let for_writers = servers.clone();
    let own_writes = Part::new("own writes", move |_| {
        let servers = for_writers.clone();
        let call = unread.stage_call(Message::new("paid", ""));
        async move {
            let seen = P::write(servers.clone(), call).await.map_err(text)?;
            P::read(servers, seen).await.map_err(text)?;
            Ok(())
        }
    });
    // A single read also uses the primary when the replica's pool opens one more connection.
    let on_replica = Part::new("reads on the replica", move |_| {
        let servers = servers.clone();
        async move {
            for _ in 0..3 {
                let read = P::read(servers.clone(), Position::default());
                if read.await.map_err(text)? {
                    return Ok(());
                }
                sleep(Duration::from_millis(300)).await;
            }
            Err("the primary served three consecutive reads".into())
        }
    });
    vec![
        own_writes,
        on_replica.watched_every(Duration::from_millis(500)),
    ]
}

/// Creates the tables, and the role of the service.
async fn prepare<P: UserPool>(primary: &Engine, has_password: bool) {
    let admin = admin(primary).await;
    let role = "CREATE ROLE service SUPERUSER LOGIN PASSWORD 'secret'";
    admin.batch_execute(role).await.unwrap();
    if has_password {
        let path = primary.folder.path().join("data/pg_hba.conf");
        let rules = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("host all service 127.0.0.1/32 md5\n{rules}")).unwrap();
        admin
            .batch_execute("SELECT pg_reload_conf()")
            .await
            .unwrap();
    }
    let database = Database::new(P::open_lazily(&url(primary.server.address()), 1));
    database.migrate().await.unwrap();
    database.migrate_sagas().await.unwrap();
}

async fn promote(spare: &mut Engine, fault: Fault) {
    if fault == Fault::Restore {
        spare.server.restart().await;
    }
    let admin = admin(spare).await;
    admin.batch_execute("SELECT pg_promote()").await.unwrap();
}

/// Waits until the server accepts connections, and returns one.
pub(crate) async fn admin(engine: &Engine) -> Client {
    let url = format!("postgres://postgres@{}/postgres", engine.server.address());
    until(async || tokio_postgres::connect(&url, NoTls).await.is_ok()).await;
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

async fn occupy(pool: impl UserPool) {
    loop {
        pool.clone().occupy(SLOW_QUERY).await;
    }
}

async fn keep(_engine: Engine) {
    pending::<()>().await;
}

fn url(address: SocketAddr) -> String {
    format!("postgres://service:secret@{address}/postgres?sslmode=disable")
}

fn text(error: impl std::fmt::Debug) -> String {
    format!("{error:?}")
}
