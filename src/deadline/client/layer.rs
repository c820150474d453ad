//! The client layer and its handle.

use std::sync::Arc;

use tower::Layer;

use crate::deadline::explanation::Times;
use crate::deadline::message::DeadlineReports;
use crate::deadline::{Format, HeadOnly};
use crate::error::{ConfigError, Kind};
use crate::layer::{SettingsOnly, StackDeadline, Validate, handle};
use crate::sync::Settings;
use crate::telemetry::{Calls, Labels, Metered};
use crate::value::Name;

use super::{DeadlineClient, DeadlineClientConfig};

/// Makes [`DeadlineClient`] services.
///
/// The services of one layer and of its clones share their settings and metrics.
#[derive(Clone, Debug)]
pub struct DeadlineClientLayer<C = HeadOnly> {
    shared: Arc<Shared>,
    formats: Arc<[Format]>,
    cover: C,
}

/// State that the services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) reports: Arc<DeadlineReports>,
    pub(super) settings: Settings<DeadlineClientConfig>,
}

impl DeadlineClientLayer {
    /// Creates a layer that sends the remaining time as [`MILLIS`](Format::MILLIS). `name`
    /// identifies the next service.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(
        name: impl Into<Name>,
        config: impl Into<DeadlineClientConfig>,
    ) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate()?;
        let labels = Labels::new("deadline_client", name.into());
        let shared = Shared {
            reports: DeadlineReports::new(
                labels,
                &[Kind::DeadlineExceeded, Kind::Timeout],
                times(&config),
            ),
            settings: Settings::new(config),
        };
        Ok(Self {
            shared: Arc::new(shared),
            formats: Arc::new([Format::MILLIS]),
            cover: HeadOnly,
        })
    }
}

impl<C> DeadlineClientLayer<C> {
    /// Sends the time in each of these formats, and in no other.
    #[must_use]
    pub fn formats(mut self, formats: impl IntoIterator<Item = Format>) -> Self {
        self.formats = formats.into_iter().collect();
        self
    }

    /// Sets whether the deadline also applies to the response body; see
    /// [`Cover`](crate::deadline::Cover).
    #[must_use]
    pub fn cover<D>(self, cover: D) -> DeadlineClientLayer<D> {
        DeadlineClientLayer {
            shared: self.shared,
            formats: self.formats,
            cover,
        }
    }

    /// Returns a handle that changes the settings of all existing and future services of this
    /// layer.
    pub fn handle(&self) -> DeadlineClientHandle {
        DeadlineClientHandle {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S, C: Clone> Layer<S> for DeadlineClientLayer<C> {
    type Service = DeadlineClient<S, C>;

    fn layer(&self, inner: S) -> Self::Service {
        DeadlineClient::new(
            inner,
            Arc::clone(&self.shared),
            Arc::clone(&self.formats),
            self.cover.clone(),
        )
    }
}

handle! {
    /// Reads and changes the settings of a [`DeadlineClientLayer`] while it is in use.
    pub struct DeadlineClientHandle(Arc<Shared>);

    /// Replaces the settings. Calls in flight keep the old ones.
    pub fn reconfigure(DeadlineClientConfig);
}

impl DeadlineClientHandle {
    pub(crate) fn stack_deadline(&self) -> &StackDeadline {
        &self.shared.reports.origins.stack
    }
}

impl SettingsOnly for DeadlineClientHandle {
    type Config = DeadlineClientConfig;

    const VALIDATE: Validate<DeadlineClientConfig> = DeadlineClientConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.reports.calls().labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(self.shared.reports.calls())
    }

    fn settings(&self) -> &Settings<DeadlineClientConfig> {
        &self.shared.settings
    }

    fn apply(&self, config: DeadlineClientConfig) {
        self.shared.reports.origins.set(times(&config));
        self.shared.settings.set(config);
    }
}

const fn times(config: &DeadlineClientConfig) -> Times {
    Times::Client {
        margin: config.margin,
        min: config.min,
    }
}
