//! The outbox delivers each committed message, in the order of its key, and no other message.

mod attempt_limits;
mod backlog;
mod backoff;
mod claim_size;
mod committed;
mod cost;
mod crashes;
mod failing;
mod formats;
mod isolation;
mod order;
mod outages;
mod relays;
mod requested_delays;
mod set_aside;
mod slow;
#[path = "../support/mod.rs"]
mod support;
mod suspects;
mod telemetry;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Database, Tables};
use support::Postgres;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tower::{BoxError, service_fn};

/// How long a test waits for something that must happen.
const LONGEST: Duration = Duration::from_secs(20);

/// An outbox with tables of its own, in a server that the tests share.
struct Fixture {
    pool: Pool,
    outbox: Outbox,
    /// The connections of `outbox` and its relays.
    outbox_pool: Pool,
    schema: String,
    postgres: Arc<Postgres>,
}

impl Fixture {
    async fn new() -> Self {
        static SHARED: tokio::sync::Mutex<Weak<Postgres>> =
            tokio::sync::Mutex::const_new(Weak::new());
        static SCHEMAS: AtomicUsize = AtomicUsize::new(0);
        let mut shared = SHARED.lock().await;
        let postgres = match shared.upgrade() {
            Some(postgres) => postgres,
            None => Arc::new(start().await),
        };
        *shared = Arc::downgrade(&postgres);
        drop(shared);
        let schema = format!("outbox_{}", SCHEMAS.fetch_add(1, Relaxed));
        let outbox_pool = postgres.pool();
        let tables = Tables::new(&schema, "").unwrap();
        let database = Database::new(outbox_pool.clone()).tables(tables);
        database.migrate().await.unwrap();
        Self {
            outbox: Outbox::new(&database),
            outbox_pool,
            pool: postgres.pool(),
            schema,
            postgres,
        }
    }

    /// Stages messages in one transaction and commits it.
    async fn commit(&self, messages: impl IntoIterator<Item = Message>) {
        let mut client = self.pool.get().await.unwrap();
        let transaction = client.transaction().await.unwrap();
        for message in messages {
            self.outbox.stage(&transaction, message).await.unwrap();
        }
        transaction.commit().await.unwrap();
    }

    /// Runs statements on the tables of the outbox, in one transaction.
    async fn execute(&self, sql: &str) {
        let sql = format!("SET LOCAL search_path = {}; {sql}", self.schema);
        let client = self.pool.get().await.unwrap();
        client.batch_execute(&sql).await.unwrap();
    }

    /// Ends the only relay as a crash does, and waits until the server has run its statements.
    ///
    /// A claim that was already sent still runs. Without the wait, it could take a message that the
    /// test releases next, and use up one of its attempts.
    async fn crash(&self, relay: JoinHandle<()>) {
        relay.abort();
        assert!(relay.await.unwrap_err().is_cancelled());
        // A connection returns to the pool only after its statements have ended.
        eventually(async || {
            let status = self.outbox_pool.status();
            status.available == status.size
        })
        .await;
    }

    /// Returns the number of rows of a table of the outbox that meet a condition.
    async fn count(&self, table: &str, condition: &str) -> i64 {
        let schema = &self.schema;
        let count = format!("SELECT count(*) FROM {schema}.outbox_{table} WHERE {condition}");
        let client = self.pool.get().await.unwrap();
        client.query_one(&count, &[]).await.unwrap().get(0)
    }
}

/// Starts a server that outlives this thread. The kernel ends a server with the thread that started
/// it, and a test ends its thread.
async fn start() -> Postgres {
    let (started, postgres) = oneshot::channel();
    thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let postgres = runtime.block_on(Postgres::start_with(&["fsync=off"]));
        started.send(postgres).ok();
        loop {
            thread::park();
        }
    });
    postgres.await.unwrap()
}

/// Settings with short waits.
fn quick() -> RelayConfig {
    RelayConfig::default()
        .lease(Duration::from_secs(2))
        .base_delay(Duration::from_millis(10))
        .max_delay(Duration::from_millis(20))
        .poll_interval(Duration::from_millis(20))
}

/// The deliveries that a service got, in their order.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<Delivery>>>);

impl Received {
    /// Starts a relay. Its service records each delivery and then calls `respond`.
    fn relay<F>(
        &self,
        outbox: &Outbox,
        config: RelayConfig,
        respond: impl Fn(Delivery) -> F + Clone + Send + 'static,
    ) -> JoinHandle<()>
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let received = self.clone();
        let service = service_fn(move |delivery: Delivery| {
            received.0.lock().unwrap().push(delivery.clone());
            respond(delivery)
        });
        let relay = Relay::new("test", outbox.clone(), service, config).unwrap();
        tokio::spawn(relay.run(std::future::pending()))
    }

    /// Starts a relay. Its service accepts all messages.
    fn accepting(&self, outbox: &Outbox, config: RelayConfig) -> JoinHandle<()> {
        self.relay(outbox, config, |_| async { Ok(()) })
    }

    /// Returns the payloads, as text.
    fn payloads(&self) -> Vec<String> {
        let received = self.0.lock().unwrap();
        let payloads = received.iter().map(|delivery| delivery.message().payload());
        payloads
            .map(|payload| String::from_utf8(payload.to_vec()).unwrap())
            .collect()
    }

    /// Waits until a service has received `count` messages.
    async fn wait_for(&self, count: usize) -> Vec<String> {
        eventually(async || self.payloads().len() >= count).await;
        self.payloads()
    }
}

/// Waits until `condition` is true.
async fn eventually(condition: impl AsyncFn() -> bool) {
    let latest = Instant::now() + LONGEST;
    while !condition().await {
        assert!(Instant::now() < latest, "it did not happen in time");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Waits for as long as a relay with [`quick`] settings needs to do something wrong.
async fn a_while() {
    sleep(Duration::from_millis(200)).await;
}
