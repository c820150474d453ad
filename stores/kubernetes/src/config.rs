//! The settings of a lock on a Lease.

use std::sync::Arc;
use std::time::Duration;

use mainstay::coordination::{BootClock, Clock, Timing, TimingConfig};
use mainstay::{ConfigError, Rng};

/// The time for which client-go's leader goes on without a renewal, in Kubernetes' own programs.
const DEFAULT_TTL: Duration = Duration::from_secs(10);
/// A Lease counts whole seconds.
const LEAST_TTL: Duration = Duration::from_secs(1);
/// Leaves a second for the requests of a handover that takes at most two.
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Limits a waiting process to about ten requests a second.
const LEAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The limits of Kubernetes for a DNS subdomain and a DNS label.
const LONGEST_NAME: usize = 253;
const LONGEST_NAMESPACE: usize = 63;

/// Settings of a lock on a Lease.
#[derive(Clone, Debug)]
#[must_use]
pub struct KubernetesConfig {
    timing: TimingConfig,
    margin: Option<Duration>,
    namespace: Option<String>,
    holder: Option<String>,
    poll_interval: Option<Duration>,
    clock: Arc<dyn Clock>,
}

impl Default for KubernetesConfig {
    fn default() -> Self {
        Self {
            timing: TimingConfig::default().ttl(DEFAULT_TTL),
            margin: None,
            namespace: None,
            holder: None,
            poll_interval: None,
            clock: Arc::new(BootClock),
        }
    }
}

/// The default settings, with these durations.
impl From<TimingConfig> for KubernetesConfig {
    fn from(timing: TimingConfig) -> Self {
        Self::default().timing(timing)
    }
}

impl KubernetesConfig {
    /// The durations of the lease. Default: a ttl of 10 s, and the defaults of [`TimingConfig`].
    /// Range: a ttl from 1 s to one day.
    ///
    /// This replaces the ttl too, and **`TimingConfig::default()` has a ttl of 2 s**. So set the
    /// ttl in `timing`, or use [`margin`](Self::margin) to change only the margin.
    pub const fn timing(mut self, timing: TimingConfig) -> Self {
        self.timing = timing;
        self
    }

    /// How long before the end of its lease a leader stops. The other durations stay. Default: the
    /// margin of [`timing`](Self::timing), which is 200 ms. Range: below the ttl.
    pub const fn margin(mut self, margin: Duration) -> Self {
        self.margin = Some(margin);
        self
    }

    /// The namespace of the Lease. Default: the client's default namespace, which in a pod is the
    /// pod's own.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// The name that `kubectl get lease` shows while this process leads. Default: the variable
    /// `HOSTNAME`, which in a pod is the pod's name, or else `mainstay`. Range: 1 to 253 bytes,
    /// without control characters.
    ///
    /// The name need not be unique, because a random suffix is added.
    pub fn holder(mut self, holder: impl Into<String>) -> Self {
        self.holder = Some(holder.into());
        self
    }

    /// The longest time between two reads of a waiting process. Default: 1 s, but from a hundredth
    /// to a quarter of the ttl. Range: a hundredth of the ttl to the ttl, and at least 100 ms.
    ///
    /// A longer interval means fewer requests, and a later takeover.
    pub const fn poll_interval(mut self, poll_interval: Duration) -> Self {
        self.poll_interval = Some(poll_interval);
        self
    }

    /// The clock that decides when a lease ends. Default: [`BootClock`].
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Checks the settings and the name of the Lease, and fills in the defaults.
    pub(crate) fn resolve(
        self,
        name: &str,
        default_namespace: &str,
    ) -> Result<Settings, ConfigError> {
        let timing = self
            .margin
            .map_or(self.timing, |margin| self.timing.margin(margin));
        let timing = Timing::new(timing)?;
        let ttl = timing.ttl();
        if ttl < LEAST_TTL {
            return Err(invalid("ttl", ttl, "1 s to one day"));
        }

        // An election waits at least a hundredth of the ttl between two attempts.
        let least = LEAST_POLL_INTERVAL.max(ttl.checked_div(100).unwrap_or_default());
        let poll_interval = self
            .poll_interval
            .unwrap_or_else(|| DEFAULT_POLL_INTERVAL.clamp(least, ttl.div_f64(4.0)));
        if !(least..=ttl).contains(&poll_interval) {
            let allowed = "a hundredth of the ttl to the ttl, and at least 100 ms";
            return Err(invalid("poll_interval", poll_interval, allowed));
        }

        if name.len() > LONGEST_NAME || !name.split('.').all(is_label) {
            let allowed = "1 to 253 of a-z, 0-9, `-` and `.`, with a letter or digit at both ends \
                           and beside each `.`";
            return Err(invalid("name", name, allowed));
        }

        let namespace = self.namespace.as_deref().unwrap_or(default_namespace);
        if namespace.len() > LONGEST_NAMESPACE || !is_label(namespace) {
            let allowed = "1 to 63 of a-z, 0-9 and `-`, with a letter or digit at both ends";
            return Err(invalid("namespace", namespace, allowed));
        }

        let holder = self.holder.unwrap_or_else(default_holder);
        if !is_holder(&holder) {
            let allowed = "1 to 253 bytes without control characters";
            return Err(invalid("holder", holder, allowed));
        }

        Ok(Settings {
            timing,
            namespace: namespace.to_owned(),
            identity: format!("{holder}_{:016x}", Rng::thread().unique() >> 64u32),
            poll_interval,
            clock: self.clock,
        })
    }
}

/// Valid settings.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) timing: Timing,
    pub(crate) namespace: String,
    /// The `holderIdentity` of one store. No other store has it, not even in the same pod.
    pub(crate) identity: String,
    pub(crate) poll_interval: Duration,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Settings {
    /// Returns the time for which other processes must see an unchanged Lease before they take it.
    ///
    /// client-go compares `renewTime` in whole seconds. So it can miss a renewal that comes up to a
    /// second after the one that it saw. The result covers that second and the ttl, on any clocks
    /// within the drift.
    pub(crate) fn lease_duration(&self) -> Duration {
        let held = self.timing.held();
        let unseen = held.div_f64(self.timing.ttl().as_secs_f64());
        let exact = held.saturating_add(unseen);
        let started = u64::from(exact.subsec_nanos() > 0);
        Duration::from_secs(exact.as_secs().saturating_add(started))
    }
}

fn invalid(field: &'static str, value: impl std::fmt::Debug, allowed: &'static str) -> ConfigError {
    ConfigError::new(field, format_args!("{value:?}"), allowed)
}

fn default_holder() -> String {
    std::env::var("HOSTNAME")
        .ok()
        .filter(|host| is_holder(host))
        .unwrap_or_else(|| "mainstay".to_owned())
}

fn is_holder(holder: &str) -> bool {
    (1..=LONGEST_NAME).contains(&holder.len()) && !holder.contains(char::is_control)
}

fn is_label(label: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    label.starts_with(is_plain)
        && label.ends_with(is_plain)
        && label
            .chars()
            .all(|letter| is_plain(letter) || letter == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const NS: Duration = Duration::from_nanos(1);
    const SECOND: Duration = Duration::from_secs(1);
    const DAY: Duration = Duration::from_hours(24);

    fn with_ttl(ttl: Duration) -> KubernetesConfig {
        TimingConfig::default().ttl(ttl).into()
    }

    fn resolve(config: KubernetesConfig) -> Result<Settings, ConfigError> {
        config.resolve("job", "default")
    }

    #[test]
    fn setting_out_of_range_is_rejected() {
        let config = KubernetesConfig::default;
        for (wrong, field) in [
            (with_ttl(Duration::ZERO), "ttl"),
            (with_ttl(Duration::from_nanos(999_999_999)), "ttl"),
            (with_ttl(DAY + NS), "ttl"),
            (with_ttl(Duration::MAX), "ttl"),
            (config().poll_interval(Duration::ZERO), "poll_interval"),
            (config().poll_interval(99 * MS), "poll_interval"),
            (config().poll_interval(DEFAULT_TTL + NS), "poll_interval"),
            (config().poll_interval(Duration::MAX), "poll_interval"),
            (with_ttl(DAY).poll_interval(SECOND), "poll_interval"),
            (config().margin(DEFAULT_TTL), "margin"),
            (config().namespace(""), "namespace"),
            (config().namespace("a.b"), "namespace"),
            (config().namespace("a/b"), "namespace"),
            (config().namespace("a".repeat(64)), "namespace"),
            (config().holder(""), "holder"),
            (config().holder("a\nb"), "holder"),
            (config().holder("a".repeat(254)), "holder"),
        ] {
            assert_eq!(resolve(wrong).unwrap_err().field(), field);
        }
        for right in [
            with_ttl(SECOND),
            with_ttl(DAY),
            config().poll_interval(100 * MS),
            config().poll_interval(DEFAULT_TTL),
            config().namespace("a".repeat(63)),
            config().holder("a".repeat(253)),
        ] {
            resolve(right).unwrap();
        }
    }

    #[test]
    fn margin_changes_no_other_duration() {
        let config = KubernetesConfig::default().margin(3000 * MS);
        let longer = config
            .clone()
            .timing(TimingConfig::default().ttl(30_000 * MS));
        for (config, ttl) in [(config, DEFAULT_TTL), (longer, 30_000 * MS)] {
            let timing = resolve(config).unwrap().timing;
            assert_eq!((timing.ttl(), timing.margin()), (ttl, 3000 * MS));
        }
    }

    #[test]
    fn default_poll_interval_is_derived_from_the_ttl() {
        for (ttl, interval) in [
            (SECOND, 250 * MS),
            (4 * SECOND, SECOND),
            (100 * SECOND, SECOND),
            (DAY, DAY / 100),
        ] {
            assert_eq!(resolve(with_ttl(ttl)).unwrap().poll_interval, interval);
        }
    }

    #[test]
    fn stores_with_the_same_holder_have_different_identities() {
        let config = KubernetesConfig::default().holder("pod");
        let first = resolve(config.clone()).unwrap().identity;
        let second = resolve(config).unwrap().identity;
        assert!(first.starts_with("pod_"), "{first}");
        assert_ne!(first, second);
    }

    #[test]
    fn duration_outlasts_the_holder_and_an_unseen_renewal() {
        for drift in [0.0, 0.1, 0.5] {
            for ttl in [1000, 1454, 1455, 2000, 4000, 10_000, 86_400_000] {
                let timing = TimingConfig::default().ttl(ttl * MS).drift(drift);
                let duration = resolve(timing.into()).unwrap().lease_duration();
                let longest_term = (ttl * MS + SECOND).div_f64(1.0 - drift);
                let needed = longest_term.mul_f64(1.0 + drift);
                assert!(duration > needed, "{drift} {ttl}");
                assert!(duration <= needed + 1003 * MS, "{drift} {ttl}");
                assert_eq!(duration.subsec_nanos(), 0);
            }
        }
    }

    #[test]
    fn lease_durations_match_the_readme() {
        for (ttl, seconds) in [(1, 3), (2, 4), (4, 7), (10, 14), (30, 38)] {
            let settings = resolve(with_ttl(ttl * SECOND)).unwrap();
            assert_eq!(settings.lease_duration(), seconds * SECOND);
        }
    }
}
