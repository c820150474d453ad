//! The deadline of a message: its fields, their metrics, and its attached [`Deadline`].

use std::sync::Arc;
use std::time::Duration;

use crate::context::{Carrier, Deadline, Priority};
use crate::error::Kind;
use crate::telemetry::{Calls, Counter, Labels, Metered};

use super::Format;
use super::explanation::{Origins, Times};

/// The time left according to a message's fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ParsedFields {
    /// The shortest valid value.
    pub(super) left: Option<Duration>,
    /// The number of malformed values.
    pub(super) malformed: u64,
}

impl ParsedFields {
    pub(super) fn read<Req: Carrier>(request: &Req, formats: &[Format]) -> Self {
        let mut found = Self::default();
        for format in formats {
            for value in request.get_all(format.field()) {
                match format.parse(value) {
                    Some(left) => found.left = Some(found.left.map_or(left, |last| last.min(left))),
                    None => found.malformed = found.malformed.saturating_add(1),
                }
            }
        }
        found
    }
}

/// Returns the earlier of the deadline attached to the request and the task's deadline.
pub(super) fn existing_deadline<Req: Carrier>(request: &Req) -> Option<Deadline> {
    match (request.attached::<Deadline>(), Deadline::current()) {
        (Some(attached), Some(current)) => Some(attached.sooner(current)),
        (Some(attached), None) => Some(*attached),
        (None, current) => current,
    }
}

/// Attaches the deadline of a call to its request. The request must not have an earlier one.
pub(super) fn attach_deadline<Req: Carrier>(request: &mut Req, deadline: Deadline) {
    if deadline != Deadline::NEVER && request.attached() != Some(&deadline) {
        request.attach(deadline);
    }
}

/// Writes the priority of a call to its request. Without one, removes the field, because a
/// forwarded request may carry the priority of its own caller.
pub(super) fn write_priority<Req: Carrier>(request: &mut Req) {
    let attached = request.attached().copied();
    match attached.or_else(Priority::current) {
        Some(priority) => priority.write(request),
        None => request.remove(Priority::FIELD),
    }
}

/// Removes the fields of these formats.
pub(super) fn remove_fields<Req: Carrier>(request: &mut Req, formats: &[Format]) {
    for format in formats {
        request.remove(format.field());
    }
}

/// The counters of one layer, and the settings and the link that its log names.
#[derive(Debug)]
pub(super) struct DeadlineReports {
    calls: Calls,
    malformed: Counter,
    pub(super) origins: Origins,
}

impl Metered for DeadlineReports {
    fn calls(&self) -> &Calls {
        &self.calls
    }

    fn explain(&self, _: Kind) -> String {
        self.origins.explain_arrival()
    }
}

impl DeadlineReports {
    /// `kinds` are the rejections that the layer can return.
    pub(super) fn new(labels: Labels, kinds: &[Kind], times: Times) -> Arc<Self> {
        Arc::new(Self {
            malformed: labels.counter(
                "mainstay_deadline_malformed_total",
                "Deadline fields that could not be read.",
            ),
            calls: Calls::new(labels, kinds),
            origins: Origins::new(times),
        })
    }

    pub(super) fn count_malformed(&self, fields: ParsedFields) {
        if fields.malformed > 0 {
            self.malformed.increment(fields.malformed);
        }
    }
}
