//! Steps for periodic jobs. `tests/released` shows that the records of 0.4.0 are found.

use std::assert_matches;
use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

use mainstay::coordination::LeaderElection;
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::{PeriodicJob, Schedule};
use tokio::time::{Instant, sleep, timeout};
use tower::BoxError;

use crate::changelog::Row;
use crate::step;

const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);

/// Leads for `time`, from the start of a day.
async fn lead<F>(job: PeriodicJob<MemoryStore>, time: Duration, run: impl Fn() -> F)
where
    F: Future<Output = Result<(), BoxError>>,
{
    let began = Instant::now();
    let job = job.clock(move || UNIX_EPOCH + 20_000 * DAY + began.elapsed());
    let election = LeaderElection::in_process("upgraded job").unwrap();
    let leading = election.lead(|term| job.clone().run(term, |_, _| run()));
    timeout(time, leading).await.unwrap_err();
    election.shutdown(MINUTE).await;
}

#[tokio::test(start_paused = true)]
async fn latest_only_and_a_cloned_schedule_run_as_new_did() {
    let create = step!(Row::of("`PeriodicJob::new` is gone") => PeriodicJob::latest_only);
    let schedule = Schedule::every(10 * MINUTE);
    let copy = step!(Row::of("no longer `Copy`"), schedule => .clone());
    for schedule in [schedule, copy] {
        let runs = Mutex::new(0);
        let job = create("report", schedule, MemoryStore::default()).unwrap();
        lead(job, 25 * MINUTE, async || {
            *runs.lock().unwrap() += 1;
            Ok(())
        })
        .await;
        assert_eq!(*runs.lock().unwrap(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_inside_the_run_completes_soon_after_a_recovery() {
    let recovery = Instant::now() + 180 * MINUTE;
    let completed = Mutex::new(Vec::new());
    let job = PeriodicJob::latest_only("report", Schedule::every(DAY), MemoryStore::default());
    lead(job.unwrap(), 190 * MINUTE, async || {
        while Instant::now() < recovery {
            sleep(5 * MINUTE).await;
        }
        completed.lock().unwrap().push(recovery.elapsed());
        Ok(())
    })
    .await;
    assert_matches!(completed.lock().unwrap()[..], [late] if late <= 5 * MINUTE);
}
