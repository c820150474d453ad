//! The builder that clients and servers share.

use std::mem;
use std::sync::Arc;

use tower::Layer;
use tower::util::BoxCloneSyncService;

use crate::error::ConfigError;
use crate::http::Registries;
use crate::layer::{Phase, StackDeadline};
use crate::value::Name;

use super::deadline::ClientDeadline;
use super::handle::{Sources, missing, warn_of_replaced};
use super::{Part, PartConfig, Registry, StackHandle, defaults};

/// Puts layers together in the documented order; created by the functions of
/// [`Stack`](super::Stack).
///
/// `L` lists the layers: [`Client`](super::Client) or [`Server`](super::Server).
#[derive(Clone, Debug)]
#[must_use = "a stack does nothing until `build` is called"]
pub struct StackBuilder<L> {
    name: Name,
    layers: L,
    parts: Vec<Part>,
    /// The parts from [`part`](Self::part). The setters of the builder do not replace them.
    added: Vec<Part>,
    /// The kinds of the parts that have had a setter.
    configured: Vec<&'static str>,
    /// `None` for a server.
    deadline: Option<ClientDeadline>,
    /// True if a layer of the user may add credentials, which a cache cannot see.
    pub(super) has_own_layers: bool,
    pub(super) has_attempt_layers: bool,
    /// True if a tonic client lists all methods of a service as reads.
    pub(super) has_wildcard_reads: bool,
    pub(super) sources: Sources,
    /// The first setting that was out of range.
    pub(super) wrong: Result<(), ConfigError>,
    registry: Option<Registry>,
    /// Links the responses of an HTTP server to the shutdown that has its registry.
    pub(super) listed_in: Option<Registries>,
}

impl<L> StackBuilder<L> {
    pub(super) fn new(name: Name, layers: L, parts: Vec<Part>) -> Self {
        let sources = Sources {
            is_client: parts.iter().any(|part| matches!(part, Part::Retry(_))),
            ..Sources::default()
        };
        Self {
            deadline: sources.is_client.then(|| ClientDeadline::new(name.clone())),
            sources,
            name,
            layers,
            parts,
            added: Vec::new(),
            configured: Vec::new(),
            has_own_layers: false,
            has_attempt_layers: false,
            has_wildcard_reads: false,
            wrong: Ok(()),
            registry: None,
            listed_in: None,
        }
    }

    pub(crate) const fn name(&self) -> &Name {
        &self.name
    }

    pub(super) const fn layers(&self) -> &L {
        &self.layers
    }

    /// Lists the stack in `registry`, under its name.
    pub fn registry(mut self, registry: &Registry) -> Self {
        self.registry = Some(registry.clone());
        self
    }

    /// Lists a layer that you add yourself, for example with `around_attempt` or `around_handler`.
    /// The handle, the registry, the settings file and the status page then treat it as a part of
    /// this stack.
    ///
    /// A stack has one part of each kind. List a second one under another name, with
    /// [`Registry::add`].
    ///
    /// Also list a layer that [replaces](super#a-layer-that-is-replaced) one of the stack.
    pub fn part(mut self, handle: impl Into<Part>) -> Self {
        self.added.push(handle.into());
        self
    }

    /// Changes the settings of one part.
    pub(crate) fn set(mut self, config: impl Into<PartConfig>) -> Self {
        let config = defaults::alone(config.into());
        let kind = config.kind();
        let set = match self.parts.iter().find(|part| part.kind() == kind) {
            Some(part) => part.set(config, Phase::Building),
            None => Err(missing(kind)),
        };
        self.wrong = self.wrong.and(set);
        self.configured.push(kind);
        self
    }

    /// Returns a link to the stack's deadline, for a layer that other stacks can have too.
    pub(crate) fn share_deadline(&mut self) -> Arc<StackDeadline> {
        let link = Arc::default();
        if let Some(deadline) = &mut self.deadline {
            deadline.shared_layers.push(Arc::clone(&link));
        }
        link
    }

    /// Changes the layers. `part` is then read and changed through the registry and the handle.
    pub(super) fn map<M>(self, change: impl FnOnce(L) -> M) -> StackBuilder<M> {
        StackBuilder {
            name: self.name,
            layers: change(self.layers),
            parts: self.parts,
            added: self.added,
            configured: self.configured,
            deadline: self.deadline,
            has_own_layers: self.has_own_layers,
            has_attempt_layers: self.has_attempt_layers,
            has_wildcard_reads: self.has_wildcard_reads,
            sources: self.sources,
            wrong: self.wrong,
            registry: self.registry,
            listed_in: self.listed_in,
        }
    }

    pub(super) fn with(mut self, part: impl Into<Part>) -> Self {
        self.parts.push(part.into());
        self
    }

    /// Lists a part instead of an earlier one of its kind.
    pub(crate) fn replace(self, part: impl Into<Part>) -> Self {
        let part = part.into();
        self.without(part.kind()).with(part)
    }

    pub(super) fn without(mut self, kind: &str) -> Self {
        self.parts.retain(|part| part.kind() != kind);
        self
    }

    /// Unlists the parts whose layers the user has dropped, and returns their settings.
    fn unlist_replaced(&mut self) -> Vec<PartConfig> {
        let mut replaced = Vec::new();
        for part in mem::take(&mut self.parts) {
            let config = part.config();
            let weak = part.downgrade();
            drop(part);
            match weak.upgrade() {
                Some(part) => self.parts.push(part),
                None => replaced.push(config),
            }
        }
        for kind in replaced.iter().map(PartConfig::kind) {
            if self.configured.contains(&kind) {
                warn_of_replaced(kind, &self.name);
            }
        }
        replaced
    }

    /// Checks all settings together and returns the layer.
    ///
    /// # Errors
    /// If a setting is out of range, or if two settings that are set contradict each other. Also
    /// if [`part`](Self::part) has added a kind of part that the stack already has.
    pub fn build(mut self) -> Result<StackLayer<L>, ConfigError> {
        self.wrong.clone()?;
        let mut replaced = self.unlist_replaced();
        replaced.retain(|old| self.added.iter().all(|new| new.kind() != old.kind()));
        self.sources.replaced = replaced.into();
        let deadline = self
            .deadline
            .and_then(|deadline| deadline.link(&self.parts, &self.added));
        for part in self.added {
            if self.parts.iter().any(|other| other.kind() == part.kind()) {
                let allowed = "of a kind that the stack does not have yet";
                return Err(ConfigError::new("part", part.kind(), allowed));
            }
            self.parts.push(part);
        }
        self.parts.extend(deadline);
        let has_quota = self.parts.iter().any(|part| matches!(part, Part::Quota(_)));
        for part in &self.parts {
            match part {
                Part::Cache(cache) if self.has_own_layers => cache.set_has_inner_layers(),
                Part::Retry(retry) if has_quota => retry.set_has_quota(),
                _ => {}
            }
        }
        // The retry layer can get a budget of its own after its settings.
        for retry in self.parts.iter().filter(|part| part.kind() == "retry") {
            retry.check(&retry.config())?;
        }
        let handle = StackHandle::new(self.name, self.parts);
        *handle.sources.lock() = self.sources;
        handle.complete()?;
        handle.sample_durations();
        if let Some(registry) = self.registry {
            registry.join(&handle);
            if let Some(listed_in) = self.listed_in {
                listed_in.add(registry.id());
            }
        }
        Ok(StackLayer {
            layers: self.layers,
            handle,
        })
    }
}

/// Returns a layer with default settings, which are valid.
pub(crate) fn valid<T>(layer: Result<T, ConfigError>) -> T {
    layer.unwrap_or_else(|wrong| unreachable!("a default is out of range: {wrong}"))
}

/// A complete stack. Wraps a service with [`service`](Self::service), in a `ServiceBuilder`, or as
/// `axum::Router::layer`.
///
/// Services made from one value and its clones share all state, as with a single layer.
#[derive(Clone, Debug)]
pub struct StackLayer<L> {
    layers: L,
    handle: StackHandle,
}

impl<L> StackLayer<L> {
    pub(super) const fn layers(&self) -> &L {
        &self.layers
    }

    pub(super) fn into_parts(self) -> (L, StackHandle) {
        (self.layers, self.handle)
    }

    /// Returns a handle that reads and changes the settings of all parts.
    pub const fn handle(&self) -> &StackHandle {
        &self.handle
    }

    /// Wraps `inner` in all layers.
    pub fn service<S>(&self, inner: S) -> L::Service
    where
        L: Layer<S>, // a retry needs `S: Clone`; if it is not, wrap it in tower's `Buffer`
    {
        self.layers.layer(inner)
    }

    /// Wraps `inner` in all layers and hides their types, for the field of a struct. A call costs
    /// one allocation more.
    pub fn boxed<S, Req>(
        &self,
        inner: S,
    ) -> BoxCloneSyncService<Req, Response<L, S, Req>, Error<L, S, Req>>
    where
        L: Layer<S>,
        L::Service: tower::Service<Req, Future: Send + 'static> + Clone + Send + Sync + 'static,
    {
        BoxCloneSyncService::new(self.layers.layer(inner))
    }
}

type Response<L, S, Req> = <<L as Layer<S>>::Service as tower::Service<Req>>::Response;
type Error<L, S, Req> = <<L as Layer<S>>::Service as tower::Service<Req>>::Error;

impl<S, L: Layer<S>> Layer<S> for StackLayer<L> {
    type Service = L::Service;

    fn layer(&self, inner: S) -> L::Service {
        self.layers.layer(inner)
    }
}
