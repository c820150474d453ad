//! The settings of a lock in etcd.

use std::sync::Arc;
use std::time::Duration;

use mainstay::ConfigError;
use mainstay::coordination::{BootClock, Clock, NodeId, Timing, TimingConfig};

/// The shortest ttl. etcd counts whole seconds and checks for expired leases twice a second.
const LEAST_TTL: Duration = Duration::from_secs(1);

/// Settings of a lock in etcd. All its nodes, fences and observers must use the same prefix.
#[derive(Clone, Debug)]
#[must_use]
pub struct EtcdConfig {
    timing: TimingConfig,
    margin: Option<Duration>,
    pub(crate) node: NodeId,
    pub(crate) address: Arc<str>,
    pub(crate) prefix: Arc<str>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Default for EtcdConfig {
    fn default() -> Self {
        Self {
            timing: TimingConfig::default().ttl(Duration::from_secs(4)),
            margin: None,
            node: NodeId(std::process::id()),
            address: Arc::default(),
            prefix: Arc::from("mainstay/"),
            clock: Arc::new(BootClock),
        }
    }
}

/// The default settings, with these durations.
impl From<TimingConfig> for EtcdConfig {
    fn from(timing: TimingConfig) -> Self {
        Self::default().timing(timing)
    }
}

impl EtcdConfig {
    /// The durations of the lease. The ttl must be at least 1 s. Default: a ttl of 4 s, and the
    /// defaults of [`TimingConfig`].
    ///
    /// With 4 s, most terms survive the election of a new leader of the etcd cluster.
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

    /// The id of this node, for other nodes and observers. Default: the id of the process.
    pub const fn node(mut self, node: NodeId) -> Self {
        self.node = node;
        self
    }

    /// The address of this node, for [observers](crate::Observer). Any text without spaces.
    /// Default: empty.
    pub fn address(mut self, address: impl Into<Arc<str>>) -> Self {
        self.address = address.into();
        self
    }

    /// The beginning of the keys in etcd. Default: `mainstay/`.
    pub fn prefix(mut self, prefix: impl Into<Arc<str>>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// The clock that decides when a lease ends. Default: [`BootClock`].
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Checks the settings.
    pub(crate) fn validate(&self) -> Result<Timing, ConfigError> {
        let timing = self
            .margin
            .map_or(self.timing, |margin| self.timing.margin(margin));
        let timing = Timing::new(timing)?;
        if timing.ttl() < LEAST_TTL {
            return Err(ConfigError::new(
                "ttl",
                format_args!("{:?}", timing.ttl()),
                "1 s to one day",
            ));
        }
        if self.address.contains(char::is_whitespace) {
            return Err(ConfigError::new(
                "address",
                format_args!("{:?}", self.address),
                "a text without spaces",
            ));
        }
        Ok(timing)
    }
}

/// Returns the ttl of the lease in etcd, in seconds. It is longer than the lease of the holder on
/// any clock within the drift, so the holder stops first.
pub(crate) fn seconds(timing: &Timing) -> i64 {
    let held = timing.held();
    let started = u64::from(held.subsec_nanos() > 0);
    i64::try_from(held.as_secs().saturating_add(started)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn with_ttl(ttl: Duration) -> EtcdConfig {
        TimingConfig::default().ttl(ttl).into()
    }

    #[test]
    fn setting_out_of_range_is_rejected() {
        for (invalid, field) in [
            (with_ttl(Duration::ZERO), "ttl"),
            (with_ttl(Duration::from_nanos(999_999_999)), "ttl"),
            (with_ttl(Duration::MAX), "ttl"),
            (EtcdConfig::default().margin(4000 * MS), "margin"),
            (EtcdConfig::default().address("a b"), "address"),
            (EtcdConfig::default().address("a\nb"), "address"),
        ] {
            assert_eq!(invalid.validate().unwrap_err().field(), field);
        }
        for valid in [with_ttl(1000 * MS), with_ttl(86_400_000 * MS)] {
            assert!(valid.validate().is_ok());
        }
    }

    #[test]
    fn margin_changes_no_other_duration() {
        let config = EtcdConfig::default().margin(3000 * MS);
        let longer = config
            .clone()
            .timing(TimingConfig::default().ttl(30_000 * MS));
        for (config, ttl) in [(config, 4000 * MS), (longer, 30_000 * MS)] {
            let timing = config.validate().unwrap();
            assert_eq!((timing.ttl(), timing.margin()), (ttl, 3000 * MS));
        }
    }

    #[test]
    fn lease_in_etcd_outlasts_the_holder_on_any_clock() {
        for drift in [0.0, 0.1, 0.5] {
            for ttl in [1000, 1600, 1637, 2000, 2400, 4000, 86_400_000] {
                let config = TimingConfig::default().ttl(ttl * MS).drift(drift);
                let timing = Timing::new(config).unwrap();
                let in_etcd = Duration::from_secs(seconds(&timing).unsigned_abs());
                let longest = (ttl * MS).div_f64(1.0 - drift);
                assert!(in_etcd.div_f64(1.0 + drift) > longest, "{drift} {ttl}");
                assert!(in_etcd < timing.held() + 1000 * MS, "{drift} {ttl}");
            }
        }
    }
}
