//! The election with default settings, its metrics and its log, and the README's first program.

pub mod support;

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{LeaseStore as _, Resigned};
use mainstay_store_tests::Stopwatch;
use mainstay_store_tests::comeback::until;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tempfile::NamedTempFile;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

use support::{connect, lease, start};

mod page {
    include_page::include_page!("stores/etcd/README.md", "# mainstay-etcd");

    #[test]
    #[ignore = "a process of `first_program_runs_its_job_on_one_replica_of_three`"]
    fn replica() {
        main().unwrap();
    }
}

/// Adds itself to `running` while it exists.
struct Running(Arc<AtomicUsize>);

impl Running {
    fn new(running: &Arc<AtomicUsize>) -> Self {
        assert_eq!(running.fetch_add(1, SeqCst), 0, "two leaders");
        Self(Arc::clone(running))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_runs_its_job_in_turn() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    recorder.install().unwrap();
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    let running = Arc::new(AtomicUsize::new(0));
    let mut nodes = JoinSet::new();
    let began = Stopwatch::start();
    for _ in 0..10 {
        let election = mainstay_etcd::election("jobs", client.clone()).unwrap();
        let (running, client) = (Arc::clone(&running), client.clone());
        nodes.spawn(async move {
            let job = election.lead(|term| {
                let (running, mut client) = (Running::new(&running), client.clone());
                async move {
                    client.put("job", "done", None).await.unwrap();
                    drop(running);
                    term.token()
                }
            });
            let token = job.await.unwrap();
            let ended = election.shutdown(Duration::from_secs(5)).await;
            assert_eq!(ended, Resigned::Free);
            token
        });
    }
    let mut tokens = nodes.join_all().await;
    // No node has waited for a lease to end.
    assert!(
        began.elapsed() < Duration::from_secs(5),
        "{:?}",
        began.elapsed()
    );
    tokens.sort();
    tokens.dedup();
    assert_eq!(tokens.len(), 10);
    assert_eq!(client.clone().leases().await.unwrap().leases(), []);

    let metrics = snapshotter.snapshot().into_vec();
    let taken = metrics.iter().find(|(key, ..)| {
        let labels = [("name", "jobs"), ("request", "take"), ("outcome", "ok")];
        let has = |(name, value)| {
            key.key()
                .labels()
                .any(|l| l.key() == name && l.value() == value)
        };
        key.key().name() == "mainstay_etcd_requests_total" && labels.into_iter().all(has)
    });
    let (_, _, help, value) = taken.expect("the counter exists");
    assert!(help.is_some() && matches!(value, DebugValue::Counter(count) if *count >= 10));
}

#[tokio::test]
async fn first_program_runs_its_job_on_one_replica_of_three() {
    let etcd = start().await;
    let outputs = [(); 3].map(|()| NamedTempFile::new().unwrap());
    let _replicas = outputs.each_ref().map(|output| {
        Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(std::env::current_exe().unwrap())
            .args(["page::replica", "--exact", "--ignored", "--nocapture"])
            .env("ETCD_ENDPOINTS", etcd.address().to_string())
            .stdout(output.reopen().unwrap())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    });
    let count = |text: &str| {
        let printed = outputs.iter().map(|file| fs::read_to_string(file).unwrap());
        printed.filter(|printed| printed.contains(text)).count()
    };
    until(async || count("running 1 test") == 3 && count("sending invoices") > 0).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(count("sending invoices"), 1);
}

#[tokio::test]
async fn failed_release_is_logged_as_a_warning() {
    let etcd = start().await;
    let log = NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Mutex::new(log.reopen().unwrap()));
    subscriber.init();
    let parts = [
        "WARN",
        "lease not released",
        "stuck",
        "etcd did not respond",
    ];
    let is_warning = |line: &str| parts.iter().all(|part| line.contains(part));
    let mut holder = lease(&connect([etcd.address()]).await, "stuck", 1);
    support::eventually(async || holder.acquire(None).await).await;
    etcd.server.pause();
    tokio::time::pause();
    holder.release().await;
    assert!(fs::read_to_string(&log).unwrap().lines().any(is_warning));
}
