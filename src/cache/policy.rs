//! Decides whether a stored result may be served to a call.
//!
//! 1. A result is fresh while its age is below its lifetime.
//! 2. Both stale windows begin at the end of the lifetime, and overlap.
//! 3. A result that forbids stale use is never returned after its lifetime.
//! 4. A result is never older than the caller demands, not even after a failure.
//! 5. During `failure_pause`, a call that can use the stored result starts no fetch.
//! 6. A call gets the result of an earlier fetch only if it could have been a hit for that call.

use std::time::Duration;

use crate::time::{self, Instant};

use super::CacheConfig;

/// The age, lifetime and stale windows of a stored result. `None` stands for the layer's setting,
/// so that a change of the settings applies to stored results too.
#[derive(Clone, Copy, Debug)]
pub struct Life {
    pub(crate) received: Instant,
    /// The age at `received`.
    pub(crate) initial_age: Duration,
    pub(crate) fetch_time: Duration,
    pub(crate) lifetime: Option<Duration>,
    pub(crate) while_revalidate: Option<Duration>,
    pub(crate) if_error: Option<Duration>,
    pub(crate) allows_stale: bool,
}

/// A caller's own limits on the age of a result.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AgeLimits {
    pub(crate) max_age: Option<Duration>,
    pub(crate) min_fresh: Option<Duration>,
    pub(crate) max_stale: Option<Duration>,
}

/// The decision whether to serve a stored result, and whether to refresh it in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Fresh { refresh: bool },
    Stale { refresh: bool },
    Fetch,
}

impl AgeLimits {
    /// Returns true if a fetch that began before the call is too old for it.
    pub(super) fn needs_new_fetch(self) -> bool {
        self.max_age == Some(Duration::ZERO)
    }
}

impl Life {
    /// Returns the times of a result without its own freshness data. The layer's settings apply.
    pub(crate) const fn new(received: Instant, fetch_time: Duration) -> Self {
        Self {
            received,
            initial_age: Duration::ZERO,
            fetch_time,
            lifetime: None,
            while_revalidate: None,
            if_error: None,
            allows_stale: true,
        }
    }

    pub(crate) fn age(&self, now: Instant) -> Duration {
        let stored_for = now.saturating_duration_since(self.received);
        self.initial_age.saturating_add(stored_for)
    }

    /// The `ttl` counts from the result's arrival here, regardless of its age in upstream caches.
    fn lifetime(&self, config: &CacheConfig) -> Duration {
        let by_ttl = || (self.initial_age).saturating_add(config.ttl.unwrap_or_default());
        self.lifetime.unwrap_or_else(by_ttl)
    }

    fn age_max(&self, window: Duration, config: &CacheConfig) -> Duration {
        let window = if self.allows_stale {
            window
        } else {
            Duration::ZERO
        };
        self.lifetime(config).saturating_add(window)
    }

    /// Returns true if the result is fresh, or stale for less than `window`.
    fn is_within(&self, window: Duration, config: &CacheConfig, now: Instant) -> bool {
        self.age(now) < self.age_max(window, config)
    }

    pub(crate) fn is_fresh(&self, config: &CacheConfig, now: Instant) -> bool {
        self.is_within(Duration::ZERO, config, now)
    }

    /// Returns true if the result can ever be served from the store.
    pub(crate) fn is_useful(&self, config: &CacheConfig) -> bool {
        self.usable_until(config)
            .is_none_or(|end| end > self.received)
    }

    /// Returns the end of the lifetime and of both stale windows, or `None` if it never comes.
    pub(super) fn usable_until(&self, config: &CacheConfig) -> Option<Instant> {
        let window = self.revalidate_window(config);
        let age = self.age_max(window.max(self.error_window(config)), config);
        time::after(self.received, age.saturating_sub(self.initial_age))
    }

    /// Returns true if the result is fresh enough for a call that began at `began` and waited for
    /// the fetch. The data may have changed between the start of the fetch and the start of the
    /// call.
    pub(super) fn is_fresh_enough_for_waiter(
        &self,
        age_limits: AgeLimits,
        began: Instant,
        config: &CacheConfig,
    ) -> bool {
        let waited = self.received.saturating_duration_since(began);
        let age = self.initial_age.saturating_sub(waited);
        let age_max = (self.lifetime).map(|_| self.age_max(self.revalidate_window(config), config));
        let mut limits = [age_max, age_limits.max_age].into_iter().flatten();
        let came_first = time::after(began, self.fetch_time).is_some_and(|it| it <= self.received);
        came_first || limits.all(|limit| age < limit)
    }

    fn revalidate_window(&self, config: &CacheConfig) -> Duration {
        (self.while_revalidate).unwrap_or(config.stale_while_revalidate)
    }

    fn error_window(&self, config: &CacheConfig) -> Duration {
        self.if_error.unwrap_or(config.stale_if_error)
    }

    fn meets_age_limits(&self, age_limits: AgeLimits, config: &CacheConfig, now: Instant) -> bool {
        let (age, lifetime) = (self.age(now), self.lifetime(config));
        let stale_limit = (age_limits.max_stale).map(|stale| lifetime.saturating_add(stale));
        // RFC 9111 §5.2.1.1: with `max-age` alone, the caller does not want a stale result.
        let stale_limit = stale_limit.or(age_limits.max_age.map(|_| lifetime));
        let fresh_limit = age_limits
            .min_fresh
            .map(|left| lifetime.saturating_sub(left));
        let mut limits = [age_limits.max_age, stale_limit, fresh_limit].into_iter();
        limits.all(|limit| limit.is_none_or(|limit| age < limit))
    }

    /// Returns true if the result may replace a failure or a slow fetch.
    pub(super) fn may_replace_failure(
        &self,
        age_limits: AgeLimits,
        config: &CacheConfig,
        now: Instant,
    ) -> bool {
        let window = self.revalidate_window(config);
        let window = window.max(self.error_window(config));
        self.meets_age_limits(age_limits, config, now) && self.is_within(window, config, now)
    }

    /// Decides how a call uses this result. `failed` is the end of the last failed fetch. `random`
    /// is a uniform random value in `0..1`.
    pub(super) fn decide(
        &self,
        age_limits: AgeLimits,
        failed: Option<Instant>,
        random: f64,
        config: &CacheConfig,
        now: Instant,
    ) -> Decision {
        let is_paused =
            failed.is_some_and(|at| now.saturating_duration_since(at) < config.failure_pause);
        let window = self.revalidate_window(config);
        let window = window.max(age_limits.max_stale.unwrap_or_default());
        if !self.meets_age_limits(age_limits, config, now) {
            Decision::Fetch
        } else if self.is_fresh(config, now) {
            // XFetch, from Vattani et al., "Optimal Probabilistic Cache Stampede Prevention".
            let left = self.lifetime(config).saturating_sub(self.age(now));
            let is_due = -self.fetch_time.as_secs_f64() * (1.0 - random).ln() >= left.as_secs_f64();
            let refresh = config.early_refresh && is_due && !is_paused;
            Decision::Fresh { refresh }
        } else if is_paused && self.may_replace_failure(age_limits, config, now) {
            Decision::Stale { refresh: false }
        } else if self.is_within(window, config, now) {
            Decision::Stale { refresh: true }
        } else {
            Decision::Fetch
        }
    }
}
