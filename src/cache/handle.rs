//! The handle of a cache, its settings and its metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use crate::error::{ConfigError, Kind};
use crate::layer::{LayerControl, LayerStats, Validate, handle};
use crate::sync::{Lock, Number, Settings};
use crate::telemetry::{Calls, Counter, Labels, Metered, warning};
use crate::time::Instant;
use crate::value::Name;

use super::misses::Misses;
use super::{Bypass, CacheConfig, CacheStatus, Miss};

const STATUSES: [(CacheStatus, &str); 5] = [
    (CacheStatus::Hit, "hit"),
    (CacheStatus::Stale, "stale"),
    (CacheStatus::Shared, "shared"),
    (CacheStatus::Miss, "miss"),
    (CacheStatus::Bypass, "bypass"),
];

/// A type-erased view of the store and the fetches.
pub(super) trait Contents: Send + Sync {
    fn clear(&self, config: &CacheConfig);
    fn rebuild(&self, config: &CacheConfig);
    fn used_share(&self) -> f64;
    fn running_fetches(&self) -> u32;
}

/// State that all services of one layer share.
pub(super) struct Shared {
    pub(super) settings: Settings<CacheConfig>,
    /// Held while the settings or the contents are replaced, so that the store ends up with the
    /// latest limits.
    changing: Lock<()>,
    contents: Arc<dyn Contents>,
    check: Validate<CacheConfig>,
    calls: Calls,
    /// A metric and a total for each of [`STATUSES`]. The status page shows the total.
    results: [(Counter, Number); 5],
    fetched: Counter,
    failed: Counter,
    bypass_warning: Once,
    redirect_warning: Once,
    /// `None` once the warning about too many misses has been logged.
    misses: Lock<Option<Misses>>,
    inner_layers: OnceLock<()>,
}

impl Shared {
    pub(super) fn new(
        name: Name,
        config: CacheConfig,
        contents: Arc<dyn Contents>,
        check: Validate<CacheConfig>,
    ) -> Self {
        let labels = Labels::new("cache", name);
        config.warn_if_body_max_too_large(&labels);
        let results = STATUSES.map(|(_, label)| {
            let counter = labels.counter_by(
                "mainstay_cache_results_total",
                "Calls that a cache has ended, by the source of the result.",
                &[("result", label)],
            );
            (counter, Number::default())
        });
        let fetches = |outcome| {
            labels.counter_by(
                "mainstay_cache_fetches_total",
                "Fetches of a cache that have ended, including refreshes, by outcome.",
                &[("outcome", outcome)],
            )
        };
        Self {
            settings: Settings::new(config),
            changing: Lock::new(()),
            contents,
            check,
            results,
            fetched: fetches("ok"),
            failed: fetches("error"),
            bypass_warning: Once::new(),
            redirect_warning: Once::new(),
            misses: Lock::new(Some(Misses::default())),
            inner_layers: OnceLock::new(),
            calls: Calls::new(labels, &[Kind::SharedCallFailed, Kind::DeadlineExceeded]),
        }
    }

    pub(super) fn count(&self, status: CacheStatus) {
        let mut all = STATUSES.iter().zip(&self.results);
        if let Some((_, (counter, total))) = all.find(|((it, _), _)| *it == status) {
            counter.increment(1);
            total.add(1.0);
        }
    }

    pub(super) fn count_fetch(&self, is_failure: bool) {
        let counter = if is_failure {
            &self.failed
        } else {
            &self.fetched
        };
        counter.increment(1);
    }

    pub(super) fn has_inner_layers(&self) -> bool {
        self.inner_layers.get().is_some()
    }

    /// Counts a fetch that succeeded, and warns once if nothing is reused. A refresh shows that a
    /// stored result was found, and could have been served during an outage.
    #[expect(clippy::cast_possible_truncation, reason = "whole numbers")]
    #[expect(clippy::cast_sign_loss, reason = "counts")]
    pub(super) fn note_fetch(&self, is_refresh: bool, miss: Option<Miss>) {
        let [(_, hits), (_, stale), ..] = &self.results;
        let reused = (hits.get() + stale.get()) as u64;
        let due = self.misses.lock().take_if(|misses| {
            if is_refresh && miss.is_none() {
                *misses = Misses::default();
            }
            misses.count_and_should_warn(reused, miss)
        });
        if let Some(misses) = due {
            let what = "the cache reuses nothing";
            warning(self.calls.labels(), what, format_args!("{misses}"));
        }
    }

    pub(super) fn warn_of_hidden_redirects(&self) {
        self.redirect_warning.call_once(|| {
            warning(
                self.calls.labels(),
                "the cache cannot see redirects, because a response of reqwest has lost its URL",
                format_args!(
                    "if the client follows a redirect, its target is stored under the requested \
                     URL; enable mainstay's feature `reqwest`, and use `send_with` or \
                     `ReqwestService`, or attach the URL with reqwest's `ResponseBuilderExt::url`; \
                     a client that follows no redirects needs no change"
                ),
            );
        });
    }

    pub(super) fn note_bypass(&self, reason: Bypass) {
        if let Bypass::Identity { place, remedy } = reason {
            self.bypass_warning.call_once(|| {
                warning(
                    self.calls.labels(),
                    "requests bypass the cache",
                    format_args!("the {place} may identify a user; {remedy}"),
                );
            });
        }
    }
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("labels", self.calls.labels())
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

handle! {
    /// Controls a [`CacheLayer`](super::CacheLayer) at runtime.
    pub struct CacheHandle(Arc<Shared>);

    /// Replaces the settings. They also apply to stored results, which stay if they fit.
    pub fn reconfigure(CacheConfig);
}

impl CacheHandle {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
        }
    }

    /// Records that an inner layer of the user can change requests after the cache has compared
    /// them.
    #[cfg(feature = "stack")]
    pub(crate) fn set_has_inner_layers(&self) {
        self.shared.inner_layers.get_or_init(|| ());
    }

    /// Invalidates all results. Running fetches store nothing, and later calls do not join them.
    pub fn clear(&self) {
        let _changing = self.shared.changing.lock();
        self.shared.contents.clear(&self.current());
    }
}

impl LayerControl for CacheHandle {
    type Config = CacheConfig;

    const VALIDATE: Validate<CacheConfig> = CacheConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> CacheConfig {
        CacheConfig::clone(&self.shared.settings.get())
    }

    fn check(&self, config: &CacheConfig) -> Result<(), ConfigError> {
        (self.shared.check)(config)
    }

    fn apply(&self, config: CacheConfig) {
        config.warn_if_body_max_too_large(self.labels());
        let _changing = self.shared.changing.lock();
        let old = self.current();
        self.shared.settings.set(config.clone());
        if config.enabled != old.enabled || (config.entries == 0 && old.entries > 0) {
            self.shared.contents.clear(&config);
        } else if config.store_settings() != old.store_settings() {
            self.shared.contents.rebuild(&config);
        }
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        self.shared.contents.running_fetches() == 0
    }

    fn is_degraded(&self) -> bool {
        false
    }

    #[expect(clippy::cast_possible_truncation, reason = "whole numbers")]
    #[expect(clippy::cast_sign_loss, reason = "counts")]
    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let contents = &self.shared.contents;
        let (used, fetches) = (contents.used_share(), contents.running_fetches());
        let all = STATUSES.iter().zip(&self.shared.results);
        let totals = all.map(|((_, label), (_, total))| (*label, total.get() as u64));
        let mut stats = LayerStats::new("cache", format!("{:.0} % full", 100.0 * used));
        for (label, total) in totals.clone() {
            stats = stats.note(total > 0, format_args!(", {total} {label}"));
        }
        let stats = stats.value("used_share", used).value("fetches", fetches);
        Some(stats.value("results", totals.collect::<BTreeMap<_, _>>()))
    }
}
