//! The election with default settings, and its metrics.

pub mod support;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use mainstay::coordination::Resigned;
use mainstay_store_tests::Stopwatch;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::task::JoinSet;

use support::{connect, start};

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
    let Some(etcd) = start().await else { return };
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
    assert!(client.clone().leases().await.unwrap().leases().is_empty());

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
