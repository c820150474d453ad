//! The handle of the trace layers.

use std::sync::Arc;
use std::time::Duration;

use crate::layer::{LayerControl, LayerStats, Validate, handle};
use crate::sync::Toggle;
use crate::telemetry::{Calls, Labels};
use crate::time::Instant;

use super::TraceConfig;

handle! {
    /// Turns a trace layer on and off while it is in use. All three trace layers have this handle.
    ///
    /// ```
    /// use mainstay::trace::{TraceClientLayer, TraceConfig};
    ///
    /// let client = TraceClientLayer::new("stock");
    /// client.handle().reconfigure(TraceConfig::default().enabled(false))?;
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    pub struct TraceHandle(Arc<Shared>);

    /// Replaces the settings. Calls in flight keep the old ones.
    pub fn reconfigure(TraceConfig);
}

/// Shared by a layer, its clones, its services and its handles. The layer's setters keep sharing
/// it.
#[derive(Debug)]
struct Shared {
    labels: Labels,
    switch: Toggle,
}

impl TraceHandle {
    pub(super) fn new(labels: Labels) -> Self {
        let switch = Toggle::new(TraceConfig::default().enabled);
        Self {
            shared: Arc::new(Shared { labels, switch }),
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.shared.switch.is_on()
    }
}

impl LayerControl for TraceHandle {
    type Config = TraceConfig;

    const VALIDATE: Validate<TraceConfig> = TraceConfig::validate;

    fn labels(&self) -> &Labels {
        &self.shared.labels
    }

    fn calls(&self) -> Option<&Calls> {
        None
    }

    fn current(&self) -> TraceConfig {
        TraceConfig::default().enabled(self.is_on())
    }

    fn apply(&self, config: TraceConfig) {
        self.shared.switch.turn(config.enabled);
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        true
    }

    fn is_degraded(&self) -> bool {
        false
    }

    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let text = if self.is_on() { "on" } else { "off" };
        Some(LayerStats::new("trace", text))
    }
}
