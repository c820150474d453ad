//! Three replicas in processes of their own are killed and paused while clients read and write.

use std::collections::BTreeMap;
use std::env;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures::future::{join, join_all};
use mainstay::{Executed, Rng};
use mainstay_postgres::Database;
use mainstay_postgres::register::RegisterStore;
use mainstay_replication::{Register, RegisterConfig, ReplicaId};
use mainstay_store_tests::{Command, Proxy, Server, free_port, rounds};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::history::{Event, Record, holds};
use crate::support::{Postgres, pool};
use crate::transport;

/// The operations on each key. Our checker takes at most 128.
const PER_KEY: u64 = 40;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The program of a replica. It does nothing unless the test below starts it.
#[tokio::test]
#[ignore = "a process of the test below"]
async fn replica_process() {
    let Ok(settings) = env::var("MAINSTAY_REPLICA") else {
        return;
    };
    let (id, port, database) = serde_json::from_str(&settings).unwrap();
    let database = Database::new(pool(database, 8));
    let store = loop {
        match RegisterStore::open(&database, id).await {
            Ok(store) => break store,
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
    };
    let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    axum::serve(listener, transport::server(store))
        .await
        .unwrap();
}

#[derive(Default)]
struct Run {
    histories: Mutex<BTreeMap<u64, Vec<Record>>>,
    /// Orders calls and returns.
    steps: AtomicU64,
    started: AtomicU64,
    succeeded: AtomicU64,
    is_over: AtomicBool,
}

impl Run {
    async fn client(&self, register: Register) {
        let rng = Rng::thread();
        while !self.is_over.load(SeqCst) {
            let number = self.started.fetch_add(1, SeqCst);
            let (key, called) = ((number / PER_KEY).to_string(), self.step());
            let record = if rng.bits().is_multiple_of(2) {
                let value = register.read(&key).await.ok();
                let value = value.map(|value| value.map(|v| serde_json::from_slice(&v).unwrap()));
                value.map(|value| (called, Some(self.step()), Event::Read(value)))
            } else {
                let event = Event::Wrote(Some(number));
                match register.write(&key, number.to_string()).await {
                    Ok(()) => Some((called, Some(self.step()), event)),
                    Err(error) if error.executed() == Executed::No => None,
                    Err(_) => Some((called, None, event)),
                }
            };
            if matches!(record, Some((_, Some(_), _))) {
                self.succeeded.fetch_add(1, SeqCst);
            } else {
                sleep(Duration::from_millis(100)).await;
            }
            let mut histories = self.histories.lock().unwrap();
            histories
                .entry(number / PER_KEY)
                .or_default()
                .extend(record);
        }
    }

    /// Waits for 20 more operations to succeed.
    async fn progress(&self) {
        let goal = self.succeeded.load(SeqCst) + 20;
        let reached = async {
            while self.succeeded.load(SeqCst) < goal {
                sleep(Duration::from_millis(5)).await;
            }
        };
        let reached = timeout(WAIT_MAX, reached).await;
        reached.expect("the register works while a majority runs");
    }

    fn step(&self) -> u64 {
        self.steps.fetch_add(1, SeqCst)
    }
}

/// Each round kills two replicas, so that the next quorum includes one that has missed writes.
async fn disturb(run: &Run, replicas: &mut [Server], postgres: &mut Postgres, proxy: &Proxy) {
    for round in 0..rounds(2) {
        let (first, second) = (round % 3, (round + 1) % 3);
        replicas[first].kill();
        run.progress().await;
        replicas[second].kill();
        replicas[first].restart().await;
        run.progress().await;
        replicas[second].restart().await;

        replicas[first].pause();
        proxy.lose_replies(3);
        run.progress().await;
        proxy.heal();
        replicas[first].resume();
        if round % 4 == 1 {
            postgres.server.kill();
            postgres.server.restart().await;
        }
        run.progress().await;
    }
    run.is_over.store(true, SeqCst);
}

#[tokio::test]
async fn history_of_killed_processes_is_linearizable() {
    let mut postgres = Postgres::start().await;
    let (logs, proxy) = (
        tempfile::tempdir().unwrap(),
        Proxy::new(postgres.server.address()).await,
    );
    let (mut replicas, mut links) = (Vec::new(), Vec::new());
    for id in [1, 2, 3].map(ReplicaId) {
        RegisterStore::create(&Database::new(postgres.pool()), id)
            .await
            .unwrap();
        let port = free_port();
        let settings = serde_json::to_string(&(id, port, proxy.address())).unwrap();
        let command = Command::new("env").args([format!("MAINSTAY_REPLICA={settings}")]);
        let command = command.args([env::current_exe().unwrap()]);
        let command = command.args(["--ignored", "--exact", "kills::replica_process"]);
        replicas.push(Server::start(command, port, logs.path().join(id.to_string())).await);
        links.push((
            id,
            transport::client(format!("http://127.0.0.1:{port}/")).unwrap(),
        ));
    }
    let config = RegisterConfig::default().timeout(Duration::from_secs(1));
    let config = config.repair_interval(Duration::from_millis(500));
    let register = || Register::new("flags", links.clone(), config.clone()).unwrap();
    tokio::spawn(register().repair(std::future::pending::<()>()));

    let run = Run::default();
    let clients = join_all((0..4).map(|_| run.client(register())));
    join(clients, disturb(&run, &mut replicas, &mut postgres, &proxy)).await;

    // After all faults, each key must still have its last value.
    let (mut histories, register) = (run.histories.lock().unwrap().clone(), register());
    for (key, history) in &mut histories {
        let called = run.step();
        let read = async {
            loop {
                if let Ok(value) = register.read(&key.to_string()).await {
                    break value.map(|value| serde_json::from_slice(&value).unwrap());
                }
            }
        };
        let value = timeout(WAIT_MAX, read).await.expect("all replicas run");
        history.push((called, Some(run.step()), Event::Read(value)));
        assert!(holds(history), "{history:?}");
    }
    let histories: Vec<_> = histories.into_values().collect();
    println!(
        "{:?} of {:?} operations succeeded",
        run.succeeded, run.started
    );
    if let Some(file) = env::var_os("MAINSTAY_HISTORY") {
        std::fs::write(file, serde_json::to_vec(&histories).unwrap()).unwrap();
    }
}
