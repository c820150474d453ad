//! The servers and workers of a process.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::JoinHandle;
use tower::BoxError;

use crate::telemetry::{Cause, Labels, warning};
use crate::value::Name;

/// The output of a server or worker: `()`, or a `Result` of it. The trait is sealed.
pub trait TaskOutput: sealed::Sealed {}

pub(super) mod sealed {
    pub trait Sealed {
        fn into_result(self) -> Result<(), tower::BoxError>;
    }
}

impl TaskOutput for () {}
impl TaskOutput for Infallible {}
impl<T: TaskOutput, E: Into<BoxError>> TaskOutput for Result<T, E> {}

impl sealed::Sealed for () {
    fn into_result(self) -> Result<(), BoxError> {
        Ok(())
    }
}

impl sealed::Sealed for Infallible {
    fn into_result(self) -> Result<(), BoxError> {
        match self {}
    }
}

impl<T: TaskOutput, E: Into<BoxError>> sealed::Sealed for Result<T, E> {
    fn into_result(self) -> Result<(), BoxError> {
        self.map_err(Into::into)?.into_result()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Server,
    Worker,
}

/// The tasks that still run, and the failures of the others.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    running: Vec<Task>,
    failed: Vec<(Name, BoxError)>,
    has_lost_a_server: bool,
}

/// Aborts its task when it is dropped.
#[derive(Debug)]
struct Task {
    name: Name,
    role: Role,
    handle: JoinHandle<Result<(), BoxError>>,
}

impl Tasks {
    pub(super) fn spawn<F>(&mut self, name: Name, role: Role, task: F)
    where
        F: Future<Output: TaskOutput> + Send + 'static,
    {
        let handle = tokio::spawn(async { sealed::Sealed::into_result(task.await) });
        self.running.push(Task { name, role, handle });
    }

    /// Waits until a server has ended, or any task has failed.
    pub(super) async fn until_failure(&mut self) {
        self.until(|tasks| tasks.has_lost_a_server || !tasks.failed.is_empty())
            .await;
    }

    pub(super) async fn ended(&mut self, role: Role) {
        self.until(|tasks| tasks.running.iter().all(|task| task.role != role))
            .await;
    }

    /// Aborts the tasks that still run. Returns their names, and the failures.
    pub(super) async fn finish(mut self) -> (Vec<Name>, Vec<(Name, BoxError)>) {
        self.until(|_| true).await;
        let cut = self.running.iter().map(|task| task.name.clone());
        (cut.collect(), self.failed)
    }

    async fn until(&mut self, condition: impl Fn(&Self) -> bool) {
        poll_fn(|cx| {
            self.collect(cx);
            if condition(self) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    fn collect(&mut self, cx: &mut Context<'_>) {
        self.running.retain_mut(|task| {
            let Poll::Ready(ended) = Pin::new(&mut task.handle).poll(cx) else {
                return true;
            };
            self.has_lost_a_server |= task.role == Role::Server;
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                let labels = Labels::new("shutdown", task.name.clone());
                let cause = Cause::Error(&*error);
                warning(&labels, "a task failed", format_args!("{cause}"));
                self.failed.push((task.name.clone(), error));
            }
            false
        });
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}
