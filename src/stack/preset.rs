//! Settings for common kinds of calls.

use std::time::Duration;

use crate::breaker::BreakerConfig;
use crate::deadline::DeadlineConfig;
use crate::retry::{Jitter, Resend, RetryConfig};
use crate::timeout::TimeoutConfig;
use crate::value::Name;

use super::{HttpClient, PartConfig, Stack, StackBuilder};

/// Settings of a client for a common kind of call. A preset changes defaults: a setting that you
/// set replaces that one setting, and dependent defaults are [derived](super#defaults) from it.
///
/// | Preset | `deadline.total` | `timeout.limit` | `retry.attempts` | Source of the values |
/// |---|---|---|---|---|
/// | [`Interactive`](Self::Interactive) | 10 s | 3 s | 3 | After 10 s a person turns to something else (J. Nielsen, *Usability Engineering*, 1993). Three attempts fit into that time. |
/// | [`Critical`](Self::Critical) | 30 s | 10 s | 4 | The standard handler of `Microsoft.Extensions.Http.Resilience` |
/// | [`Batch`](Self::Batch) | none | 60 s | 8 | The seven waits start at 500 ms and take at least 30 s together, so even a single call outlasts a restart. |
/// | [`LanguageModel`](Self::LanguageModel) | none | 10 min | 4 | The limit is the default of OpenAI's Python client. |
///
/// ```
/// use mainstay::stack::{Preset, Stack};
///
/// let search = Stack::preset(Preset::Interactive, "search").build()?;
/// # drop(search);
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Preset {
    /// A person waits for the response.
    Interactive,
    /// For calls such as payments, which must succeed if at all possible, and whose caller can wait
    /// a little.
    Critical,
    /// For background work on many items. Calls wait instead of failing: for a permit, a circuit, a
    /// quota, a `Retry-After` of up to an hour, and the end of an outage. See
    /// [batch mode](crate::retry#batch-mode).
    ///
    /// Only a [deadline](super::ClientBuilder::deadline) limits the whole wait of a call. Up to
    /// 100,000 calls wait.
    ///
    /// A loop over a stream of calls does not poll them while its body runs. So a slow body can
    /// cause the warning about calls that are not polled, even if it never calls the stack.
    Batch,
    /// Calls to a language model, which can take minutes. The response headers, the first token and
    /// each pause in a stream may take 10 min.
    ///
    /// A POST is sent again after a 429, after a 529, and if no connection could be opened
    /// ([`Resend::Rejected`]). A `Retry-After` may ask for up to a minute. For a batch of many
    /// prompts, use [`Batch`](Self::Batch), and set the timeout and `resend`.
    ///
    /// If reqwest is a bare tower service, turn its redirects off: see [`Resend::Rejected`].
    LanguageModel,
}

impl Preset {
    /// Returns the settings that differ from the defaults.
    pub fn configs(self) -> Vec<PartConfig> {
        let seconds = Duration::from_secs;
        let attempts = RetryConfig::from;
        let total = match self {
            Self::Interactive => seconds(10),
            Self::Critical => seconds(30),
            Self::Batch | Self::LanguageModel => Duration::MAX,
        };
        let limit = match self {
            Self::Interactive => seconds(3),
            Self::Critical => seconds(10),
            Self::Batch => seconds(60),
            Self::LanguageModel => seconds(600),
        };
        let retry = match self {
            Self::Interactive => attempts(3),
            Self::Critical => attempts(4),
            Self::Batch => attempts(8)
                .max_waiting(100_000)
                .base_delay(Duration::from_millis(500))
                .jitter(Jitter::Equal)
                .max_delay(seconds(3600))
                .ready_max(seconds(60)),
            Self::LanguageModel => attempts(4).resend(Resend::Rejected).max_delay(seconds(60)),
        };
        let mut breaker = BreakerConfig::default();
        breaker
            .probe_lease
            .derive(|probe_timeout| probe_timeout.max(limit));
        vec![
            DeadlineConfig::from(total).into(),
            TimeoutConfig::from(limit).into(),
            retry.into(),
            breaker.into(),
        ]
    }
}

impl Stack {
    /// Starts the stack of an HTTP client with the settings of a [`Preset`].
    pub fn preset(preset: Preset, name: impl Into<Name>) -> StackBuilder<HttpClient> {
        let mut client = Self::client(name);
        client.sources.code_preset = Some(preset);
        client
    }
}
