//! Records the calls of all services, and checks them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use mainstay::Deadline;
use mainstay::trace::TraceContext;
use tokio::time::Instant;
use tower::BoxError;

use super::{MARGIN, SLACK, TIME, TRACE};

/// The calls of all services.
#[derive(Clone, Default)]
pub(crate) struct Journal {
    ended: Arc<Mutex<Vec<Entry>>>,
}

struct Entry {
    name: &'static str,
    trace: String,
    parent: String,
    left: Duration,
    ended: Instant,
}

/// A running handler. Dropping it records the end of the call, for whatever reason it ended.
pub(crate) struct Hop {
    journal: Journal,
    name: &'static str,
    trace: String,
    parent: String,
    left: Duration,
    start: Instant,
}

impl Journal {
    /// Records the start of a handler. The layers of its server have set the trace and the
    /// deadline.
    pub(crate) fn begin(&self, name: &'static str, attempt: u32) -> Hop {
        let start = Instant::now();
        let context = TraceContext::current();
        let (trace, parent) = context.map_or_else(Default::default, |context| {
            (
                context.trace_id().to_string(),
                context.span_id().to_string(),
            )
        });
        let deadline = Deadline::current().unwrap_or(Deadline::NEVER);
        let left = deadline.remaining(start);
        println!("{name:7} trace {trace}  parent {parent}  attempt {attempt}  {left:.1?} left");
        Hop {
            journal: self.clone(),
            name,
            trace,
            parent,
            left,
            start,
        }
    }

    /// Checks the recorded calls:
    ///
    /// - All of them are in the caller's trace, and each has its own parent span.
    /// - Each service had less time than its caller, by at least the margin.
    /// - No call continued for long after the caller had its response.
    pub(crate) fn check(&self, deadline: Instant, received: Instant) -> Result<(), BoxError> {
        let entries = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        let mut parents: Vec<_> = entries.iter().map(|entry| &entry.parent).collect();
        parents.sort();
        parents.dedup();
        // The edge may have time for another retry, if its call fails late.
        if entries.len() < 4 || parents.len() != entries.len() {
            return Err(
                "there are fewer than four calls, or two of them have the same parent".into(),
            );
        }
        let most_left = |name| {
            let named = entries.iter().filter(move |entry| entry.name == name);
            named.map(|entry| entry.left).max().unwrap_or_default()
        };
        if most_left("edge") > TIME {
            return Err("the edge has more time than the caller's deadline allows".into());
        }
        for [outer, inner] in [["edge", "middle"], ["middle", "leaf"]] {
            if most_left(inner) + MARGIN > most_left(outer) {
                return Err(format!("{inner} has more time than {outer} minus the margin").into());
            }
        }
        let end = deadline.max(received) + MARGIN + SLACK;
        for entry in entries.iter() {
            if entry.trace != TRACE {
                return Err(format!("{} is in another trace", entry.name).into());
            }
            if entry.ended > end {
                return Err(format!("{} did not stop after its caller", entry.name).into());
            }
        }
        let last = entries.iter().map(|entry| entry.ended).max();
        let late = last.map_or(Duration::ZERO, |last| {
            last.saturating_duration_since(received)
        });
        println!("the last call ended {late:.1?} after the caller had its response");
        Ok(())
    }
}

impl Drop for Hop {
    fn drop(&mut self) {
        let ended = Instant::now();
        println!("{:7} ended after {:.1?}", self.name, ended - self.start);
        let mut all = self
            .journal
            .ended
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.push(Entry {
            name: self.name,
            trace: std::mem::take(&mut self.trace),
            parent: std::mem::take(&mut self.parent),
            left: self.left,
            ended,
        });
    }
}
