//! A node campaigns until its workers stop, as the docs of `Shutdown::leader` state.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::LocalNode;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const DRAIN: Duration = Duration::from_secs(15);

#[tokio::test(start_paused = true)]
async fn draining_node_takes_the_lock_until_its_servers_end() {
    let [leader, draining, _voter] = &LocalNode::quorum("invoices").unwrap();
    let guard = leader.election().campaign().await.unwrap();

    let signal = Instant::now();
    let starts = Arc::<Mutex<Vec<Duration>>>::default();
    let job_starts = Arc::clone(&starts);
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default())
        .unwrap()
        .server("http", async |stop| {
            stop.await;
            sleep(DRAIN).await;
        })
        .leader(draining.election(), move |_term| {
            job_starts.lock().unwrap().push(signal.elapsed());
            pending::<()>()
        });
    let hand_over = async {
        sleep(SECOND).await;
        drop(guard);
    };
    let (result, ()) = tokio::join!(shutdown.run(), hand_over);

    result.unwrap();
    let starts = starts.lock().unwrap();
    assert_eq!(starts.len(), 1);
    assert!((SECOND..DRAIN).contains(&starts[0]), "{starts:?}");
    assert_eq!(signal.elapsed().as_secs(), DRAIN.as_secs());
}
