//! Derives the settings that the user has not set from the preset and the explicit settings.

use std::time::Duration;

use crate::error::ConfigError;
use crate::settings::Defaulted;

use super::{PartConfig, Preset};

/// The longest wait for a bulkhead permit in batch mode. The retry layer then queues the call
/// again.
const JOB_WAIT: Duration = Duration::from_secs(3600);

/// The longest window of common rate limits, such as GitHub's.
const LONGEST_WINDOW: Duration = Duration::from_secs(3600);

/// A client's default concurrency limit. It only bounds memory: the service's capacity is unknown,
/// so the client must not reject a burst.
const CLIENT_CONCURRENCY: u32 = 10_000;

/// Lists the settings that are [`Defaulted`].
macro_rules! defaulted {
    ($($kind:ident: $($field:ident),+;)*) => {
        impl PartConfig {
            /// Returns the names of the settings that have a derived default, and that the user has
            /// not set.
            #[cfg(feature = "stack-file")]
            pub(super) fn unset(&self) -> Vec<&'static str> {
                let all = match self {
                    $(Self::$kind(own) => vec![$((stringify!($field), own.$field.is_set())),+],)*
                    _ => Vec::new(),
                };
                all.into_iter().filter_map(|(name, is_set)| (!is_set).then_some(name)).collect()
            }

            /// Returns the settings that a preset in a file starts from.
            #[cfg(feature = "stack-file")]
            pub(super) fn cleared(&self) -> Self {
                let mut cleared = match self {
                    $(Self::$kind(_) => Self::$kind(Default::default()),)*
                    other => other.clone(),
                };
                if let (Self::Retry(code), Self::Retry(cleared)) = (self, &mut cleared) {
                    keep_limits_on_sending(code, cleared);
                }
                // A preset only chooses values. It must not end a dry run and start rejecting
                // calls.
                if let (Self::Breaker(code), Self::Breaker(cleared)) = (self, &mut cleared) {
                    cleared.trial = code.trial;
                }
                cleared
            }

            /// Returns true if the values are equal, and so are the defaults from which they are
            /// derived.
            pub(super) fn is_same(&self, other: &Self) -> bool {
                self == other && match (self, other) {
                    $((Self::$kind(a), Self::$kind(b)) => $(a.$field.is_same(&b.$field))&&+,)*
                    _ => true,
                }
            }

            fn inherit(&mut self, preset: &Self) {
                match (self, preset) {
                    $((Self::$kind(own), Self::$kind(preset)) => {
                        $(own.$field.inherit(&preset.$field);)+
                    })*
                    _ => {}
                }
            }
        }
    };
}

defaulted! {
    Timeout: limit;
    Deadline: total;
    BodyTimeout: first, idle;
    RequestBody: idle;
    Retry: attempts, base_delay, base_overload, max_delay, jitter, ready_max, max_waiting, resend,
        budget_ratio, budget_floor, budget_reserve;
    Breaker: probe_lease, probes, probe_successes, min_calls, open_base, failure_ratio, jitter,
        pushback, overdue_factor;
    Quota: max_wait, max_report_age;
    Bulkhead: concurrency, queue, max_wait;
}

/// Keeps the code's restrictions on retries when a file sets a preset. Only the code's author knows
/// whether a request may be sent twice.
#[cfg(feature = "stack-file")]
fn keep_limits_on_sending(code: &crate::retry::RetryConfig, new: &mut crate::retry::RetryConfig) {
    new.enabled = code.enabled;
    if *code.attempts == 1 {
        new.attempts = code.attempts;
    }
    if code.resend.is_set() {
        new.resend = code.resend;
    }
}

/// Computes the unset settings of one layer, ignoring the other layers.
pub(super) fn alone(mut config: PartConfig) -> PartConfig {
    follow(std::slice::from_mut(&mut config), None, false);
    config
}

/// Computes the unset settings of all layers of a stack.
pub(super) fn follow(configs: &mut [PartConfig], preset: Option<Preset>, is_client: bool) {
    for preset in preset.map_or_else(Vec::new, Preset::configs) {
        for own in &mut *configs {
            own.inherit(&preset);
        }
    }
    // Each step reads the result of the step before it.
    let set_limit = Leading::of(configs).set_limit();
    for config in &mut *configs {
        match config {
            PartConfig::Deadline(deadline) => deadline.total.follow(|total| total.max(set_limit)),
            PartConfig::Retry(retry) => retry.follow_bases(),
            _ => {}
        }
    }
    let Leading { total, lease, .. } = Leading::of(configs);
    let least = configs.iter().map(handler_time).max().unwrap_or_default();
    for config in &mut *configs {
        if let PartConfig::Timeout(timeout) = config {
            timeout
                .limit
                .follow(|limit| limit.max(least).min(total).min(lease));
        }
    }
    follow_leading(configs, is_client);
}

/// Computes the unset settings on which no other layer depends.
fn follow_leading(configs: &mut [PartConfig], is_client: bool) {
    let leading = Leading::of(configs);
    let at_least_limit = |default: Duration| default.max(leading.limit());
    let is_job = leading.max_waiting > 0;
    for config in configs {
        match config {
            PartConfig::Breaker(breaker) => {
                breaker.probe_lease.follow(at_least_limit);
                breaker.follow_set();
            }
            PartConfig::BodyTimeout(body) => {
                body.first.follow(at_least_limit);
                body.idle.follow(at_least_limit);
            }
            PartConfig::RequestBody(body) => {
                let half = leading
                    .timeout
                    .and_then(|limit| limit.checked_div(2))
                    .filter(|half| !half.is_zero());
                body.idle
                    .follow(|own| half.map_or(own, |half| own.min(half)));
            }
            PartConfig::Bulkhead(bulkhead) => {
                let is_guard = is_client && !bulkhead.adaptive;
                bulkhead
                    .concurrency
                    .follow(|own| if is_guard { CLIENT_CONCURRENCY } else { own });
                // A dry run cannot have a queue. `check_together` reports the contradiction.
                let waiting = if bulkhead.trial {
                    0
                } else {
                    leading.max_waiting
                };
                bulkhead.queue.follow(|own| own.max(waiting));
                bulkhead
                    .max_wait
                    .follow(|own| if is_job { JOB_WAIT } else { own });
            }
            PartConfig::Quota(quota) => {
                // In batch mode, the retry layer does the waiting after the quota rejects a call.
                let retry_waits = if is_job {
                    Duration::ZERO
                } else {
                    leading.max_delay
                };
                quota.max_wait.follow(|own| own.max(retry_waits));
                let waits = quota.max_wait.min(LONGEST_WINDOW);
                quota.max_report_age.follow(|own| own.max(waits));
            }
            _ => {}
        }
    }
}

/// Returns the shortest timeout of a server under which this layer's settings can take effect.
fn handler_time(config: &PartConfig) -> Duration {
    match config {
        PartConfig::DeadlineServer(own) => own.explicit_default_time(),
        // Inverts the rule that an unset `idle` is at most half of the timeout.
        PartConfig::RequestBody(own) if own.enabled && own.idle.is_set() => {
            own.idle.checked_mul(2).unwrap_or_default()
        }
        _ => Duration::ZERO,
    }
}

/// Finds settings that the user has set, and that contradict each other.
pub(super) fn check_together(configs: &[PartConfig]) -> Result<(), ConfigError> {
    let leading = Leading::of(configs);
    let would_queue = |config: &PartConfig| matches!(config, PartConfig::Bulkhead(own) if own.trial && !own.queue.is_set());
    if leading.max_waiting > 0 && configs.iter().any(would_queue) {
        let allowed = "false while `retry.max_waiting` gives the bulkhead a queue, because a trial delays no call";
        return Err(ConfigError::new("trial", true, allowed).of("bulkhead"));
    }
    let limit = leading.set_limit();
    let allowed = if limit > leading.total {
        "at most `deadline.total`, or an attempt could outlast the whole call"
    } else if limit > leading.lease {
        "at most `breaker.probe_lease`, or a slow probe could never close the circuit"
    } else {
        return Ok(());
    };
    Err(ConfigError::duration("limit", limit, allowed).of("timeout"))
}

/// Returns a warning if one setting cancels the effect of another. This is not an error, because
/// earlier releases allowed it.
pub(super) fn without_effect(config: &PartConfig) -> Option<&'static str> {
    matches!(config, PartConfig::DeadlineServer(own) if own.is_default_time_above_max())
        .then_some("`default_time` is above `max`, so a request without a deadline gets `max`")
}

/// The settings from which other defaults are derived. Disabled layers are ignored.
struct Leading {
    /// `None` if attempts have no limit.
    timeout: Option<Defaulted<Duration>>,
    total: Duration,
    /// The breaker's probe timeout (`probe_lease`). [`Duration::MAX`] unless the user has set it.
    lease: Duration,
    max_waiting: u32,
    max_delay: Duration,
}

impl Leading {
    fn of(configs: &[PartConfig]) -> Self {
        let mut leading = Self {
            timeout: None,
            total: Duration::MAX,
            lease: Duration::MAX,
            max_waiting: 0,
            max_delay: Duration::ZERO,
        };
        for config in configs {
            match config {
                PartConfig::Timeout(own) if own.enabled && *own.limit != Duration::MAX => {
                    leading.timeout = Some(own.limit);
                }
                PartConfig::Deadline(own) if own.enabled => leading.total = *own.total,
                PartConfig::Breaker(own) if own.enabled && own.probe_lease.is_set() => {
                    leading.lease = *own.probe_lease;
                }
                PartConfig::Retry(own) if own.enabled => {
                    leading.max_waiting = *own.max_waiting;
                    leading.max_delay = *own.max_delay;
                }
                _ => {}
            }
        }
        leading
    }

    /// Returns the timeout of an attempt, or zero if there is none.
    fn limit(&self) -> Duration {
        self.timeout.map_or(Duration::ZERO, |limit| *limit)
    }

    /// Returns the timeout of an attempt, or zero if the user has set none.
    fn set_limit(&self) -> Duration {
        self.timeout
            .filter(Defaulted::is_set)
            .map_or(Duration::ZERO, |limit| *limit)
    }
}
