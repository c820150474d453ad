//! A scripted inner service that records the calls it receives.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use mainstay::retry::{Jitter, RetryConfig, RetryLayer};
use mainstay::{Attempt, Deadline, Error, Failure, Outcome};
use tokio::time::Instant;

/// The behaviour of one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Responds. The classifier returns this outcome for the response.
    Respond(Outcome),
    /// Fails. The classifier returns this failure for the error.
    Fail(Failure),
    /// Responds after a delay.
    Slow(Duration, Outcome),
    Hang,
    PanicInCall,
    PanicInPoll,
}

/// A response or an error: the outcome that the classifier returns, and a token that counts live
/// values.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    _live: Arc<()>,
}

/// A request that counts its copies.
#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) copies: Arc<Mutex<usize>>,
}

impl Clone for Request {
    fn clone(&self) -> Self {
        *self.copies.lock().unwrap() += 1;
        Self {
            copies: Arc::clone(&self.copies),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Seen {
    pub(crate) at: Duration,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) deadline: Option<Deadline>,
}

#[derive(Debug)]
pub(crate) struct State {
    start: Instant,
    steps: VecDeque<Step>,
    pub(crate) seen: Vec<Seen>,
    pub(crate) clones: usize,
    live: Arc<()>,
}

/// Runs its steps in order and repeats the last one. Panics if it is called without being ready.
#[derive(Debug)]
pub(crate) struct Server {
    state: Arc<Mutex<State>>,
    ready: bool,
}

impl Clone for Server {
    fn clone(&self) -> Self {
        self.state().clones += 1;
        self.handle()
    }
}

impl Server {
    pub(crate) fn new(steps: impl IntoIterator<Item = Step>) -> Self {
        let state = State {
            start: Instant::now(),
            steps: steps.into_iter().collect(),
            seen: Vec::new(),
            clones: 0,
            live: Arc::new(()),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            ready: false,
        }
    }

    pub(crate) fn failing() -> Self {
        Self::new([Step::Fail(Failure::transient())])
    }

    /// Returns another handle to the same server, which does not count as a clone.
    pub(crate) fn handle(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            ready: false,
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn calls(&self) -> usize {
        self.state().seen.len()
    }

    pub(crate) fn call_times(&self) -> Vec<Duration> {
        self.state().seen.iter().map(|seen| seen.at).collect()
    }

    /// Returns the number of live attempts, responses and errors.
    pub(crate) fn live_values(&self) -> usize {
        Arc::strong_count(&self.state().live) - 1
    }
}

impl tower::Service<Request> for Server {
    type Response = Reply;
    type Error = Error<Reply>;
    type Future = Running;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.ready = true;
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _request: Request) -> Running {
        assert!(
            std::mem::take(&mut self.ready),
            "called without being ready"
        );
        let mut state = self.state();
        let at = state.start.elapsed();
        let attempt = Attempt::current();
        state.seen.push(Seen {
            at,
            attempt,
            deadline: Deadline::current(),
        });
        let step = match state.steps.len() {
            1 => state.steps[0],
            _ => state.steps.pop_front().expect("a step"),
        };
        let live = Arc::clone(&state.live);
        drop(state);
        assert!(!matches!(step, Step::PanicInCall), "scripted panic");
        let sleep = match step {
            Step::Slow(wait, _) => Some(Box::pin(tokio::time::sleep(wait))),
            _ => None,
        };
        Running {
            step,
            attempt,
            sleep,
            live,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Running {
    step: Step,
    attempt: Option<Attempt>,
    sleep: Option<Pin<Box<tokio::time::Sleep>>>,
    live: Arc<()>,
}

impl Future for Running {
    type Output = Result<Reply, Error<Reply>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        assert_eq!(
            Attempt::current(),
            self.attempt,
            "same attempt as in `call`"
        );
        if let Some(sleep) = &mut self.sleep {
            std::task::ready!(sleep.as_mut().poll(cx));
        }
        let reply = |outcome| Reply {
            outcome,
            _live: Arc::clone(&self.live),
        };
        Poll::Ready(match self.step {
            Step::Respond(outcome) | Step::Slow(_, outcome) => Ok(reply(outcome)),
            Step::Fail(failure) => Err(Error::Inner(reply(Outcome::Failure(failure)))),
            Step::Hang => return Poll::Pending,
            Step::PanicInPoll | Step::PanicInCall => panic!("scripted panic"),
        })
    }
}

/// Returns the outcome that a reply carries.
pub(crate) fn outcome(result: Result<&Reply, &Error<Reply>>) -> Outcome {
    match result {
        Ok(reply) | Err(Error::Inner(reply)) => reply.outcome,
        Err(_) => Outcome::Ignored,
    }
}

pub(crate) type Classifier = fn(Result<&Reply, &Error<Reply>>) -> Outcome;

pub(crate) fn layer(config: RetryConfig) -> RetryLayer<Classifier> {
    RetryLayer::new("test", config)
        .unwrap()
        .classify(outcome as Classifier)
}

/// Settings without jitter: the waits are 50 ms, 100 ms, 200 ms.
pub(crate) fn exact() -> RetryConfig {
    RetryConfig::default().jitter(Jitter::None)
}

pub(crate) const OK: Step = Step::Respond(Outcome::Success);

pub(crate) fn fail() -> Step {
    Step::Fail(Failure::transient())
}

pub(crate) fn respond(failure: Failure) -> Step {
    Step::Respond(Outcome::Failure(failure))
}
