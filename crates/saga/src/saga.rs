//! The declaration of a saga.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use mainstay::ConfigError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::StepError;
use crate::log::check_name;
use crate::policy::Outcome;
use crate::progress::{State, decode, encode};

/// The steps of a saga, in order. Each step gets the state `T`, and returns it for the next.
///
/// Every attempt reads the state from its JSON, so it gets the same value with or without a crash.
#[must_use]
pub struct Saga<T> {
    pub(crate) name: String,
    pub(crate) version: u32,
    pub(crate) steps: Vec<Step>,
    state: PhantomData<fn(T) -> T>,
}

pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) run: Action,
    pub(crate) undo: Option<Action>,
}

/// A step or an undo without its types. The last argument is `max_state_bytes`.
pub(crate) type Action = Arc<
    dyn Fn(StepContext, State, usize) -> Pin<Box<dyn Future<Output = Outcome> + Send>>
        + Send
        + Sync,
>;

impl<T: Serialize + DeserializeOwned + 'static> Saga<T> {
    /// Begins a saga. Raise the version when you change its steps, or the JSON of `T`.
    ///
    /// A renamed saga does not continue the unfinished runs of its old name, and a client's retry
    /// starts a second run. Keep a runner of the old name until those runs have ended.
    ///
    /// Names of sagas and of steps have 1 to 63 ASCII letters, digits, `_`, `.` and `-`.
    pub fn new(name: impl Into<String>, version: u32) -> Self {
        Self {
            name: name.into(),
            version,
            steps: Vec::new(),
            state: PhantomData,
        }
    }

    /// Adds a step and its undo. Both may be called more than once, also at the same time.
    ///
    /// The undo gets the state that the step returned. If the step's outcome is unknown, it gets
    /// the step's input, and there may be no effect. So the undo must find the effect by
    /// [`StepContext::key`].
    pub fn step<R, U>(
        self,
        name: impl Into<String>,
        run: impl Fn(StepContext, T) -> R + Send + Sync + 'static,
        undo: impl Fn(StepContext, T) -> U + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<T, StepError>> + Send + 'static,
        U: Future<Output = Result<(), StepError>> + Send + 'static,
    {
        let undo = action(undo, |(), _| Outcome::Undone);
        self.push(name.into(), action(run, ran), Some(undo))
    }

    /// Adds a step that cannot be undone. Only such steps may follow.
    ///
    /// The first of them may still decline. After it has succeeded, the saga only goes forward, and
    /// a decline counts as a failure.
    pub fn then<R>(
        self,
        name: impl Into<String>,
        run: impl Fn(StepContext, T) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<T, StepError>> + Send + 'static,
    {
        self.push(name.into(), action(run, ran), None)
    }

    fn push(mut self, name: String, run: Action, undo: Option<Action>) -> Self {
        self.steps.push(Step { name, run, undo });
        self
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        check_name("name", &self.name)?;
        if !(1..=1000).contains(&self.steps.len()) {
            let allowed = "from 1 to 1,000";
            return Err(ConfigError::new("steps", self.steps.len(), allowed));
        }
        for (index, step) in self.steps.iter().enumerate() {
            check_name("step", &step.name)?;
            let earlier = || self.steps.iter().take(index);
            if earlier().any(|other| other.name == step.name) {
                let allowed = "a name that no other step has";
                return Err(ConfigError::new("step", &step.name, allowed));
            }
            if step.undo.is_some() && earlier().any(|other| other.undo.is_none()) {
                let allowed = "before the first `then`, because it has an undo";
                return Err(ConfigError::new("step", &step.name, allowed));
            }
        }
        Ok(())
    }
}

impl<T> fmt::Debug for Saga<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps: Vec<_> = self.steps.iter().map(|step| &step.name).collect();
        let mut debug = f.debug_struct("Saga");
        debug.field("name", &self.name);
        debug.field("version", &self.version);
        debug.field("steps", &steps).finish()
    }
}

/// The saga and the key of an attempt.
#[derive(Clone, Debug)]
pub struct StepContext {
    pub(crate) id: String,
    pub(crate) key: String,
}

impl StepContext {
    /// Returns the id of the saga.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns 32 hexadecimal digits that depend only on the saga's name, its id and the step's
    /// name. All attempts of a step **and of its undo** have the same key.
    pub fn key(&self) -> &str {
        &self.key
    }
}

fn action<T, V, F>(
    call: impl Fn(StepContext, T) -> F + Send + Sync + 'static,
    succeeded: fn(V, usize) -> Outcome,
) -> Action
where
    T: DeserializeOwned,
    V: 'static,
    F: Future<Output = Result<V, StepError>> + Send + 'static,
{
    Arc::new(move |context, state, max_bytes| {
        let called = decode(&state).map(|state| call(context, state));
        Box::pin(async move {
            match called {
                Ok(future) => match future.await {
                    Ok(value) => succeeded(value, max_bytes),
                    Err(StepError(outcome)) => outcome,
                },
                Err(reason) => Outcome::BadState(reason),
            }
        })
    })
}

fn ran<T: Serialize + DeserializeOwned>(state: T, max_bytes: usize) -> Outcome {
    encode(&state, max_bytes).map_or_else(Outcome::BadState, Outcome::Ran)
}
