//! Finds the bucket of a request, and reports requests that have no key or find the table full.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::sync::Lock;
use crate::telemetry::{Counter, Labels, warning};
use crate::time::Instant;

use super::RateKey;
use super::bucket::Bucket;
use super::policy::{Limits, Usage};
use super::table::Table;

/// A warning is logged again only after its cause has been absent for this long.
const WARNING_RESET: Duration = Duration::from_mins(10);

/// The buckets of all keys of a layer.
#[derive(Debug)]
pub(super) struct Buckets {
    start: Instant,
    table: Lock<Table>,
    /// For requests without a key.
    unkeyed: Arc<Bucket>,
    /// For all keys if the table has no capacity.
    common: Arc<Bucket>,
    pub(super) without_key: WarningCounter,
    pub(super) table_full: WarningCounter,
}

/// The requests that a bucket belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Unkeyed,
    Key(RateKey),
    AllKeys,
}

/// Counts calls that point to a configuration problem, and logs a warning about them.
#[derive(Debug)]
pub(super) struct WarningCounter {
    counter: Counter,
    labels: Labels,
    warning: &'static str,
    /// The number of calls, and the time of the last one.
    seen: Lock<(u64, Option<Instant>)>,
}

impl Buckets {
    pub(super) fn new(start: Instant, limits: &Arc<Limits>, labels: &Labels) -> Self {
        let warning_counter = |counter, warning| WarningCounter {
            counter,
            labels: labels.clone(),
            warning,
            seen: Lock::default(),
        };
        let without_key = labels.counter(
            "mainstay_rate_without_key_total",
            "Calls without a key in a rate limit for each key.",
        );
        Self {
            start,
            table: Lock::default(),
            unkeyed: Arc::new(Bucket::new(start, limits)),
            common: Arc::new(Bucket::new(start, limits)),
            without_key: warning_counter(
                without_key,
                "a call has no key, and all such calls share one rate limit; \
                 behind a proxy, check that it sends the client's address",
            ),
            table_full: warning_counter(
                labels.keys_without_room(),
                "the rate limit has no room for a new key; if this traffic is normal, raise `keys`",
            ),
        }
    }

    /// Returns the bucket of a request that arrives at `now`.
    #[inline]
    pub(super) fn get(
        &self,
        key: Option<RateKey>,
        limits: &Arc<Limits>,
        now: Instant,
    ) -> (Cow<'_, Arc<Bucket>>, Owner) {
        let Some(key) = key else {
            return (Cow::Borrowed(&self.unkeyed), Owner::Unkeyed);
        };
        let make = || Bucket::new(self.start, limits);
        let entry = self.table.lock().get(key, limits, self.nanos(now), make);
        let found = match entry {
            Some(entry) if entry.fits => return (Cow::Owned(entry.bucket), Owner::Key(key)),
            Some(entry) => (Cow::Owned(entry.bucket), Owner::Key(key)),
            None => (Cow::Borrowed(&self.common), Owner::AllKeys),
        };
        self.table_full.record(now);
        found
    }

    /// Returns the bucket that the next call of a key would get, without using it.
    pub(super) fn peek(&self, key: Option<RateKey>, limits: &Arc<Limits>) -> Arc<Bucket> {
        let Some(key) = key else {
            return Arc::clone(&self.unkeyed);
        };
        let table = self.table.lock();
        let common = (table.capacity == 0).then_some(&self.common);
        let known = table.peek(key).or(common).cloned();
        known.unwrap_or_else(|| Arc::new(Bucket::new(self.start, limits)))
    }

    /// Converts an instant to nanoseconds since `start`, the unit of the arrival times.
    pub(super) fn nanos(&self, at: Instant) -> u64 {
        self.unkeyed.nanos(at)
    }

    pub(super) fn keys(&self) -> usize {
        self.table.lock().len()
    }

    pub(super) fn are_idle(&self, limits: &Limits, now: Instant) -> bool {
        let table = self.table.lock();
        let mut all = table.buckets().chain([&self.unkeyed, &self.common]);
        all.all(|bucket| bucket.usage(limits, self.nanos(now)) == Usage::NONE)
    }

    pub(super) fn resize(&self, keys: u32, labels: &Labels) {
        if keys == 0 {
            let what = "`keys` is 0, so all keys share one rate limit";
            warning(
                labels,
                what,
                format_args!("set `keys` to the number of keys that need a limit of their own"),
            );
        }
        self.table.lock().capacity = usize::try_from(keys).unwrap_or(usize::MAX);
    }
}

impl WarningCounter {
    #[cold]
    pub(super) fn record(&self, now: Instant) {
        self.counter.increment(1);
        let (calls, last) = {
            let (calls, last) = &mut *self.seen.lock();
            *calls = calls.saturating_add(1);
            (*calls, last.replace(now))
        };
        if !is_recent(last, now) {
            warning(
                &self.labels,
                self.warning,
                format_args!("calls of this kind so far: {calls}"),
            );
        }
    }

    /// Returns the number of calls, and true if one of them was recent.
    pub(super) fn count_and_is_recent(&self, now: Instant) -> (u64, bool) {
        let (calls, last) = *self.seen.lock();
        (calls, is_recent(last, now))
    }
}

fn is_recent(last: Option<Instant>, now: Instant) -> bool {
    last.is_some_and(|last| now.saturating_duration_since(last) < WARNING_RESET)
}
