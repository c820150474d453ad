//! A deployment replaces the leader in the middle of a run whose work blocks its thread.

use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use mainstay::coordination::LeaderElection;
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::{PeriodicJob, Schedule};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::time::sleep;
use tower::BoxError;

use super::{send_all, send_and_record};
use crate::ms;

const INVOICES: u64 = 60;

/// Each test has its own range of invoices.
static SENT: Mutex<Vec<u64>> = Mutex::new(Vec::new());

#[expect(clippy::disallowed_methods, reason = "the work must block its thread")]
pub(super) fn send(invoice: u64) {
    std::thread::sleep(ms(40));
    SENT.lock().unwrap().push(invoice);
}

fn times_sent(invoice: u64) -> usize {
    let sent = SENT.lock().unwrap();
    sent.iter().filter(|it| **it == invoice).count()
}

async fn until_sent(invoice: u64) {
    while times_sent(invoice) == 0 {
        sleep(ms(5)).await;
    }
}

/// Returns the number of invoices that were sent twice.
async fn deploy<F>(invoices: Range<u64>, run: fn(Vec<u64>) -> F) -> usize
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let store = MemoryStore::default();
    // The shutdown begins when `last` is sent, and soon drops the run.
    let replica = async |last| {
        let election = LeaderElection::in_process("invoices").unwrap();
        let daily = Schedule::every(Duration::from_hours(24));
        let job = PeriodicJob::latest_only("invoices", daily, store.clone()).unwrap();
        let all = invoices.clone();
        let send_unsent = move |_, _| run(all.clone().filter(|it| times_sent(*it) == 0).collect());
        let config = ShutdownConfig::default().limit(ms(100));
        let shutdown = Shutdown::on(until_sent(last), config).unwrap();
        shutdown.job(&election, job, send_unsent).run().await
    };
    assert!(
        replica(invoices.start).await.is_err(),
        "the run was not cut"
    );
    replica(invoices.end - 1).await.ok();
    assert!(invoices.clone().all(|invoice| times_sent(invoice) > 0));
    invoices.filter(|it| times_sent(*it) > 1).count()
}

#[tokio::test]
async fn deployment_repeats_at_most_the_current_item() {
    let twice = deploy(0..INVOICES, send_all).await;
    assert!(twice <= 1, "{twice}");
}

#[tokio::test]
async fn loop_inside_one_blocking_task_repeats_many_items() {
    let naive = |unsent: Vec<u64>| async {
        let send_each = || unsent.into_iter().try_for_each(send_and_record);
        Ok(tokio::task::spawn_blocking(send_each).await??)
    };
    let twice = deploy(INVOICES..2 * INVOICES, naive).await;
    assert!(twice > 1, "{twice}");
}
