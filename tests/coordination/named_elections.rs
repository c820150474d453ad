//! Elections with equal and different names, and a folder's lease on its own thread.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mainstay::coordination::{ElectionConfig, FolderLease, LeaderElection};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use test_support::SECOND;
use tokio::time::sleep;

fn election(name: &'static str) -> LeaderElection {
    LeaderElection::in_process(name).unwrap()
}

#[tokio::test(start_paused = true)]
async fn locks_with_different_names_are_independent() {
    for (name, is_free) in [("invoices", false), ("mails", true)] {
        let (first, second) = (election("invoices"), election(name));
        let _guard = first.campaign().await.unwrap();
        assert_eq!(second.try_campaign().await.unwrap().is_some(), is_free);
    }
}

#[tokio::test(start_paused = true)]
async fn both_jobs_run_if_joined_or_named_apart() {
    let started = Arc::new([AtomicU32::new(0), AtomicU32::new(0)]);
    let counters = Arc::clone(&started);
    let job = move |index: usize| {
        counters[index].fetch_add(1, Relaxed);
        sleep(SECOND)
    };
    let take_starts = || started.each_ref().map(|count| count.swap(0, Relaxed));
    let shutdown = || Shutdown::on(sleep(5 * SECOND), ShutdownConfig::default()).unwrap();
    for (names, is_ok) in [(["a", "a"], false), (["b", "c"], true)] {
        let (first, second) = (job.clone(), job.clone());
        let elections = names.map(election);
        let shutdown = shutdown().leader(&elections[0], move |_| first(0));
        let shutdown = shutdown.leader(&elections[1], move |_| second(1));
        assert_eq!(shutdown.run().await.is_ok(), is_ok);
        // With one name, the first job may start before `run` sees the error.
        let starts = take_starts();
        assert_matches!(
            (is_ok, starts),
            (true, [1, 1]) | (false, [_, 0]),
            "{starts:?}"
        );
    }

    let election = election("d");
    let joined = shutdown().leader(&election, move |_| {
        let (first, second) = (job(0), job(1));
        async {
            tokio::join!(first, second);
        }
    });
    joined.run().await.unwrap();
    assert_eq!(take_starts(), [1, 1]);
}

#[tokio::test]
async fn folder_lease_leads_from_its_own_thread() {
    let name = format!("mainstay-upgrade-{}", std::process::id());
    let folder = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&folder).unwrap();
    let lease = FolderLease::new("invoices", &folder).unwrap();
    let config = ElectionConfig::default().own_thread();
    let election = LeaderElection::new("invoices", lease, config).unwrap();
    // This blocks the only thread of the runtime, so another thread must call the lease.
    let guard = futures::executor::block_on(election.campaign()).unwrap();
    assert!(guard.is_valid());
    guard.resign(SECOND).await;
    std::fs::remove_dir_all(&folder).unwrap();
}
