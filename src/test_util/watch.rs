//! Controls a probe and records its calls.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use crate::sync::Lock;

use super::{Act, Readiness, Token};

/// Controls a [`Probe`](super::Probe) and all its clones, records their calls, and counts their
/// live objects.
#[derive(Clone, Debug)]
pub struct Watch {
    pub(super) state: Arc<State>,
}

/// The number of live objects of a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Alive {
    instances: usize,
    readied: usize,
    futures: usize,
    running: usize,
    requests: usize,
    responses: usize,
    errors: usize,
}

/// The kinds of objects that are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectKind {
    Instance,
    Readied,
    Future,
    Running,
    Request,
    Response,
    Error,
}

impl Alive {
    /// Returns the number of instances of the service.
    pub const fn instances(&self) -> usize {
        self.instances
    }

    /// Returns the number of instances that are ready and not called yet: reserved but unused
    /// capacity.
    pub const fn readied(&self) -> usize {
        self.readied
    }

    /// Returns the number of response futures.
    pub const fn futures(&self) -> usize {
        self.futures
    }

    /// Returns the number of calls in flight: futures that have not completed.
    pub const fn running(&self) -> usize {
        self.running
    }

    /// Returns the number of requests that [`Watch::request`] made, and of their clones.
    pub const fn requests(&self) -> usize {
        self.requests
    }

    /// Returns the number of responses.
    pub const fn responses(&self) -> usize {
        self.responses
    }

    /// Returns the number of errors.
    pub const fn errors(&self) -> usize {
        self.errors
    }

    const fn counter_mut(&mut self, kind: ObjectKind) -> &mut usize {
        match kind {
            ObjectKind::Instance => &mut self.instances,
            ObjectKind::Readied => &mut self.readied,
            ObjectKind::Future => &mut self.futures,
            ObjectKind::Running => &mut self.running,
            ObjectKind::Request => &mut self.requests,
            ObjectKind::Response => &mut self.responses,
            ObjectKind::Error => &mut self.errors,
        }
    }
}

impl Watch {
    /// Sets the script: how the next calls behave, with one [`Act`] for each call. Replaces the
    /// rest of an earlier script.
    pub fn play(&self, acts: impl IntoIterator<Item = Act>) {
        let script = acts.into_iter().collect();
        self.state.inner.lock().script = script;
    }

    /// Sets how calls behave after the end of the script. Default: [`Act::answer`].
    pub fn otherwise(&self, act: Act) {
        self.state.inner.lock().otherwise = act;
    }

    /// Sets the result of `poll_ready` for all instances, and wakes the tasks that wait for
    /// readiness.
    pub fn readiness(&self, readiness: Readiness) {
        let waiting = {
            let mut inner = self.state.inner.lock();
            inner.readiness = readiness;
            std::mem::take(&mut inner.waiting_ready)
        };
        waiting.into_values().for_each(Waker::wake);
    }

    /// Ends all calls made so far that hang or use [`Act::when_released`].
    pub fn release(&self) {
        let waiting = {
            let mut inner = self.state.inner.lock();
            inner.released = inner.calls;
            std::mem::take(&mut inner.waiting_release)
        };
        waiting.into_values().for_each(Waker::wake);
    }

    /// Creates a request that is counted while it is alive.
    pub fn request(&self) -> Token {
        let id = {
            let mut inner = self.state.inner.lock();
            inner.requests = inner.requests.saturating_add(1);
            inner.requests
        };
        Token::new(&self.state, ObjectKind::Request, id)
    }

    /// Returns the numbers of live objects.
    pub fn alive(&self) -> Alive {
        self.state.inner.lock().alive
    }

    /// Returns the number of calls, including those that panicked in `call`.
    pub fn calls(&self) -> u64 {
        self.state.inner.lock().calls
    }

    /// Returns the highest number of calls that were in flight at the same time.
    pub fn running_max(&self) -> usize {
        self.state.inner.lock().running_max
    }

    /// Returns the violations of the `tower::Service` contract. Each of them also caused a panic,
    /// which the layer under test may have caught.
    pub fn violations(&self) -> Vec<&'static str> {
        self.state.inner.lock().violations.clone()
    }
}

/// State that all instances of one probe share.
#[derive(Default)]
pub(super) struct State {
    inner: Lock<Inner>,
}

#[derive(Default)]
struct Inner {
    alive: Alive,
    calls: u64,
    requests: u64,
    instances: u64,
    running_max: usize,
    released: u64,
    readiness: Readiness,
    script: VecDeque<Act>,
    otherwise: Act,
    waiting_ready: BTreeMap<u64, Waker>,
    waiting_release: BTreeMap<u64, Waker>,
    violations: Vec<&'static str>,
}

impl State {
    pub(super) fn created(&self, kind: ObjectKind) {
        let mut inner = self.inner.lock();
        let count = inner.alive.counter_mut(kind);
        *count = count.saturating_add(1);
        inner.running_max = inner.running_max.max(inner.alive.running);
    }

    pub(super) fn dropped(&self, kind: ObjectKind) {
        let mut inner = self.inner.lock();
        let count = inner.alive.counter_mut(kind);
        *count = count.saturating_sub(1);
    }

    pub(super) fn next_instance_number(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.instances = inner.instances.saturating_add(1);
        inner.instances
    }

    /// Returns the number of a new call, and its scripted behaviour.
    pub(super) fn next_call(&self) -> (u64, Act) {
        let mut inner = self.inner.lock();
        inner.calls = inner.calls.saturating_add(1);
        let act = inner.script.pop_front().unwrap_or(inner.otherwise);
        (inner.calls, act)
    }

    // No waker is dropped under the lock. Dropping a waker may drop a task, whose objects are
    // counted under the same lock.

    /// Returns the readiness of the instance. Stores the waker if the result is `Pending`.
    pub(super) fn readiness(&self, instance: u64, waker: &Waker) -> Readiness {
        let mut inner = self.inner.lock();
        let readiness = inner.readiness;
        if readiness == Readiness::Pending {
            let replaced = inner.waiting_ready.insert(instance, waker.clone());
            drop(inner);
            drop(replaced);
        }
        readiness
    }

    /// Returns true if the call may end. Otherwise stores the waker until the release.
    pub(super) fn is_released(&self, call: u64, waker: &Waker) -> bool {
        let mut inner = self.inner.lock();
        if call <= inner.released {
            return true;
        }
        let replaced = inner.waiting_release.insert(call, waker.clone());
        drop(inner);
        drop(replaced);
        false
    }

    pub(super) fn forget_instance(&self, instance: u64) {
        let waker = self.inner.lock().waiting_ready.remove(&instance);
        drop(waker);
    }

    pub(super) fn forget_call(&self, call: u64) {
        let waker = self.inner.lock().waiting_release.remove(&call);
        drop(waker);
    }

    #[expect(clippy::panic, reason = "a contract violation must fail the test")]
    #[track_caller]
    pub(super) fn violated(&self, violation: &'static str) -> ! {
        self.inner.lock().violations.push(violation);
        panic!("{violation}");
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.inner.lock();
        f.debug_struct("Probe")
            .field("calls", &inner.calls)
            .field("alive", &inner.alive)
            .field("violations", &inner.violations)
            .finish_non_exhaustive()
    }
}
