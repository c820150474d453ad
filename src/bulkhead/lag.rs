//! Measures the lag of the runtime: how long a task that is ready waits for its thread.
//!
//! Each thread measures its own queue. While calls arrive, it sends a probe, an empty task, to the
//! back of that queue. There is no timer, so an idle server runs nothing.
//!
//! A thread works in *rounds*: it reads its sockets, and runs all tasks that are ready. A handler
//! that computes immediately delays the later calls of its round. A handler that computes after an
//! `await` can come last in its round. It then delays the calls of the next round, which still wait
//! in the kernel.
//!
//! # Invariants
//! - I1: the lag is zero after the thread was idle.
//! - I2: the lag is the age of this round, or the work that ran after the last call of the previous
//!   round.
//! - I3: a single stall, such as a suspended process, adds at most [`STALL_THRESHOLD`] to the lag.
//! - I4: a task that makes many calls without yielding adds no lag. It does not wait for itself.

use std::cell::RefCell;
use std::future::poll_fn;
use std::mem;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task;

use crate::sync::{Lock, Toggle};
use crate::time::{self, Instant};

/// The shortest time between two probes, the empty tasks that measure a thread's lag.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// A longer gap between two tasks is a stall. It counts as only this long, unless another stall
/// follows within [`STALL_REPEAT_WINDOW`].
pub(super) const STALL_THRESHOLD: Duration = Duration::from_millis(50);
const STALL_REPEAT_WINDOW: Duration = Duration::from_secs(10);

/// The number of recent calls over which the work per call is averaged.
const RECENT_CALLS: u32 = 64;

thread_local! {
    static LAG_METER: RefCell<LagMeter> = RefCell::default();
}

/// Passes the lag of this thread to `rejects`, for a call that arrives at `now`, and returns its
/// result. Returns false outside of a tokio task.
pub(super) fn should_reject(now: Instant, rejects: impl FnOnce(Reading) -> bool) -> bool {
    with_meter(|meter, is_same_task| {
        let last_probe = meter.last_probe();
        let (reading, probe) = meter.lag.record_call(now, is_same_task, last_probe);
        meter.send_probe(probe);
        let is_rejected = rejects(reading);
        if !is_rejected {
            meter.lag.admit();
        }
        is_rejected
    })
}

/// Records that an admitted call continues on this thread.
pub(super) fn resume() {
    with_meter(|meter, is_same_task| {
        if !is_same_task {
            let now = time::now();
            let last_probe = meter.last_probe();
            let probe = meter.lag.record_task(now, false, last_probe);
            meter.send_probe(probe);
        }
    });
}

/// Calls `then` with this thread's meter, and a flag that is true if the current task was also the
/// last one to use the meter.
fn with_meter<T: Default>(then: impl FnOnce(&mut LagMeter, bool) -> T) -> T {
    let Some(task) = task::try_id() else {
        return T::default();
    };
    let result = LAG_METER.try_with(|meter| {
        let mut meter = meter.try_borrow_mut().ok()?;
        let is_same_task = meter.last_task.replace(task) == Some(task);
        Some(then(&mut meter, is_same_task))
    });
    result.ok().flatten().unwrap_or_default()
}

#[derive(Debug, Default)]
struct LagMeter {
    lag: LagTracker,
    last_task: Option<task::Id>,
    inbox: Arc<ProbeInbox>,
    /// The result that was last read from `inbox`.
    last_probe: ProbeResult,
}

/// Carries the results of probes to the meter that sent them.
#[derive(Debug)]
struct ProbeInbox {
    result: Lock<ProbeResult>,
    /// Changed only under the lock of `result`. While it is off, a call need not take that lock.
    is_unread: Toggle,
}

impl Default for ProbeInbox {
    fn default() -> Self {
        Self {
            result: Lock::default(),
            is_unread: Toggle::new(false),
        }
    }
}

impl LagMeter {
    #[inline]
    fn last_probe(&mut self) -> ProbeResult {
        if self.inbox.is_unread.is_on() {
            let result = self.inbox.result.lock();
            self.inbox.is_unread.turn(false);
            self.last_probe = *result;
        }
        self.last_probe
    }

    fn send_probe(&self, stamp: Option<Duration>) {
        if let Some(stamp) = stamp {
            let inbox = Arc::clone(&self.inbox);
            Probe { stamp, inbox }.send_probe();
        }
    }
}

/// The newest probe task that has run. `stamp` is the value of `LagTracker::clock` when it was
/// sent, and `at` is the time at which it ran.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProbeResult {
    pub(super) stamp: Duration,
    pub(super) at: Option<Instant>,
}

/// An empty task that records when it ran. It records on drop, so that a runtime that shuts down
/// leaves no lag for the next runtime on this thread.
struct Probe {
    stamp: Duration,
    inbox: Arc<ProbeInbox>,
}

impl Probe {
    fn send_probe(self) {
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        // A worker of the multi-threaded runtime runs a new task next. A task that wakes itself
        // goes to the back of the queue.
        let mut is_first = runtime.runtime_flavor() != RuntimeFlavor::CurrentThread;
        let back_of_queue = poll_fn(move |cx| {
            if mem::take(&mut is_first) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Poll::Ready(())
        });
        runtime.spawn(async move {
            back_of_queue.await;
            drop(self);
        });
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        let at = Some(time::now());
        let mut last_probe = self.inbox.result.lock();
        let stamp = last_probe.stamp.max(self.stamp);
        *last_probe = ProbeResult { stamp, at };
        self.inbox.is_unread.turn(true);
    }
}

/// The lag of one thread, as a new call finds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reading {
    /// The time since this round began. In one round, a thread reads its sockets and runs all ready
    /// tasks.
    pub(super) age: Duration,
    /// The time that tasks ran after the last call of the scheduler's previous round, unless the
    /// thread was idle since.
    pub(super) carried_over: Duration,
    /// The time for which the calls admitted in the scheduler's current round are expected to keep
    /// the thread busy.
    pub(super) admitted: Duration,
}

/// The lag of one thread. Its durations come from `clock`, which advances with the thread's work
/// and leaves out stalls.
#[derive(Debug, Default)]
pub(super) struct LagTracker {
    /// The time at which the last task was recorded.
    last_task: Option<Instant>,
    clock: Duration,
    /// The value of `clock` when the newest probe was sent. That value is the probe's *stamp*.
    last_sent_stamp: Duration,
    /// The running task became ready after this time.
    ready_since: Duration,
    /// The value of `clock` at the last call.
    last_call: Duration,
    /// The time that tasks ran after the last call of the scheduler's previous round, and the value
    /// of `clock` for the probe task that ends this round.
    carried_over: (Duration, Duration),
    /// The total busy time of the recent calls, and their number. They give `mean_work`.
    recent: (Duration, u32),
    mean_work: Duration,
    /// The number of calls that were admitted in the scheduler's current round.
    admitted: u32,
    /// The end and the length of the last stall.
    last_stall: Option<(Instant, Duration)>,
}

impl LagTracker {
    /// Records a new call. Returns its lag, and the timestamp for a probe task if one must be sent.
    pub(super) fn record_call(
        &mut self,
        now: Instant,
        is_same_task: bool,
        last_probe: ProbeResult,
    ) -> (Reading, Option<Duration>) {
        let probe = self.record_task(now, is_same_task, last_probe);
        self.last_call = self.clock;
        let (carried_over, until) = self.carried_over;
        let reading = Reading {
            age: self.clock.saturating_sub(self.ready_since),
            carried_over: if last_probe.stamp < until {
                carried_over
            } else {
                Duration::ZERO
            },
            admitted: self.mean_work.saturating_mul(self.admitted),
        };
        (reading, probe)
    }

    pub(super) fn admit(&mut self) {
        self.admitted = self.admitted.saturating_add(1);
    }

    /// Records that a task runs. Returns the timestamp for a probe task if one must be sent.
    pub(super) fn record_task(
        &mut self,
        now: Instant,
        is_same_task: bool,
        last_probe: ProbeResult,
    ) -> Option<Duration> {
        let gap = match self.last_task.replace(now) {
            None => PROBE_INTERVAL,
            Some(_) if is_same_task => Duration::ZERO,
            Some(last) => now.saturating_duration_since(last),
        };
        if last_probe.stamp >= self.last_sent_stamp {
            self.start_round(now, gap, last_probe);
        } else {
            let busy = self.without_stall(gap, now);
            self.clock = self.clock.saturating_add(busy);
            self.recent.0 = self.recent.0.saturating_add(busy);
            self.ready_since = self.ready_since.max(last_probe.stamp);
        }
        (self.clock.saturating_sub(self.last_sent_stamp) >= PROBE_INTERVAL).then(|| {
            self.last_sent_stamp = self.clock;
            self.last_sent_stamp
        })
    }

    fn start_round(&mut self, now: Instant, gap: Duration, last_probe: ProbeResult) {
        let carried_over = self
            .clock
            .saturating_sub(self.ready_since.max(self.last_call));
        let was_busy =
            (last_probe.at).is_some_and(|at| now.saturating_duration_since(at) < PROBE_INTERVAL);
        if was_busy && carried_over > PROBE_INTERVAL {
            // Advance by a whole interval, so that a probe is sent.
            self.clock = self.clock.saturating_add(PROBE_INTERVAL);
            self.carried_over = (carried_over, self.clock);
        } else {
            self.clock = self.clock.saturating_add(gap.min(PROBE_INTERVAL));
        }
        self.ready_since = self.clock;

        let (busy, calls) = self.recent;
        self.mean_work = busy.checked_div(calls).unwrap_or_default();
        if calls > RECENT_CALLS {
            self.recent = (self.mean_work.saturating_mul(RECENT_CALLS), RECENT_CALLS);
        }
        self.recent.1 = self.recent.1.saturating_add(mem::take(&mut self.admitted));
    }

    /// Returns the part of a gap between tasks that counts as lag. A single stall counts as
    /// [`STALL_THRESHOLD`], and a repeated stall as at most the length of the previous one.
    fn without_stall(&mut self, gap: Duration, now: Instant) -> Duration {
        if gap <= STALL_THRESHOLD {
            return gap;
        }
        match self.last_stall.replace((now, gap)) {
            Some((end, before)) if now.saturating_duration_since(end) <= STALL_REPEAT_WINDOW => {
                gap.min(before)
            }
            _ => STALL_THRESHOLD,
        }
    }
}
