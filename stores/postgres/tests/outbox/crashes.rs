//! Nothing is lost, invented or out of order while relays and the database crash.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::Database;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay};
use mainstay_store_tests::rounds;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::{BoxError, service_fn};

use super::support::{Postgres, pool};
use super::{eventually, quick};

const KEYS: usize = 6;
const RELAYS: usize = 2;

/// The committed transactions. The messages of a key are numbered without gaps.
const EFFECTS: &str = "CREATE TABLE effects (id text, key text, number bigint)";

#[tokio::test(flavor = "multi_thread")]
async fn committed_messages_survive_crashes() {
    let mut postgres = Postgres::start_with(&["fsync=off"]).await;
    let address = postgres.server.address();
    let outbox = Outbox::new(&postgres.database().await);
    let pool = postgres.pool();
    pool.get()
        .await
        .unwrap()
        .batch_execute(EFFECTS)
        .await
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("deliveries");
    let mut relays: Vec<_> = (0..RELAYS).map(|_| start_relay(address, &log)).collect();
    let mut writers = JoinSet::new();
    for writer in 0..KEYS * 2 {
        // The last key stands for messages without one.
        let key = (writer % KEYS != 0).then(|| format!("key{}", writer % KEYS));
        let (outbox, pool) = (outbox.clone(), pool.clone());
        writers.spawn(async move {
            loop {
                // A transaction that the crash of the database ends may be committed or not.
                write(&outbox, &pool, key.as_deref()).await.ok();
                sleep(Duration::from_millis(rand::random_range(0..20))).await;
            }
        });
    }

    for _ in 0..rounds(8) {
        sleep(Duration::from_millis(rand::random_range(50..600))).await;
        match rand::random_range(0..=RELAYS) {
            RELAYS => {
                postgres.server.kill();
                postgres.server.restart().await;
                postgres.accepts_connections().await;
            }
            relay => {
                relays[relay].kill().await.unwrap();
                relays[relay] = start_relay(address, &log);
            }
        }
    }
    writers.shutdown().await;
    let waiting = "SELECT count(*) FROM mainstay.outbox_messages WHERE state <> 1";
    eventually(async || {
        let client = pool.get().await.unwrap();
        client
            .query_one(waiting, &[])
            .await
            .unwrap()
            .get::<_, i64>(0)
            == 0
    })
    .await;
    for mut relay in relays {
        relay.kill().await.unwrap();
    }
    check(&pool, &fs::read_to_string(log).unwrap()).await;
}

/// Runs a transaction that stages a message. One in five is rolled back, and some take long.
async fn write(outbox: &Outbox, pool: &Pool, key: Option<&str>) -> Result<(), BoxError> {
    let mut client = pool.get().await?;
    let transaction = client.transaction().await?;
    let mut number = 0_i64;
    let mut message = Message::new("t", "");
    if let Some(key) = key {
        let lock = "SELECT pg_advisory_xact_lock(hashtext($1))";
        transaction.execute(lock, &[&key]).await?;
        let next = "SELECT count(*) + 1 FROM effects WHERE key = $1";
        number = transaction.query_one(next, &[&key]).await?.get(0);
        message = Message::new("t", number.to_string()).with_key(key);
    }
    let id = outbox.stage(&transaction, message).await?;
    let effect = "INSERT INTO effects VALUES ($1, $2, $3)";
    transaction.execute(effect, &[&id, &key, &number]).await?;
    if key.is_none() && rand::random_ratio(1, 5) {
        sleep(Duration::from_millis(rand::random_range(0..500))).await;
    }
    if rand::random_ratio(1, 5) {
        transaction.rollback().await?;
    } else {
        transaction.commit().await?;
    }
    Ok(())
}

async fn check(pool: &Pool, deliveries: &str) {
    let effects = "SELECT id, key, number FROM effects";
    let effects = pool.get().await.unwrap().query(effects, &[]).await.unwrap();
    let committed: HashSet<String> = effects.iter().map(|row| row.get(0)).collect();
    let mut delivered = HashSet::new();
    let mut last: HashMap<&str, u64> = HashMap::new();
    for line in deliveries.lines() {
        let [id, key, number] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line:?}");
        };
        assert!(committed.contains(id), "{line} was rolled back");
        if delivered.insert(id.to_owned()) && !key.is_empty() {
            let last = last.entry(key).or_default();
            let number = number.parse().unwrap();
            assert_eq!(number, *last + 1, "{line} is out of order");
            *last = number;
        }
    }
    assert_eq!(delivered, committed);
    let repeated = deliveries.lines().count() - delivered.len();
    println!(
        "{} messages, {repeated} repeated deliveries",
        delivered.len()
    );
}

/// Starts a process that runs [`relay`].
fn start_relay(address: SocketAddr, log: &Path) -> Child {
    // The kernel ends the relay when this process ends, for whatever reason.
    Command::new("setpriv")
        .args(["--pdeathsig", "KILL"])
        .arg(std::env::current_exe().unwrap())
        .args(["crashes::relay", "--exact", "--ignored", "--nocapture"])
        .env("ADDRESS", address.to_string())
        .env("LOG", log)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// A relay whose service writes each delivery to a file. One in ten fails, before or after that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a process of another test"]
async fn relay() {
    let (Ok(address), Ok(log)) = (std::env::var("ADDRESS"), std::env::var("LOG")) else {
        return;
    };
    let log = File::options().create(true).append(true).open(log).unwrap();
    let log = Arc::new(log);
    let service = service_fn(move |delivery: Delivery| {
        let log = Arc::clone(&log);
        async move {
            sleep(Duration::from_millis(rand::random_range(0..5))).await;
            let fate = rand::random_range(0..20);
            if fate == 0 {
                return Err("lost the request".into());
            }
            let message = delivery.message();
            let number = String::from_utf8_lossy(message.payload());
            let line = format!(
                "{} {} {number}\n",
                delivery.id(),
                message.key().unwrap_or("")
            );
            (&*log).write_all(line.as_bytes())?;
            if fate == 1 {
                Err("lost the response".into())
            } else {
                Ok::<_, BoxError>(())
            }
        }
    });
    let outbox = Outbox::new(&Database::new(pool(address.parse().unwrap(), 4)));
    let relay = Relay::new("test", outbox, service, quick()).unwrap();
    relay.run(std::future::pending()).await;
}
