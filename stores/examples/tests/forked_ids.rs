//! Forked processes generate different ids, although each has a copy of the thread's generator.
//!
//! This binary has only one test, because a fork would copy the locks that other tests hold.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{fs, io, process};

use fork::Fork;
use http::Request;
use mainstay::Rng;
use mainstay::coordination::{Incarnation, LeaseStore as _};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyKeyLayer, RunOnce};
use mainstay::stack::Registry;
use mainstay::status::Health;
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_postgres::Database;
use mainstay_postgres::register::RegisterStore;
use mainstay_redis::{RedisConfig, RedisConnection, RedisStore};
use mainstay_replication::replica::{Ask, ReplicaRequest, ReplicaStore as _};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use mainstay_saga::{MemoryLog, Runner, Saga, SagaConfig};
use mainstay_store_tests::{self as kit, Engine};
use tokio::runtime::Builder;
use tokio::sync::{Notify, mpsc};
use tower::{Layer as _, ServiceExt as _, service_fn};

/// Runs `future` on a runtime whose threads have ended when this function returns.
fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(future)
}

/// Returns the results of `work` in two forked processes, one after the other.
fn in_two_forks<T: ToString>(work: impl AsyncFn() -> T) -> [String; 2] {
    let file = tempfile::NamedTempFile::new().unwrap();
    // Seeds the generator, so that the children inherit it.
    Rng::thread().bits();
    [(); 2].map(|()| match fork::fork().unwrap() {
        Fork::Child => {
            let write = || fs::write(&file, run(work()).to_string()).unwrap();
            let has_failed = catch_unwind(AssertUnwindSafe(write)).is_err();
            process::exit(has_failed.into())
        }
        Fork::Parent(child) => {
            let status = fork::waitpid(child).unwrap();
            assert_eq!(status, 0, "the child failed; `--nocapture` shows why");
            fs::read_to_string(&file).unwrap()
        }
    })
}

async fn idempotency_key() -> String {
    let echo = service_fn(async |request: Request<()>| Ok::<_, Infallible>(request));
    let client = IdempotencyKeyLayer::http("bank").layer(echo);
    let sent = client.oneshot(Request::post("/").body(()).unwrap()).await;
    format!(
        "{:?}",
        sent.unwrap().headers()["idempotency-key"].as_bytes()
    )
}

async fn page_nonce() -> String {
    let router = Health::new(&Registry::new()).router::<()>();
    let request = Request::get("/").body(String::new()).unwrap();
    let page = router.oneshot(request).await.unwrap();
    format!("{:?}", page.headers()["content-security-policy"])
}

fn saga_revision() -> i64 {
    let saga = Saga::new("checkout", 1).then("ship", async |_, order: u32| Ok(order));
    let runner = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    runner.prepare("order", 7).unwrap().revision
}

async fn register_tag() -> u128 {
    let (sender, mut nonces) = mpsc::unbounded_channel();
    let replica = ReplicaService::new(MemoryStore::new(ReplicaId(1)));
    let replica = replica.map_request(move |request: ReplicaRequest| {
        if let Ask::Put(_, entry) = &request.ask {
            sender.send(entry.tag.nonce).unwrap();
        }
        request
    });
    let register = Register::new(
        "flags",
        [(ReplicaId(1), replica)],
        RegisterConfig::default(),
    );
    register.unwrap().write("limit", "7").await.unwrap();
    nonces.try_recv().unwrap()
}

async fn durable_replica(postgres: &Engine) -> u32 {
    let url = format!("postgres://postgres@{}", postgres.server.address());
    let manager = deadpool_postgres::Manager::new(url.parse().unwrap(), tokio_postgres::NoTls);
    let database = Database::new(deadpool_postgres::Pool::builder(manager).build().unwrap());
    let store = RegisterStore::create(&database, ReplicaId(process::id())).await;
    store.unwrap().incarnation()
}

async fn etcd_lease_id(etcd: &Engine) -> i64 {
    let endpoint = etcd.server.address().to_string();
    let mut client = etcd_client::Client::connect([endpoint], None)
        .await
        .unwrap();
    let mut lease = EtcdLease::new("job", client.clone(), EtcdConfig::default()).unwrap();
    lease.acquire(None).await.unwrap();
    let id = client.leases().await.unwrap().leases()[0].id();
    client.lease_revoke(id).await.unwrap();
    id
}

/// Returns true if the job starts. It never ends, so a store admits only the same owner again.
async fn starts_keyed_job(redis: &Engine) -> bool {
    static STARTED: Notify = Notify::const_new();
    let url = format!("redis://{}", redis.server.address());
    let connection = RedisConnection::open(&*url).await.unwrap();
    let store = RedisStore::new(connection, RedisConfig::default());
    let config = IdempotencyConfig::at_most_once().store_timeout(kit::LONG_TTL);
    let reports = RunOnce::single_tenant("report", config, store).unwrap();
    let job = || {
        STARTED.notify_one();
        std::future::pending::<io::Result<()>>()
    };
    tokio::select! {
        () = STARTED.notified() => true,
        _ = reports.run("09:00", job) => false,
    }
}

#[test]
fn forks_repeat_jitter_but_no_id_that_safety_needs() {
    let redis = run(kit::redis(&[]));
    let postgres = run(kit::postgres(&[]));
    let etcd = run(kit::etcd(1));
    let memory_replica = async || MemoryStore::new(ReplicaId(1)).incarnation();
    let results = [
        ("jitter", in_two_forks(async || Rng::thread().bits())),
        ("key", in_two_forks(idempotency_key)),
        ("owner", in_two_forks(|| starts_keyed_job(&redis))),
        ("node", in_two_forks(async || Incarnation::random().0)),
        ("etcd lease", in_two_forks(|| etcd_lease_id(&etcd[0]))),
        ("saga", in_two_forks(async || saga_revision())),
        ("tag", in_two_forks(register_tag)),
        ("memory replica", in_two_forks(memory_replica)),
        (
            "durable replica",
            in_two_forks(|| durable_replica(&postgres)),
        ),
        ("nonce", in_two_forks(page_nonce)),
    ];
    let repeated = results
        .iter()
        .filter(|(_, [first, second])| first == second);
    let repeated: Vec<_> = repeated.map(|(name, _)| *name).collect();
    assert_eq!(repeated, ["jitter"]);
}
