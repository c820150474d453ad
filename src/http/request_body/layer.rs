//! Layer and handle of the limit on request bodies.

use std::sync::Arc;

use tower::Layer;

use crate::error::{ConfigError, Kind};
use crate::layer::{SettingsOnly, Validate, handle};
use crate::sync::Settings;
use crate::telemetry::{Calls, Labels, Metered};
use crate::time::Rounded;
use crate::value::Name;

use super::{RequestBody, RequestBodyConfig, RequestBodyLimit};

/// Ends request bodies that stall or trickle, so that slow callers cannot hold the permits of a
/// server. In a stack, it is `Stack::server(..).request_body(..)`.
///
/// Only the time in which the handler waits for the body counts, and only until the response
/// headers. A handler may read late, and a WebSocket or a bidirectional stream may be silent.
///
/// The handler gets an error from the body. Unless it then responds with a 2xx or 3xx, the call is
/// rejected as [`BodyStalled`](Kind::BodyStalled), which is a 408. Calls are counted with
/// `layer="request_body"`.
///
/// Place it inside the timeout, and outside of all layers that read the body. It turns a body of
/// type `B` into one of type `C`.
#[derive(Debug)]
pub struct RequestBodyLayer<B, C = B> {
    pub(super) shared: Arc<Shared>,
    pub(super) convert: fn(RequestBody<B>) -> C,
}

/// State that the services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: Settings<RequestBodyConfig>,
    pub(super) name: Name,
    calls: Calls,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }

    fn explain(&self, _: Kind) -> String {
        let config = self.settings.get();
        let idle = Rounded(*config.idle);
        match config.min_rate {
            0 => format!("the body of a request stalled; `idle` is {idle}"),
            rate => format!(
                "the body of a request stalled or arrived too slowly; `idle` is {idle}, and \
                 `min_rate` is {rate} bytes a second"
            ),
        }
    }
}

impl<B, C> RequestBodyLayer<B, C> {
    /// Creates a layer. `convert` returns the body that the inner service takes:
    /// `axum::body::Body::new`, `tonic::body::Body::new`, or `std::convert::identity` for a service
    /// that takes a [`RequestBody`].
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(
        name: impl Into<Name>,
        config: impl Into<RequestBodyConfig>,
        convert: fn(RequestBody<B>) -> C,
    ) -> Result<Self, ConfigError> {
        let (name, config) = (name.into(), config.into());
        config.validate()?;
        let labels = Labels::new("request_body", name.clone());
        let shared = Arc::new(Shared {
            settings: Settings::new(config),
            name,
            calls: Calls::new(labels, &[Kind::BodyStalled]),
        });
        Ok(Self { shared, convert })
    }

    /// Returns a handle that changes the settings of all services of this layer.
    pub fn handle(&self) -> RequestBodyHandle {
        RequestBodyHandle {
            shared: Arc::clone(&self.shared),
        }
    }
}

/// Manual impl, because the bodies need not be `Clone`.
impl<B, C> Clone for RequestBodyLayer<B, C> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            convert: self.convert,
        }
    }
}

impl<S, B, C> Layer<S> for RequestBodyLayer<B, C> {
    type Service = RequestBodyLimit<S, B, C>;

    fn layer(&self, inner: S) -> Self::Service {
        let layer = self.clone();
        RequestBodyLimit { inner, layer }
    }
}

handle! {
    /// Reads and changes the settings of a [`RequestBodyLayer`] at run time.
    pub struct RequestBodyHandle(Arc<Shared>);

    /// Replaces the settings. Calls that were made before keep their old settings.
    pub fn reconfigure(RequestBodyConfig);
}

impl SettingsOnly for RequestBodyHandle {
    type Config = RequestBodyConfig;

    const VALIDATE: Validate<RequestBodyConfig> = RequestBodyConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn settings(&self) -> &Settings<RequestBodyConfig> {
        &self.shared.settings
    }
}
