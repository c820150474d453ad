//! A service whose processes follow each other, and the periods that they complete.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use mainstay::coordination::TokioClock;
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::{PeriodicJob, Schedule};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use test_support::Metrics;

use crate::election::lone_election;
use crate::process::Calendar;

pub(crate) struct Service {
    pub(crate) store: MemoryStore,
    /// Returns true if a run fails. It gets the hour at which the run was due, and the hour now.
    pub(crate) fails: fn(u64, u64) -> bool,
    window: Duration,
    calendar: Calendar,
    /// The job's time at the start of the calendar. All other times count from there.
    zero: SystemTime,
    metrics: Metrics,
    completed: Arc<Mutex<Vec<Run>>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) due: SystemTime,
    pub(crate) delay: Duration,
}

impl Service {
    pub(crate) fn new(window: Duration) -> Self {
        Self::starting("2027-05-15T00:00Z", window)
    }

    pub(crate) fn starting(date: &str, window: Duration) -> Self {
        Self {
            store: MemoryStore::default(),
            fails: |_, _| false,
            window,
            calendar: Calendar::new(),
            zero: date.parse::<Timestamp>().unwrap().try_into().unwrap(),
            metrics: Metrics::of("job", "report"),
            completed: Arc::default(),
        }
    }

    /// Runs a process during `life`. If the process before it still runs then, it leads later.
    pub(crate) async fn process(&self, schedule: Schedule, life: Range<Duration>) {
        let (calendar, zero, fails) = (self.calendar, self.zero, self.fails);
        let store = self.store.clone();
        let create = || PeriodicJob::catching_up("report", schedule, store, self.window);
        let job = self.metrics.record(create).unwrap();
        // The job's first reading is the time of its creation.
        let created = Mutex::new(Some(life.start));
        let elapsed = move || created.lock().unwrap().take().unwrap_or(calendar.elapsed());
        let job = job.clock(move || zero + elapsed());
        calendar.until(life.start).await;

        let completed = Arc::clone(&self.completed);
        let run = async move |due: SystemTime, _| {
            let now = zero + calendar.elapsed();
            if fails(hour(zero, due), hour(zero, now)) {
                return Err("the tax service is down");
            }
            let delay = now.duration_since(due).unwrap();
            completed.lock().unwrap().push(Run { due, delay });
            Ok(())
        };
        let election = lone_election(TokioClock::new());
        let shutdown = Shutdown::on(calendar.until(life.end), ShutdownConfig::default()).unwrap();
        shutdown.job(&election, job, run).run().await.unwrap();
    }

    pub(crate) fn runs(&self) -> Vec<Run> {
        self.completed.lock().unwrap().clone()
    }

    /// Returns the hour at which each completed run was due, and the count of missed periods.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a count"
    )]
    pub(crate) fn outcome(&self) -> (Vec<u64>, u64) {
        let hours = self.runs().into_iter().map(|run| hour(self.zero, run.due));
        let name = "mainstay_job_missed_periods_total";
        (hours.collect(), self.metrics.value(name, None) as u64)
    }
}

fn hour(zero: SystemTime, time: SystemTime) -> u64 {
    time.duration_since(zero).unwrap().as_secs() / 3600
}
