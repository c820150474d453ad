//! Logs the outages of a store: one warning for each cause, and one event for the recovery.

use std::error::Error as StdError;
use std::fmt;
use std::iter::successors;
use std::time::Duration;

use crate::sync::{Lock, Toggle};
use crate::time::{self, Instant};

use super::{Labels, event, warning};

/// An outage ends with a success this long after its last failure. So a store that fails every
/// other request has one outage, and does not flood the log.
const RECOVERY_TIME: Duration = Duration::from_secs(3);
/// The maximum number of warnings in one outage. The text of an error may differ for each request.
const CAUSES_MAX: usize = 4;
/// The longest chain of causes that is logged. An error may name itself as its source.
const DEPTH_MAX: usize = 16;

/// The log of the outages of one store.
#[derive(Debug)]
pub(crate) struct OutageLog {
    /// On during an outage, so that healthy calls take no lock.
    is_in_outage: Toggle,
    outage: Lock<Option<Outage>>,
}

#[derive(Debug)]
struct Outage {
    causes: Vec<String>,
    last_failure: Instant,
    /// True if a request has succeeded since the last failure.
    has_succeeded: bool,
}

impl Outage {
    fn is_over(&self, now: Instant) -> bool {
        self.has_succeeded && now.saturating_duration_since(self.last_failure) >= RECOVERY_TIME
    }
}

impl OutageLog {
    pub(crate) fn new() -> Self {
        Self {
            is_in_outage: Toggle::new(false),
            outage: Lock::new(None),
        }
    }

    /// Returns true if the last request failed.
    pub(crate) fn is_failing(&self) -> bool {
        let is_failing = |outage: &Outage| !outage.has_succeeded;
        self.is_in_outage.is_on() && self.outage.lock().as_ref().is_some_and(is_failing)
    }

    /// Records a failed request. Logs `message` if this outage has not had this cause yet.
    pub(crate) fn failed(&self, labels: &Labels, message: &'static str, cause: &dyn fmt::Display) {
        let cause = cause.to_string();
        self.failed_with_detail(labels, message, &cause, &cause);
    }

    /// Like [`failed`](Self::failed), but logs `detail`. A new detail alone is not a new cause.
    pub(crate) fn failed_with_detail(
        &self,
        labels: &Labels,
        message: &'static str,
        cause: &str,
        detail: &dyn fmt::Display,
    ) {
        let now = time::now();
        let mut outage = self.outage.lock();
        let current = outage.take().filter(|outage| !outage.is_over(now));
        let mut causes = current.map_or_else(Vec::new, |outage| outage.causes);
        let is_new = causes.len() < CAUSES_MAX && !causes.iter().any(|known| known == cause);
        if is_new {
            causes.push(cause.to_owned());
        }
        *outage = Some(Outage {
            causes,
            last_failure: now,
            has_succeeded: false,
        });
        self.is_in_outage.turn(true);
        drop(outage);
        if is_new {
            warning(labels, message, format_args!("{detail}"));
        }
    }

    /// Records a request that the store has responded to.
    pub(crate) fn succeeded(&self, labels: &Labels) {
        if !self.is_in_outage.is_on() {
            return;
        }
        let now = time::now();
        let mut outage = self.outage.lock();
        let ended = outage.take_if(|outage| {
            outage.has_succeeded = true;
            outage.is_over(now)
        });
        self.is_in_outage.turn(outage.is_some());
        drop(outage);
        if ended.is_some() {
            event(
                labels,
                "the store has recovered",
                format_args!("no request has failed for {RECOVERY_TIME:?}"),
            );
        }
    }
}

/// Displays an error and all its sources on one line.
#[derive(Debug)]
pub(crate) struct Causes<'a>(pub(crate) &'a (dyn StdError + 'static));

impl fmt::Display for Causes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = self.0.to_string();
        for source in successors(self.0.source(), |&error| error.source()).take(DEPTH_MAX) {
            // Some errors already display their source.
            let text = source.to_string();
            if !line.ends_with(&text) {
                line = format!("{line}: {text}");
            }
        }
        f.write_str(&line)
    }
}
