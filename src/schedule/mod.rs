//! Completes a job once in each period, on the replica that leads.
//!
//! **Use it** for an hourly or nightly job that must also complete after a crash or a deployment.
//! **Do not use it** for a job that must never start twice, or in a process that exits after the
//! job. The [guide](crate::guide::scheduled_jobs) covers both, and has a program for PostgreSQL.
//!
//! ```
//! use mainstay::coordination::LeaderElection;
//! use mainstay::idempotency::MemoryStore;
//! use mainstay::schedule::{PeriodicJob, Schedule};
//! use mainstay::shutdown::{Shutdown, ShutdownConfig};
//! use std::sync::{Arc, Mutex};
//! use std::time::{Duration, SystemTime};
//!
//! #[derive(Default)]
//! struct App {
//!     reports: Mutex<Vec<SystemTime>>,
//! }
//!
//! async fn send_report(app: Arc<App>, start: SystemTime) -> std::io::Result<()> {
//!     app.reports.lock().unwrap().push(start);
//!     Ok(())
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), tower::BoxError> {
//! let app = Arc::new(App::default());
//! # let seen = Arc::clone(&app);
//! let hour = Duration::from_hours(1);
//! let election = LeaderElection::in_process("report")?;
//! let report = PeriodicJob::new("report", Schedule::every(hour), MemoryStore::default())?;
//! # let started = tokio::time::Instant::now();
//! # let report = report.clock(move || SystemTime::UNIX_EPOCH + hour / 2 + started.elapsed());
//! Shutdown::on(tokio::time::sleep(3 * hour), ShutdownConfig::default())?
//!     .leader(&election, move |term| {
//!         let app = Arc::clone(&app);
//!         report.clone().run(term, move |start, _token| send_report(Arc::clone(&app), start))
//!     })
//!     .run()
//!     .await?;
//! # let app = seen;
//! // One run at the start, and one at each full hour.
//! assert_eq!(app.reports.lock().unwrap().len(), 4);
//! # Ok(())
//! # }
//! ```
//!
//! # Records
//! The election is the job's only lock. An idempotency [`Store`](crate::idempotency::Store) has one
//! record for each complete period, and keeps it for 100 periods. The job can share that store with
//! idempotency layers.
//!
//! **The job runs whenever the current period has no record.** So it runs at once at its first
//! start, after a change of its name, period or offset, and after the store has lost its data.
//!
//! While the store fails, the leader starts no run, and calls the store again each second. It keeps
//! its lease meanwhile, even if another replica could reach the store. So keep the lock and the
//! records in the same database.
//!
//! # Failures
//! A run that returns an error, panics or exceeds its [`timeout`](Schedule::timeout) starts again
//! after a pause. The pause starts at 10 s, and doubles up to 5 min or a tenth of the period,
//! whichever is less. Jitter shortens it by up to half.
//!
//! A run may outlast its period, and the next run waits for it. Only the current period gets a new
//! run, so a period that has ended is never made up for.
//!
//! # Telemetry
//! Each completed run is logged at level info. Warnings report a run that fails or takes longer
//! than a period, a period that ends while the leader tries to complete it, and a store that fails.
//!
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_job_due_timestamp_seconds` | The Unix time at which the last complete period ends. It is 0 until this process, as the leader, has seen a complete period. The label `layer` is `job` |

mod config;
mod job;
mod period;
mod records;

pub use config::Schedule;
pub use job::PeriodicJob;
