//! One cacheable call: it looks in the store, and otherwise starts or joins a fetch and waits.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tower::Service;

use crate::classify::{Classify, Outcome as Class};
use crate::context::{Deadline, Priority};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::telemetry::{End, Tally};
use crate::time::{self, Instant, Timer};

use super::fetch::{Answer, Fetch, Outcome, lost};
use super::flights::{Applicant, Role};
use super::handle::Shared;
use super::policy::Decision;
use super::service::call_when_ready;
use super::{Bypass, CacheLayer, CacheStatus, EntryOf, Rules, Storage, Wishes};

/// The maximum number of lookups for one call. After that, the call bypasses the cache.
const ROUNDS: u32 = 4;

pub(super) struct Call<R: Storage, K> {
    layer: Arc<CacheLayer<R, K>>,
    query: Arc<R::Query>,
    wishes: Wishes,
    began: Instant,
    tally: Tally<Shared>,
}

/// The source of a call's result.
enum Ending<R: Storage, T, E> {
    Entry(EntryOf<R>, CacheStatus),
    /// A result that belongs to this call alone.
    Own(Result<T, E>, CacheStatus),
    /// The error of a fetch, for a call that waited for it.
    Rejected(Rejection),
    /// The caller's deadline has passed.
    Late,
}

impl<R: Storage, K> Call<R, K> {
    pub(super) fn new(
        layer: Arc<CacheLayer<R, K>>,
        query: R::Query,
        wishes: Wishes,
        tally: Tally<Shared>,
    ) -> Self {
        Self {
            layer,
            query: Arc::new(query),
            wishes,
            began: time::now(),
            tally,
        }
    }

    pub(super) async fn run<S, Req>(
        mut self,
        inner: S,
        request: Req,
    ) -> Result<R::Response, S::Error>
    where
        S: Service<Req, Future: Send, Response: Send> + Send + 'static,
        S::Error: StackError + Display + Send + 'static,
        R: Rules<Req, S::Response>,
        K: Classify<S::Response, S::Error> + Send + Sync + 'static,
        Req: Send + 'static,
    {
        let (result, status) = match self.resolve(inner, request).await {
            Ending::Entry(entry, status) => {
                let response = R::respond(&entry, &self.query, status, time::now());
                (Ok(response), status)
            }
            Ending::Own(result, status) => (result, status),
            Ending::Rejected(rejection) => {
                if rejection.kind() == Kind::SharedCallFailed {
                    self.tally.end(End::Rejected(Kind::SharedCallFailed));
                }
                (Err(rejection.into()), CacheStatus::Shared)
            }
            Ending::Late => {
                let late = self.tally.reject(Kind::DeadlineExceeded, Executed::Unknown);
                return Err(late.into());
            }
        };
        self.tally.count(status);
        self.tally.answered(&result);
        result
    }

    async fn resolve<S, Req>(&self, inner: S, request: Req) -> Ending<R, R::Response, S::Error>
    where
        S: Service<Req, Future: Send, Response: Send> + Send + 'static,
        S::Error: StackError + Display + Send + 'static,
        R: Rules<Req, S::Response>,
        K: Classify<S::Response, S::Error> + Send + Sync + 'static,
        Req: Send + 'static,
    {
        let mut only_equal = self.layer.shared.settings.get().entries == 0;
        for round in 0..ROUNDS {
            let (entry, now) = (self.find(), time::now());
            if let Some((found, status, refresh)) = self.usable(entry.as_ref(), now) {
                let priority = self.priority().min(Priority::Low);
                let role = refresh.then(|| self.join(entry.as_ref(), priority, false, now));
                if let Some(Role::Leader(ticket, _)) = role {
                    drop(self.fetch(entry, priority).spawn(ticket, inner, request));
                }
                return Ending::Entry(found, status);
            }
            if let Some(response) = R::without_fetch(&self.query) {
                return Ending::Own(Ok(response), CacheStatus::Miss);
            }
            if self.wishes.deadline.is_some_and(|it| it.has_passed(now)) {
                return self.stale().unwrap_or(Ending::Late);
            }
            let seat = match self.join(entry.as_ref(), self.priority(), only_equal, now) {
                Role::Leader(ticket, _seat) => {
                    let fetch = self.fetch(entry, self.priority());
                    let own = fetch.spawn(ticket, inner, request);
                    return match self.wait(own, now).await {
                        Ok(Ok((result, outcome))) => {
                            (self.instead_of(&outcome)).unwrap_or_else(|| {
                                outcome.reported(Ending::Own(result, CacheStatus::Miss))
                            })
                        }
                        Ok(Err(_)) => self.lost(),
                        Err(ending) => ending,
                    };
                }
                Role::Waiter(seat) => seat,
                Role::Alone => break,
                Role::Outdated => continue,
            };
            let (started, priority) = (seat.started, seat.priority);
            let outcome = match self.wait(seat.outcome(), started).await {
                Ok(Some(outcome)) => outcome,
                Ok(None) => return self.lost(),
                Err(ending) => return ending,
            };
            if let Some(stale) = self.instead_of(&outcome) {
                return stale;
            }
            match &outcome.answer {
                Answer::Own => break,
                // The fetch was for a different request. The next lookup shows whether its result
                // applies to this call too.
                _ if !R::is_equal(&self.query, &outcome.query) => {
                    only_equal |= round > 0 || !outcome.is_stored;
                }
                // The fetch may have been shed because of its lower priority, so try again.
                _ if outcome.is_failure && priority < self.priority() => {}
                // The result is too old for this call. The next fetch starts after the call, so its
                // result will be fresh enough.
                Answer::Entry(entry) if !outcome.is_failure && !self.suits(entry) => {}
                Answer::Entry(entry) => {
                    return outcome.reported(Ending::Entry(Arc::clone(entry), CacheStatus::Shared));
                }
                Answer::Error(rejection) => return Ending::Rejected(rejection.clone()),
            }
        }
        self.alone(inner, request).await
    }

    /// Calls the service in the caller's own task. A stale result can still replace a failure.
    async fn alone<S, Req>(&self, inner: S, request: Req) -> Ending<R, R::Response, S::Error>
    where
        S: Service<Req>,
        R: Rules<Req, S::Response>,
        K: Classify<S::Response, S::Error>,
    {
        let result = match self.wait(call_when_ready(inner, request), self.began).await {
            Ok(result) => result,
            Err(ending) => return ending,
        };
        let is_failure = self.layer.classify.classify(result.as_ref()) != Class::Success;
        is_failure
            .then(|| self.stale())
            .flatten()
            .unwrap_or_else(|| {
                let result = result.map(|response| R::pass(response, Some(Bypass::Alone)));
                Ending::Own(result, CacheStatus::Bypass)
            })
    }

    fn priority(&self) -> Priority {
        self.wishes.priority.unwrap_or_default()
    }

    fn suits(&self, shared: &EntryOf<R>) -> bool {
        let config = self.layer.shared.settings.get();
        (shared.life).suits_waiter(self.wishes.demand, self.began, &config)
    }

    fn find(&self) -> Option<EntryOf<R>> {
        R::find(&self.layer.state.store, &self.query)
    }

    /// Returns `entry` if the call can use it without waiting, and whether it needs a refresh.
    fn usable(
        &self,
        entry: Option<&EntryOf<R>>,
        now: Instant,
    ) -> Option<(EntryOf<R>, CacheStatus, bool)> {
        let (entry, config) = (entry?, self.layer.shared.settings.get());
        let (draw, failed) = (self.layer.rng.fraction(), *entry.failed.lock());
        let (status, refresh) =
            match (entry.life).decide(self.wishes.demand, failed, draw, &config, now) {
                Decision::Fresh { refresh } => (CacheStatus::Hit, refresh),
                Decision::Stale { refresh } => (CacheStatus::Stale, refresh),
                Decision::Fetch => return None,
            };
        Some((Arc::clone(entry), status, refresh))
    }

    fn join(
        &self,
        seen: Option<&EntryOf<R>>,
        priority: Priority,
        only_equal: bool,
        now: Instant,
    ) -> Role<R::Key, Arc<Outcome<R>>> {
        let state = &self.layer.state;
        let call = Applicant {
            key: R::key(&self.query),
            variant: R::variant(&state.store, &self.query, only_equal),
            priority,
            may_wait: !self.wishes.demand.needs_new_fetch(),
        };
        let is_current = || self.find().as_ref().map(Arc::as_ptr) == seen.map(Arc::as_ptr);
        let config = self.layer.shared.settings.get();
        state.flights.join(call, is_current, &config, now)
    }

    fn fetch(&self, stale: Option<EntryOf<R>>, priority: Priority) -> Fetch<R, K> {
        Fetch {
            layer: Arc::clone(&self.layer),
            query: Arc::clone(&self.query),
            stale,
            priority,
        }
    }

    /// Waits for `future`, unless the soft timeout or the caller's deadline ends the call first.
    /// The soft timeout counts from the start of the fetch, if the fetch started before the call.
    async fn wait<F: Future, T, E>(
        &self,
        future: F,
        started: Instant,
    ) -> Result<F::Output, Ending<R, T, E>> {
        let soft_timeout = self.layer.shared.settings.get().soft_timeout;
        let soft_end = soft_timeout.and_then(|limit| time::after(started.min(self.began), limit));
        let deadline = self.wishes.deadline.and_then(Deadline::instant);
        let mut soft_end = pin!(Timer::armed("cache", soft_end));
        let mut deadline = pin!(Timer::armed("cache", deadline));
        let mut future = pin!(future);
        poll_fn(|cx| {
            if let Poll::Ready(output) = future.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            if soft_end.as_mut().poll_fired(cx).is_ready() {
                soft_end.as_mut().arm("cache", None);
                if let Some(stale) = self.stale() {
                    return Poll::Ready(Err(stale));
                }
            }
            let late = deadline.as_mut().poll_fired(cx);
            late.map(|()| Err(self.stale().unwrap_or(Ending::Late)))
        })
        .await
    }

    /// Returns the stored result if it may replace a failure. Reads the store again, because the
    /// result may have been invalidated during the wait.
    fn stale<T, E>(&self) -> Option<Ending<R, T, E>> {
        let (entry, now) = (self.find()?, time::now());
        let config = self.layer.shared.settings.get();
        let status = if entry.life.is_fresh(&config, now) {
            CacheStatus::Hit
        } else {
            CacheStatus::Stale
        };
        let covers = entry.life.covers_failure(self.wishes.demand, &config, now);
        covers.then_some(Ending::Entry(entry, status))
    }

    /// Returns the stored result if the fetch has failed and that result may replace the failure.
    fn instead_of<T, E>(&self, outcome: &Outcome<R>) -> Option<Ending<R, T, E>> {
        outcome.is_failure.then(|| self.stale())?
    }

    /// Handles a fetch that ended without a result: returns a stale result or a rejection.
    fn lost<T, E>(&self) -> Ending<R, T, E> {
        let rejected = || Ending::Rejected(lost(&self.layer.shared));
        self.stale().unwrap_or_else(rejected)
    }
}
