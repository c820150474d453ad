//! The program of a set-up: a workflow around the writes of a client.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::extract::OriginalUri;
use http::Request;
use mainstay::retry::RetryConfig;
use mainstay::stack::{FunctionStack, Registry, Stack};
use mainstay::{Executed, Rng};
use test_support::MS;
use tokio::time::sleep;

use super::provider::{CALL_NUMBER, Providers};
use super::setup::{Key, Setup, Way, Workflow};
use super::ways::{Client, Parts, Report};
use crate::backend::Call;

/// The reason why an attempt of a workflow has failed.
#[derive(Debug, PartialEq, thiserror::Error)]
enum Failure {
    #[error("the call has not run")]
    NotRun,
    #[error("the call may have run")]
    Unknown,
    #[error("the last step has met a deadlock")]
    Deadlock,
}

/// The end of one workflow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum End {
    Completed,
    Failed,
    /// The workflow's stack has reported `Executed::No`.
    NotRun,
}

pub(super) struct Program {
    setup: Setup,
    registry: Registry,
    workflow: FunctionStack,
    client: Client,
    /// The id of the write and the report, for each call so far.
    calls: Mutex<Vec<(u32, Report)>>,
}

impl Program {
    pub(super) fn new(setup: &Setup, providers: &Providers, rng: &Rng) -> Self {
        let registry = Registry::new();
        let mut workflow =
            Stack::plain_client("workflow").map_retry(|it| it.rng(Rng::seeded(rng.bits())));
        if matches!(
            setup.workflow,
            Workflow::Once | Workflow::Retries | Workflow::RetriesIfNotRun
        ) {
            // The budget lets every workflow retry.
            workflow = workflow.retry(RetryConfig::from(3).budget_reserve(100));
        }
        let parts = Parts {
            setup,
            registry: &registry,
            transport: providers.transport.clone(),
            second_provider: providers.second.clone(),
            rng: Rng::seeded(rng.bits()),
        };
        let client = parts.client();
        let workflow = workflow.registry(&registry).build().unwrap().into();
        let program = Self {
            setup: setup.clone(),
            registry,
            workflow,
            client,
            calls: Mutex::default(),
        };
        program.reload(&setup.files[0]);
        program
    }

    pub(super) fn reload(&self, lines: &[&str]) {
        let settings: toml::Table = lines.join("\n").parse().unwrap();
        self.registry.apply(settings).unwrap();
    }

    /// Does nothing to single layers, which no registry lists.
    pub(super) async fn open_circuit_for(&self, duration: Duration) {
        for stack in self.registry.get("till") {
            let breaker = stack.breaker().unwrap();
            breaker.force_open();
            sleep(duration).await;
            breaker.reset();
        }
    }

    /// Runs one workflow with the writes `ids`. If it may resend all its writes, its last step
    /// fails once.
    pub(super) async fn run_workflow(&self, ids: Range<u32>) -> End {
        let is_retried = matches!(self.setup.workflow, Workflow::Retries | Workflow::Loop);
        let meets_deadlock = AtomicBool::new(is_retried && self.setup.key == Key::Own);
        let attempt = || async {
            for id in ids.clone() {
                self.write(id).await?;
            }
            if meets_deadlock.swap(false, Relaxed) {
                return Err(Failure::Deadlock);
            }
            Ok(())
        };
        let result = match self.setup.workflow {
            Workflow::None => return attempt().await.map_or(End::Failed, |()| End::Completed),
            Workflow::Loop => return self.resend_in_loop(attempt).await,
            Workflow::Once => self.workflow.once(attempt).await,
            Workflow::Preset | Workflow::Retries => self.workflow.run(attempt).await,
            Workflow::RetriesIfNotRun => {
                self.workflow
                    .run_if(|it| *it == Failure::NotRun, attempt)
                    .await
            }
        };
        match result {
            Ok(()) => End::Completed,
            Err(error) if error.executed() == Executed::No => End::NotRun,
            Err(_) => End::Failed,
        }
    }

    /// Returns the number and the report of each call of the write `id`.
    pub(super) fn calls_of(&self, id: u32) -> Vec<(u32, Report)> {
        let calls = self.calls.lock().unwrap();
        let own = (0..).zip(&*calls).filter(|(_, (other, _))| *other == id);
        own.map(|(number, (_, report))| (number, *report)).collect()
    }

    async fn resend_in_loop(&self, attempt: impl AsyncFn() -> Result<(), Failure>) -> End {
        for _ in 0..3 {
            match attempt().await {
                Ok(()) => return End::Completed,
                Err(Failure::Unknown) if self.setup.key != Key::Own => break,
                Err(_) => sleep(100 * MS).await,
            }
        }
        End::Failed
    }

    /// Sends one call. Without its own key, the program skips a write that has ended.
    async fn write(&self, id: u32) -> Result<(), Failure> {
        let is_open = |(_, it): &(u32, Report)| matches!(it, Report::NotRun | Report::Unknown);
        if self.setup.key != Key::Own && !self.calls_of(id).iter().all(is_open) {
            return Ok(());
        }
        let number = self.begin_call(id);
        let report = (self.client)(self.request(id, number)).await;
        self.calls.lock().unwrap()[number].1 = report;
        match report {
            Report::NotRun => Err(Failure::NotRun),
            Report::Unknown => Err(Failure::Unknown),
            Report::Done | Report::Fallback | Report::Rejected => Ok(()),
        }
    }

    /// Returns the number of a new call. If the workflow cancels the call, its report stays
    /// unknown.
    fn begin_call(&self, id: u32) -> usize {
        let mut calls = self.calls.lock().unwrap();
        calls.push((id, Report::Unknown));
        calls.len() - 1
    }

    /// With HTTP, two accounts use each key.
    fn request(&self, id: u32, call_number: usize) -> Request<String> {
        let (mut request, key) = if self.setup.way == Way::Grpc {
            (Call::write(id).grpc(), id)
        } else {
            let mut request = Call::write(id).http();
            let url = format!("http://till.invalid/accounts/{}/charges", id % 2);
            *request.uri_mut() = url.parse().unwrap();
            (request, id / 2)
        };
        request
            .headers_mut()
            .insert(CALL_NUMBER, call_number.into());
        if matches!(self.setup.key, Key::Own | Key::Callers) {
            request.headers_mut().insert("idempotency-key", key.into());
        }
        if self.setup.key == Key::Callers {
            let from_axum = OriginalUri(request.uri().clone());
            request.extensions_mut().insert(from_axum);
        }
        request
    }
}
