//! The ways in which a job gets its state, in the spawned task of `Shutdown::leader`.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use mainstay::coordination::{Term, TokioClock};
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::{PeriodicJob, Schedule};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::task::yield_now;

use crate::election::lone_election;
use crate::process::Calendar;
use crate::{HOUR, MINUTE};

type Job = PeriodicJob<MemoryStore>;

#[derive(Default)]
struct App {
    reports: Mutex<Vec<SystemTime>>,
}

impl App {
    async fn report(&self, start: SystemTime) -> anyhow::Result<()> {
        yield_now().await;
        self.reports.lock().unwrap().push(start);
        Ok(())
    }

    async fn report_owned(self: Arc<Self>, start: SystemTime) -> anyhow::Result<()> {
        self.report(start).await
    }
}

/// Runs `task` as the leader for two periods of an hourly job. Returns the number of reports.
async fn reports<F>(task: fn(Job, Term, Arc<App>) -> F) -> usize
where
    F: Future<Output = ()> + Send + 'static,
{
    let (calendar, app) = (Calendar::new(), Arc::new(App::default()));
    let job = calendar.job(Schedule::every(HOUR), &MemoryStore::default());
    let election = lone_election(TokioClock::new());
    let shutdown = Shutdown::on(calendar.until(90 * MINUTE), ShutdownConfig::default());
    let shared = Arc::clone(&app);
    let lead = move |term| task(job.clone(), term, Arc::clone(&shared));
    let shutdown = shutdown.unwrap().leader(&election, lead);
    shutdown.run().await.unwrap();
    app.reports.lock().unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn function_gets_a_clone_of_the_state() {
    let reports = reports(|job, term, app| {
        job.run(term, move |start, _| Arc::clone(&app).report_owned(start))
    });
    assert_eq!(reports.await, 2);
}

#[tokio::test(start_paused = true)]
async fn async_block_gets_a_clone_of_the_state() {
    let reports = reports(|job, term, app| {
        job.run(term, move |start, _| {
            let app = Arc::clone(&app);
            async move { app.report(start).await }
        })
    });
    assert_eq!(reports.await, 2);
}

#[tokio::test(start_paused = true)]
async fn method_borrows_the_state_of_the_task() {
    let reports = reports(|job, term, app| async move {
        job.run(term, |start, _| app.report(start)).await;
    });
    assert_eq!(reports.await, 2);
}

#[tokio::test(start_paused = true)]
async fn async_closure_borrows_the_state_of_the_task() {
    let reports = reports(|job, term, app| async move {
        let report = async |start, _| app.report(start).await;
        job.run(term, report).await;
    });
    assert_eq!(reports.await, 2);
}

#[tokio::test(start_paused = true)]
async fn two_jobs_borrow_the_state_in_one_term() {
    let reports = reports(|hourly, term, app| async move {
        let often = Calendar::new().job(Schedule::every(20 * MINUTE), &MemoryStore::default());
        tokio::join!(
            hourly.run(term.clone(), |start, _| app.report(start)),
            often.run(term, |start, _| app.report(start)),
        );
    });
    assert_eq!(reports.await, 2 + 5);
}
