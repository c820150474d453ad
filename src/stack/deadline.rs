//! Gives every client a deadline, and decides which of its layers start and enforce it.

use std::sync::Arc;

use crate::deadline::{DeadlineConfig, DeadlineHandle, DeadlineLayer};
use crate::layer::{DeadlineRoles, StackDeadline};
use crate::telemetry::{Labels, warning};
use crate::value::Name;

use super::Part;
use super::builder::expect_valid;

/// The deadline of a client's stack, until `build` links it to the layers.
#[derive(Clone, Debug)]
pub(super) struct ClientDeadline {
    name: Name,
    /// Used unless the stack gets a [`DeadlineLayer`]. A file or a handle can set it.
    default_handle: DeadlineHandle,
    /// The deadline links of the cache and the quota. A call can wait in these layers before it
    /// reaches the others.
    pub(super) shared_layers: Vec<Arc<StackDeadline>>,
}

impl ClientDeadline {
    pub(super) fn new(name: Name) -> Self {
        let layer = DeadlineLayer::named(name.clone(), DeadlineConfig::default());
        Self {
            default_handle: expect_valid(layer).handle(),
            name,
            shared_layers: Vec::new(),
        }
    }

    /// Links the builder's own layers (`parts`) to the deadline. If neither they nor the user's
    /// `added` layers include a deadline layer, returns the default deadline's handle for the stack
    /// to register.
    pub(super) fn link(self, parts: &[Part], added: &[Part]) -> Option<Part> {
        let own = parts.iter().chain(added).find_map(|part| match part {
            Part::Deadline(handle) => Some(handle),
            _ => None,
        });
        let total = own.unwrap_or(&self.default_handle).total_time();
        // The builder lists these layers from the outermost to the innermost.
        let layers: Vec<_> = parts.iter().filter_map(deadline_link_of).collect();
        let sends_deadline = parts
            .iter()
            .any(|part| matches!(part, Part::DeadlineClient(_)));
        if own.is_some() && layers.is_empty() && !sends_deadline {
            warning(
                &Labels::new("deadline", self.name),
                "the deadline cannot end a running call",
                format_args!("keep the timeout, the breaker, the bulkhead or the retry"),
            );
        }
        for (number, layer) in (1..).zip(&layers) {
            let roles = DeadlineRoles {
                starts: number == 1 && own.is_none(),
                ends: number == layers.len(),
            };
            layer.link(Arc::clone(&total), roles);
        }
        let others = parts.iter().filter_map(|part| match part {
            Part::BodyTimeout(handle) => Some(handle.stack_deadline()),
            // This layer uses its link only for the log.
            Part::DeadlineClient(handle) => Some(handle.stack_deadline()),
            _ => None,
        });
        for layer in self.shared_layers.iter().map(Arc::as_ref).chain(others) {
            let roles = DeadlineRoles {
                starts: true,
                ends: false,
            };
            layer.link(Arc::clone(&total), roles);
        }
        let needs_default = own.is_none() && !layers.is_empty();
        needs_default.then(|| self.default_handle.into())
    }
}

/// Returns the layer's link to the deadline, if this kind of layer can start and enforce it.
fn deadline_link_of(part: &Part) -> Option<&StackDeadline> {
    match part {
        Part::Retry(handle) => Some(handle.stack_deadline()),
        Part::Bulkhead(handle) => Some(handle.stack_deadline()),
        Part::Breaker(handle) => Some(handle.stack_deadline()),
        Part::Timeout(handle) => Some(handle.stack_deadline()),
        _ => None,
    }
}
