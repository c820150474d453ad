//! Layer and handle of a body timeout.

use std::sync::Arc;

use tower::Layer;

use crate::error::ConfigError;
use crate::http::RequestContext;
use crate::layer::{SettingsOnly, StackDeadline, Validate, handle};
use crate::sync::Settings;
use crate::telemetry::{Calls, Labels, Metered};
use crate::value::Name;

use super::layer_state::BodyLayerState;
use super::{BodyTimeout, BodyTimeoutConfig};

/// Limits the time that response bodies may take. Creates [`BodyTimeout`] services.
///
/// Each body uses the limits that apply when its call is made, and the deadline of its request. All
/// services of one layer and its clones share their settings and metrics.
#[derive(Clone, Debug)]
pub struct BodyTimeoutLayer<X = RequestContext> {
    shared: Arc<Shared>,
    context: X,
}

/// State that the services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: Settings<BodyTimeoutConfig>,
    pub(super) state: Arc<BodyLayerState>,
}

impl BodyTimeoutLayer {
    /// Creates a layer with these limits. `name` is the name in errors and metrics.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(
        name: impl Into<Name>,
        config: impl Into<BodyTimeoutConfig>,
    ) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate()?;
        let shared = Shared {
            settings: Settings::new(config),
            state: Arc::new(BodyLayerState::new("body_timeout", name.into())),
        };
        Ok(Self {
            shared: Arc::new(shared),
            context: RequestContext::default(),
        })
    }
}

impl<X> BodyTimeoutLayer<X> {
    /// Reads deadlines from `context`.
    #[must_use]
    pub fn context<Y>(self, context: Y) -> BodyTimeoutLayer<Y> {
        BodyTimeoutLayer {
            shared: self.shared,
            context,
        }
    }

    /// Returns a handle that changes the settings of all services of this layer, existing and new.
    pub fn handle(&self) -> BodyTimeoutHandle {
        BodyTimeoutHandle {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S, X: Clone> Layer<S> for BodyTimeoutLayer<X> {
    type Service = BodyTimeout<S, X>;

    fn layer(&self, inner: S) -> Self::Service {
        BodyTimeout::new(inner, Arc::clone(&self.shared), self.context.clone())
    }
}

handle! {
    /// Reads and changes the settings of a [`BodyTimeoutLayer`] at run time.
    pub struct BodyTimeoutHandle(Arc<Shared>);

    /// Replaces the settings. Calls that were made before keep their old settings.
    pub fn reconfigure(BodyTimeoutConfig);
}

impl BodyTimeoutHandle {
    pub(crate) fn stack_deadline(&self) -> &StackDeadline {
        &self.shared.state.stack_deadline
    }
}

impl SettingsOnly for BodyTimeoutHandle {
    type Config = BodyTimeoutConfig;

    const VALIDATE: Validate<BodyTimeoutConfig> = BodyTimeoutConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.state.calls().labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(self.shared.state.calls())
    }

    fn settings(&self) -> &Settings<BodyTimeoutConfig> {
        &self.shared.settings
    }
}
