//! Layer and handle of a body timeout.

use std::sync::Arc;

use tower::Layer;

use crate::error::ConfigError;
use crate::http::RequestContext;
use crate::sync::Settings;
use crate::value::Name;

use super::body_metrics::Bodies;
use super::{BodyTimeout, BodyTimeoutConfig};

/// Limits the time that response bodies may take. Creates [`BodyTimeout`] services.
///
/// Each body uses the limits that apply when its call is made, and the deadline of its request. All
/// services of one layer and its clones share their settings and metrics.
#[derive(Clone, Debug)]
pub struct BodyTimeoutLayer<X = RequestContext> {
    settings: Arc<Settings<BodyTimeoutConfig>>,
    bodies: Arc<Bodies>,
    context: X,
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
        Ok(Self {
            settings: Arc::new(Settings::new(config)),
            bodies: Arc::new(Bodies::new("body_timeout", name.into())),
            context: RequestContext::default(),
        })
    }
}

impl<X> BodyTimeoutLayer<X> {
    /// Reads deadlines from `context`.
    #[must_use]
    pub fn context<Y>(self, context: Y) -> BodyTimeoutLayer<Y> {
        BodyTimeoutLayer {
            settings: self.settings,
            bodies: self.bodies,
            context,
        }
    }

    /// Returns a handle that changes the settings of all services of this layer, existing and new.
    pub fn handle(&self) -> BodyTimeoutHandle {
        BodyTimeoutHandle {
            settings: Arc::clone(&self.settings),
        }
    }
}

impl<S, X: Clone> Layer<S> for BodyTimeoutLayer<X> {
    type Service = BodyTimeout<S, X>;

    fn layer(&self, inner: S) -> Self::Service {
        let (settings, bodies) = (Arc::clone(&self.settings), Arc::clone(&self.bodies));
        BodyTimeout::new(inner, settings, bodies, self.context.clone())
    }
}

/// Reads and changes the settings of a [`BodyTimeoutLayer`] at run time.
#[derive(Clone, Debug)]
pub struct BodyTimeoutHandle {
    settings: Arc<Settings<BodyTimeoutConfig>>,
}

impl BodyTimeoutHandle {
    /// Returns the current settings.
    pub fn config(&self) -> BodyTimeoutConfig {
        (**self.settings.get()).clone()
    }

    /// Replaces the settings. Calls that were made before keep their old settings.
    ///
    /// # Errors
    /// If a setting is out of range. The old settings then remain.
    pub fn reconfigure(&self, config: impl Into<BodyTimeoutConfig>) -> Result<(), ConfigError> {
        let config = config.into();
        config.validate()?;
        self.settings.set(config);
        Ok(())
    }

    pub(crate) fn settings(&self) -> &Settings<BodyTimeoutConfig> {
        &self.settings
    }

    pub(crate) fn preload(&self) {
        std::hint::black_box(Arc::strong_count(&self.settings));
    }

    /// Returns a function that returns this handle while the layer is in use.
    pub(crate) fn downgrade(&self) -> impl Fn() -> Option<Self> + Send + Sync + use<> {
        let settings = Arc::downgrade(&self.settings);
        move || settings.upgrade().map(|settings| Self { settings })
    }
}
