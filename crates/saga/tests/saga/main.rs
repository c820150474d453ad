//! The runner as users see it, with a paused clock.

mod backlogs;
mod failures;
mod operators;
mod outages;
mod own_log;
mod recovery;
mod stored;
mod stuck_commands;
mod telemetry;

use std::collections::VecDeque;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay_saga::{Ended, MemoryLog, Runner, Saga, SagaConfig, StepContext, StepError};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Each step adds its name.
type State = Vec<String>;
type Sagas = Runner<State, MemoryLog>;

/// The behaviour of one call.
#[derive(Clone, Copy, Debug)]
enum Act {
    Fail,
    Decline,
    DeclineForGood,
    Panic,
    /// Succeeds after this many seconds.
    Take(u64),
    /// Returns a state that is larger by this many bytes.
    Grow(usize),
}

/// Participants that follow a script, and succeed where it has no line.
#[derive(Clone, Default)]
struct Shop {
    log: MemoryLog,
    script: Arc<Mutex<VecDeque<(&'static str, Act)>>>,
    calls: Arc<Mutex<Vec<(&'static str, String)>>>,
}

impl Shop {
    fn new(script: impl IntoIterator<Item = (&'static str, Act)>) -> Self {
        let shop = Self::default();
        shop.script.lock().unwrap().extend(script);
        shop
    }

    fn saga(&self, version: u32) -> Saga<State> {
        let run = |name| {
            let shop = self.clone();
            move |context, state| shop.clone().call(name, context, state)
        };
        let undo = |name| {
            let run = run(name);
            move |context, state| {
                let called = run(context, state);
                async { called.await.map(drop) }
            }
        };
        Saga::new("checkout", version)
            .step("reserve", run("reserve"), undo("release"))
            .step("charge", run("charge"), undo("refund"))
            .then("ship", run("ship"))
            .then("mail", run("mail"))
    }

    async fn call(
        self,
        name: &'static str,
        context: StepContext,
        mut state: State,
    ) -> Result<State, StepError> {
        let key = context.key().to_owned();
        self.calls.lock().unwrap().push((name, key));
        let act = {
            let mut script = self.script.lock().unwrap();
            let is_next = script.front().is_some_and(|(next, _)| *next == name);
            is_next.then(|| script.pop_front().unwrap().1)
        };
        match act.unwrap_or(Act::Take(0)) {
            Act::Fail => Err(std::io::Error::other("<refused>"))?,
            Act::Decline => Err(StepError::declined("no"))?,
            Act::DeclineForGood => Err(StepError::declined_for_good("never"))?,
            Act::Panic => panic!("a bug"),
            Act::Take(seconds) => sleep(secs(seconds)).await,
            Act::Grow(bytes) => state.push("x".repeat(bytes)),
        }
        state.push(name.to_owned());
        Ok(state)
    }

    fn idle(&self, config: SagaConfig) -> Sagas {
        Runner::new(self.saga(1), self.log.clone(), config).unwrap()
    }

    /// Aborting the task is a crash.
    fn replica(&self, config: SagaConfig) -> (Sagas, JoinHandle<()>) {
        let sagas = self.idle(config);
        (sagas.clone(), tokio::spawn(sagas.run(pending())))
    }

    fn runner(&self) -> Sagas {
        self.replica(SagaConfig::default()).0
    }

    /// Returns the names of all calls.
    fn called(&self) -> String {
        let calls = self.calls.lock().unwrap();
        let names: Vec<_> = calls.iter().map(|(name, _)| *name).collect();
        names.join(" ")
    }
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Runs a saga. Returns `done`, or its outcome with the cause.
async fn order(sagas: &Sagas, id: &str) -> String {
    let started = sagas.start(id, State::new()).await.unwrap();
    match started.outcome().await.unwrap() {
        Ended::Done(_) => "done".to_owned(),
        Ended::Undone(cause) => format!("undone at {cause}"),
        Ended::Stuck(cause) => format!("stuck at {cause}"),
    }
}
