//! Runs the consumer as a process, with a real broker and a real database.

use std::collections::HashMap;
use std::fs::{self, File};
use std::process::{self, Child, ExitStatus};
use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::jetstream::consumer::{self, pull};
use async_nats::jetstream::{self, Context, Message};
use futures::{StreamExt as _, TryStreamExt as _};
use mainstay_store_tests::{Command, Engine, Proxy, Server, free_port, postgres, program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

const PATIENCE: Duration = Duration::from_secs(180);

/// Dropping this ends all processes.
struct World {
    consumer: Option<Child>,
    database: Engine,
    /// The consumer reaches the database through it.
    proxy: Proxy,
    nats: Engine,
    broker: Context,
}

impl World {
    async fn start() -> Self {
        let program = program("nats-server", &["/usr/sbin"]);
        let database = postgres(&[]).await;
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let command = Command::new(program)
            .args(["--addr", "127.0.0.1", "--port", &port.to_string()])
            .args(["--jetstream", "--store_dir"])
            .args([folder.path()]);
        let server = Server::start(command, port, folder.path().join("log")).await;
        let client = async_nats::connect(server.address().to_string()).await;
        let mut world = Self {
            consumer: None,
            proxy: Proxy::new(database.server.address()).await,
            database,
            nats: Engine { server, folder },
            broker: jetstream::new(client.unwrap()),
        };
        drop(world.connect().await);
        world.start_consumer();
        let has_subscribed = async || world.progress().await.is_some();
        world
            .until("the consumer has subscribed", has_subscribed)
            .await;
        world
    }

    fn database_url(&self) -> String {
        format!("postgres://postgres@{}", self.database.server.address())
    }

    /// The kernel ends the program with the test, for whatever reason.
    fn command(&self) -> process::Command {
        let mut command = process::Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", env!("CARGO_BIN_EXE_consumer")])
            .env(
                "DATABASE_URL",
                format!("postgres://postgres@{}", self.proxy.address()),
            )
            .env("NATS_URL", self.nats.server.address().to_string())
            .env("NO_COLOR", "1");
        command
    }

    fn start_consumer(&mut self) {
        let log = self.nats.folder.path().join("consumer");
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = self.command();
        command.arg("consume").stdout(log.try_clone().unwrap());
        self.consumer = Some(command.stderr(log).spawn().unwrap());
    }

    fn stop_consumer(&mut self, signal: Signal) -> ExitStatus {
        let mut consumer = self.consumer.take().unwrap();
        kill_process(Pid::from_child(&consumer), signal).unwrap();
        consumer.wait().unwrap()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.nats.folder.path().join("consumer")).unwrap_or_default()
    }

    async fn until(&self, name: &str, mut condition: impl AsyncFnMut() -> bool) {
        let began = Instant::now();
        while !condition().await {
            assert!(began.elapsed() < PATIENCE, "never: {name}\n{}", self.log());
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn connect(&self) -> Client {
        let mut connected = None;
        let connect = async || {
            connected = tokio_postgres::connect(&self.database_url(), NoTls)
                .await
                .ok();
            connected.is_some()
        };
        self.until("the database accepts", connect).await;
        let (client, connection) = connected.unwrap();
        tokio::spawn(connection);
        client
    }

    async fn publish(&self, headers: HeaderMap, payload: String) {
        let stored = self
            .broker
            .publish_with_headers("payments", headers, payload.into());
        stored.await.unwrap().await.unwrap();
    }

    async fn progress(&self) -> Option<consumer::Info> {
        let stream = self.broker.get_stream("payments").await.ok()?;
        stream.consumer_info("ledger").await.ok()
    }

    /// Waits until all messages are settled, and returns the number of deliveries.
    async fn settled(&self) -> u64 {
        let is_idle = |info: consumer::Info| info.num_pending == 0 && info.num_ack_pending == 0;
        let is_settled = async || self.progress().await.is_some_and(is_idle);
        self.until("all messages are settled", is_settled).await;
        self.progress().await.unwrap().delivered.consumer_sequence
    }

    async fn messages(&self, stream: &str) -> Vec<Message> {
        let stream = self.broker.get_stream(stream).await.unwrap();
        let count = usize::try_from(stream.cached_info().state.messages).unwrap();
        let config = pull::Config {
            max_ack_pending: -1,
            ..pull::Config::default()
        };
        let reader = stream.create_consumer(config).await.unwrap();
        let messages = reader.messages().await.unwrap();
        messages.take(count).try_collect().await.unwrap()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if self.consumer.is_some() {
            self.stop_consumer(Signal::KILL);
        }
    }
}

fn payment(id: &str, account: &str, cents: i64) -> String {
    json!({ "id": id, "account": account, "cents": cents }).to_string()
}

async fn booked(database: &Client) -> i64 {
    let row = database.query_one("SELECT count(*) FROM entries", &[]);
    row.await.unwrap().get(0)
}

#[tokio::test]
async fn killed_consumer_books_each_payment_once() {
    const PAYMENTS: i64 = 1000;
    let mut world = World::start().await;
    let database = world.connect().await;
    assert!(world.stop_consumer(Signal::TERM).success());
    // The unique column would hide a payment that the layers have run twice.
    let log_runs = "CREATE TABLE runs (payment text);
        CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO runs VALUES (NEW.payment); RETURN NEW; END';
        CREATE TRIGGER log BEFORE INSERT ON entries FOR EACH ROW EXECUTE FUNCTION log()";
    database.batch_execute(log_runs).await.unwrap();
    // Half of the duplicates arrive while their payment runs, and the others after all payments.
    let at_once = (1..=PAYMENTS).flat_map(|number| vec![number; 1 + usize::from(number % 2 == 0)]);
    for number in at_once.chain((1..=PAYMENTS).step_by(2)) {
        let mut headers = HeaderMap::new();
        headers.insert(
            "traceparent",
            format!("00-{number:032x}-b7ad6b7169203331-01"),
        );
        world
            .publish(headers, payment(&number.to_string(), "acme", number))
            .await;
    }

    for kill_at in [150, 350, 550, 750] {
        world.start_consumer();
        let is_due = async || booked(&database).await >= kill_at;
        world.until("the consumer books", is_due).await;
        world.stop_consumer(Signal::KILL);
    }
    world.start_consumer();
    let deliveries = world.settled().await;
    assert!(deliveries > 2000, "the broker delivered nothing again");

    let rows = database.query("SELECT payment, id, cents, trace_id FROM entries", &[]);
    let mut entries = HashMap::new();
    for row in rows.await.unwrap() {
        let number: i64 = row.get(2);
        assert_eq!(row.get::<_, &str>(3), format!("{number:032x}"));
        let earlier = entries.insert(row.get::<_, String>(0), row.get::<_, i64>(1));
        assert_eq!(earlier, None, "payment {number} was booked twice");
    }
    assert_eq!(entries.len(), 1000);
    let runs = database.execute("SELECT FROM runs", &[]).await.unwrap();
    assert_eq!(runs, 1000);

    let receipts = world.messages("receipts").await;
    let mut counts: HashMap<String, u32> = HashMap::new();
    for message in &receipts {
        let receipt: Value = serde_json::from_slice(&message.payload).unwrap();
        let payment = receipt["payment"].as_str().unwrap();
        assert_eq!(receipt["entry"], entries[payment], "payment {payment}");
        *counts.entry(payment.to_owned()).or_default() += 1;
    }
    assert_eq!(counts.values().filter(|&&count| count >= 2).count(), 1000);
    assert!(world.messages("set_aside").await.is_empty());
    println!("{deliveries} deliveries, {} receipts", receipts.len());
}

#[tokio::test]
async fn invalid_messages_are_set_aside_and_open_no_circuit() {
    let world = World::start().await;
    let sent = world
        .command()
        .args(["produce", "first", "acme", "500"])
        .output();
    let sent = String::from_utf8(sent.unwrap().stdout).unwrap();
    world.settled().await;

    let digits = (1..3000_u64).map(|number| (number.pow(5) % 9973).to_string());
    let too_long_for_an_index: String = digits.collect();
    let mut wrong = vec![
        "no JSON".to_owned(),
        "x".repeat(1024 * 1024 - 20), // nearly the broker's limit
        payment("", "acme", 1),
        payment("first", "acme", 900),
        payment("negative", "acme", -1),
        payment("nul\0", "acme", 1),
        payment(&too_long_for_an_index, "acme", 1),
    ];
    wrong.extend((0..50).map(|number| payment(&number.to_string(), "unknown", 1)));
    for payload in &wrong {
        world.publish(HeaderMap::new(), payload.clone()).await;
    }
    world
        .publish(HeaderMap::new(), payment("last", "acme", 1))
        .await;
    world.settled().await;

    assert_eq!(world.messages("set_aside").await.len(), wrong.len());
    assert!(!world.log().contains("circuit"), "{}", world.log());
    let database = world.connect().await;
    assert_eq!(booked(&database).await, 2);
    let first = database.query_one("SELECT trace_id FROM entries WHERE payment = 'first'", &[]);
    let trace_id: String = first.await.unwrap().get(0);
    assert!(sent.contains(&format!("in the trace {trace_id}")), "{sent}");
}

#[tokio::test]
async fn payments_wait_for_a_database_that_is_down() {
    let mut world = World::start().await;
    world.database.server.kill();
    for number in 0..20 {
        world
            .publish(HeaderMap::new(), payment(&number.to_string(), "acme", 1))
            .await;
    }
    let is_waiting = async || world.log().matches("delivering later").count() >= 20;
    world.until("the payments wait", is_waiting).await;
    world.database.server.restart().await;
    world.settled().await;

    assert_eq!(booked(&world.connect().await).await, 20);
    assert!(world.messages("set_aside").await.is_empty());
    assert!(
        world.stop_consumer(Signal::TERM).success(),
        "{}",
        world.log()
    );
}

#[tokio::test]
async fn locked_table_leaves_no_query_behind() {
    let world = World::start().await;
    let (locker, database) = (world.connect().await, world.connect().await);
    let lock = "BEGIN; LOCK TABLE entries";
    locker.batch_execute(lock).await.unwrap();
    world
        .publish(HeaderMap::new(), payment("first", "acme", 1))
        .await;
    let has_given_up = async || world.log().contains("delivering later");
    world.until("all attempts have failed", has_given_up).await;

    // The attempts have taken 6 s, so the query of the first one would be older than this.
    let old_queries = "SELECT FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND query_start < now() - interval '5 s'";
    assert!(database.query(old_queries, &[]).await.unwrap().is_empty());
    locker.batch_execute("COMMIT").await.unwrap();
    world.settled().await;
    assert_eq!(booked(&database).await, 1);
}

#[tokio::test]
async fn duplicate_after_its_key_has_expired_books_nothing() {
    let world = World::start().await;
    let database = world.connect().await;
    // The table of 0.5.0, with the changelog's repair.
    let old_table = "ALTER TABLE entries DROP CONSTRAINT entries_payment_key";
    database.batch_execute(old_table).await.unwrap();
    let mut quotes = include_str!("../../../CHANGELOG.md").split('`');
    let repair = quotes.find(|quote| quote.ends_with("ON entries (payment)"));
    database.batch_execute(repair.unwrap()).await.unwrap();
    for cents in [500, 500, 900] {
        let message = payment("first", "acme", cents);
        world.publish(HeaderMap::new(), message).await;
        world.settled().await;
        let forget = "DELETE FROM mainstay.idempotency";
        database.batch_execute(forget).await.unwrap();
    }
    assert_eq!(booked(&database).await, 1);
    let receipts = world.messages("receipts").await;
    assert_eq!(receipts[0].payload, receipts[1].payload);
    assert_eq!(world.messages("set_aside").await.len(), 1);
}

#[tokio::test]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn payments_are_booked_after_a_silent_failover() {
    let world = World::start().await;
    let (locker, database) = (world.connect().await, world.connect().await);
    // Each attempt waits after its insert, so its transaction keeps the payment's id locked.
    let hold = "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN PERFORM pg_advisory_xact_lock_shared(7); RETURN NULL; END';
        CREATE TRIGGER hold AFTER INSERT ON entries FOR EACH ROW EXECUTE FUNCTION hold();
        SELECT pg_advisory_lock(7)";
    locker.batch_execute(hold).await.unwrap();
    for number in 0..20 {
        let message = payment(&number.to_string(), "acme", 1);
        world.publish(HeaderMap::new(), message).await;
    }
    let waiting = "SELECT FROM pg_locks WHERE NOT granted";
    let are_held = async || database.query(waiting, &[]).await.unwrap().len() >= 8;
    world.until("the payments wait", are_held).await;
    world.proxy.silence();
    drop(locker);

    world.settled().await;
    assert_eq!(booked(&database).await, 20);
    assert!(world.messages("set_aside").await.is_empty());
}
