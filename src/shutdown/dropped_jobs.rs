//! Logs the leaders' jobs that a shutdown drops.

use std::sync::Arc;

use crate::sync::Lock;
use crate::telemetry::{Labels, event};
use crate::value::Name;

use super::Stop;

/// The names of the elections whose jobs the shutdown has dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct DroppedJobs(Arc<Lock<Vec<Name>>>);

impl DroppedJobs {
    /// Runs the job of one term. Reports the job if it is dropped after `stop`.
    pub(super) fn watch<F: Future>(
        &self,
        election: Name,
        term: u64,
        stop: Stop,
        job: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let running = RunningJob {
            dropped: self.clone(),
            election,
            term,
            stop,
            has_finished: false,
        };
        // Without the box, the async block would reserve the job's size twice.
        let job = Box::pin(job);
        async move {
            let output = job.await;
            running.finish();
            output
        }
    }

    /// Describes a shutdown in which no task failed or was cut.
    pub(super) fn summary(&self) -> String {
        let elections = self.0.lock();
        if elections.is_empty() {
            return "all work has finished".to_owned();
        }
        let names: Vec<&str> = elections.iter().map(|name| &**name).collect();
        let names = names.join(", ");
        format!("the leader's job was dropped for {names}; any other work has finished")
    }
}

struct RunningJob {
    dropped: DroppedJobs,
    election: Name,
    term: u64,
    stop: Stop,
    has_finished: bool,
}

impl RunningJob {
    fn finish(mut self) {
        self.has_finished = true;
    }
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        if self.has_finished || !self.stop.is_requested() {
            return;
        }
        self.dropped.0.lock().push(self.election.clone());
        event(
            &Labels::new("election", self.election.clone()),
            "the shutdown drops the leader's job",
            format_args!(
                "term {}; `Shutdown::leader` does not wait for any current work of the job",
                self.term
            ),
        );
    }
}
