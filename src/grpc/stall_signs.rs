//! Decides whether a tonic channel has stalled, or is only busy.
//!
//! A channel that cannot connect keeps its cancelled calls in a buffer. Once that buffer is full,
//! the channel is never ready, so a limit that starts with the call never starts.
//!
//! A busy channel can also be unready for longer than the limit, as behind the backlog of another
//! stack. Its calls must keep waiting. So a channel has stalled if it has accepted no attempt of
//! this layer for ten limits. For a bare channel, one limit suffices if an attempt has just timed
//! out.

use std::num::NonZeroU32;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use crate::guess::type_names::{has_breaker, has_interceptor_or_spans};
use crate::sync::{Epoch, Lock, Number, Toggle};
use crate::time::{self, Instant, Timer};
use crate::timeout::{TimeoutHandle, Unsent};

/// The longest wait, in limits. Without a recent timeout, a backlog gets time to drain. The wait
/// must still end: other clients, or callers that have left, may have filled the buffer.
const LIMITS_MAX: u32 = 10;

/// The recent attempts of all services of a layer.
#[derive(Debug)]
pub(super) struct StallSigns {
    pub(super) timeout: TimeoutHandle,
    accepted: Epoch,
    /// On while `evidence` is set, so that a healthy call takes no lock.
    has_evidence: Toggle,
    evidence: Lock<Option<Evidence>>,
    /// The longest limit that `limit_by` has chosen above the configured one, in seconds.
    longest_limit: Number,
}

/// A sign of a stall since the channel last accepted an attempt.
#[derive(Clone, Copy, Debug)]
enum Evidence {
    TimedOut(Instant),
    /// A call has waited for [`LIMITS_MAX`] limits. A healthy backlog can cause that, so this sign
    /// ages like a timeout. Otherwise no later call would wait long enough to pass the backlog.
    LongWait(Instant),
    /// An attempt has timed out, and then a call has waited in vain.
    Stalled,
}

impl StallSigns {
    pub(super) fn new(timeout: TimeoutHandle) -> Self {
        Self {
            timeout,
            accepted: Epoch::new(),
            has_evidence: Toggle::new(false),
            evidence: Lock::new(None),
            longest_limit: Number::default(),
        }
    }

    pub(super) fn record_timeout(&self) {
        if !matches!(self.evidence(), Some(Evidence::Stalled)) {
            self.set_evidence(Some(Evidence::TimedOut(time::now())));
        }
    }

    fn record_stall<S>(&self, stall: Stall) {
        let evidence = self.evidence().filter(|it| it.shortens_wait::<S>());
        if matches!(evidence, Some(Evidence::TimedOut(_) | Evidence::Stalled)) {
            self.set_evidence(Some(Evidence::Stalled));
        } else if stall.elapsed >= stall.limit.saturating_mul(LIMITS_MAX) {
            self.set_evidence(Some(Evidence::LongWait(time::now())));
        }
    }

    /// Writes nothing while the channel is healthy, so that threads do not contend.
    #[inline]
    fn record_accepted(&self, limit: Duration) {
        if self.timeout.active_limit().is_some_and(|it| limit > it) {
            self.record_limit(limit);
        }
        self.accepted.advance();
        if self.has_evidence.is_on() {
            self.set_evidence(None);
        }
    }

    fn evidence(&self) -> Option<Evidence> {
        *self.evidence.lock()
    }

    fn set_evidence(&self, new: Option<Evidence>) {
        let mut evidence = self.evidence.lock();
        *evidence = new;
        self.has_evidence.turn(new.is_some());
    }

    fn record_limit(&self, limit: Duration) {
        if limit.as_secs_f64() > self.longest_limit.get() {
            self.longest_limit.set(limit.as_secs_f64());
        }
    }

    /// Returns the limit of a wait. Its request is not known yet, and may be one with a long limit.
    fn limit_of_wait(&self, configured: Duration) -> Duration {
        let longest = Duration::try_from_secs_f64(self.longest_limit.get());
        longest.unwrap_or(Duration::MAX).max(configured)
    }
}

impl Evidence {
    /// Returns true if this sign shortens a wait for `S`.
    ///
    /// A timeout also happens on a healthy channel with a full buffer. Clients with interceptors or
    /// spans rely on waiting there, so a timeout does not count for them.
    fn shortens_wait<S>(self) -> bool {
        matches!(self, Self::LongWait(_)) || !has_interceptor_or_spans::<S>()
    }

    /// Returns the shortest wait that shows a stall. `began` is the start of the wait.
    fn required_wait(evidence: Option<Self>, began: Instant, limit: Duration) -> Duration {
        let longest = limit.saturating_mul(LIMITS_MAX);
        match evidence {
            None => longest,
            Some(Self::TimedOut(at) | Self::LongWait(at)) => {
                began.saturating_duration_since(at).clamp(limit, longest)
            }
            Some(Self::Stalled) => limit,
        }
    }
}

/// One service's wait for readiness.
#[derive(Debug, Default)]
pub(super) struct ReadyWait(Option<Box<Wait>>);

#[derive(Debug)]
enum Wait {
    Watching(Watch),
    Stalled(Stall),
}

/// A time in which the channel may have accepted nothing.
#[derive(Debug)]
struct Watch {
    began: Instant,
    /// The epoch of [`StallSigns::accepted`] at `began`.
    accepted: NonZeroU32,
    timer: Pin<Box<Timer>>,
}

/// The time in which the channel has accepted nothing, and the limit that it has exceeded.
#[derive(Clone, Copy, Debug)]
struct Stall {
    limit: Duration,
    elapsed: Duration,
}

impl ReadyWait {
    /// Returns `Ready` once the channel in `S` has stalled. The next call must then be rejected.
    #[cold]
    pub(super) fn poll_stalled<S>(
        &mut self,
        signs: &StallSigns,
        configured: Duration,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let limit = signs.limit_of_wait(configured);
        let start = || Box::new(Wait::Watching(Watch::start(signs, limit)));
        let wait = &mut **self.0.get_or_insert_with(start);
        while let Wait::Watching(watch) = wait {
            ready!(watch.timer.as_mut().poll_fired(cx));
            if let Some(stall) = watch.check::<S>(signs, limit) {
                signs.record_stall::<S>(stall);
                *wait = Wait::Stalled(stall);
            }
        }
        Poll::Ready(())
    }

    #[inline]
    pub(super) fn end(&mut self) {
        self.0 = None;
    }

    /// Ends the wait of a call with this `limit`.
    ///
    /// # Errors
    /// If the channel has stalled, and so has not become ready.
    #[inline]
    pub(super) fn admit(&mut self, signs: &StallSigns, limit: Duration) -> Result<(), Unsent> {
        if let Some(&Wait::Stalled(Stall { limit, elapsed })) = self.0.take().as_deref() {
            return Err(Unsent {
                limit,
                elapsed,
                message: &"the channel accepts no calls, and may be unable to connect",
            });
        }
        signs.record_accepted(limit);
        Ok(())
    }
}

/// Manual impl, because a clone does not wait yet.
impl Clone for ReadyWait {
    #[inline]
    fn clone(&self) -> Self {
        Self(None)
    }
}

impl Watch {
    fn start(signs: &StallSigns, limit: Duration) -> Self {
        let began = time::now();
        let timer = Timer::armed(time::after(began, limit));
        Self {
            began,
            accepted: signs.accepted.observe(),
            timer: Box::pin(timer),
        }
    }

    /// Returns the stall, or arms the timer for the next check.
    fn check<S>(&mut self, signs: &StallSigns, limit: Duration) -> Option<Stall> {
        let evidence = signs.evidence();
        // With `not_ready_while_open`, an inner breaker makes calls wait for its open duration.
        let may_be_open_circuit = evidence.is_none() && has_breaker::<S>();
        if may_be_open_circuit || signs.accepted.has_advanced(self.accepted) {
            *self = Self::start(signs, limit);
            return None;
        }
        let evidence = evidence.filter(|it| it.shortens_wait::<S>());
        let required = Evidence::required_wait(evidence, self.began, limit);
        let elapsed = time::now().saturating_duration_since(self.began);
        if elapsed >= required {
            return Some(Stall { limit, elapsed });
        }
        // New evidence can shorten the wait, so check after each limit.
        let next_check = time::after(self.began, required.min(elapsed.saturating_add(limit)));
        self.timer.as_mut().arm(next_check);
        None
    }
}
