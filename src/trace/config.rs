//! The only setting of the trace layers that can change while they are in use.

use crate::error::ConfigError;

/// Whether a trace layer is on. The other settings are fixed when the layer is made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct TraceConfig {
    pub(crate) enabled: bool,
}

impl Default for TraceConfig {
    fn default() -> Self {
        Self { enabled: true }
    }
}

impl TraceConfig {
    /// Turns the layer on or off. Requests pass through a layer that is off as if it were not
    /// there. Default: `true`.
    ///
    /// **A server layer that is off does not apply its [`Boundary`](super::Boundary).** The ids and
    /// the baggage of untrusted callers then stay on the request, and a handler that forwards the
    /// request sends them on.
    pub const fn enabled(mut self, enabled: bool) -> Self {
        self.enabled = enabled;
        self
    }

    /// Checks the settings. All are valid.
    ///
    /// # Errors
    /// None at present.
    pub const fn validate(&self) -> Result<(), ConfigError> {
        Ok(())
    }
}
