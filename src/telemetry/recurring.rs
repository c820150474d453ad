//! Limits the log lines of an event that every call can cause.
//!
//! Each layer counts its own events, without a lock. A program may also build a layer for each host
//! or request, so a line that is due must fit into the allowance of the whole process too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::sync::PeriodCount;
use crate::time::{self, Instant};

use super::Labels;
use super::events::recurring;

/// Long enough that a limit in daily use logs only a few hundred lines a day.
const PERIOD: Duration = Duration::from_secs(PERIOD_MINUTES * 60);
const PERIOD_MINUTES: u64 = 10;
/// The most lines of one [`Topic`] in a period. A service has fewer dependencies than this.
const LINES_MAX: usize = 100;
/// The share of one name or family in these lines, which leaves room for the other names.
///
/// A log shipper with a stack for each send logs its own failures. If it sends at least every 90 s,
/// it uses up this share within a period, and the feedback ends.
const LINES_PER_NAME_MAX: usize = 5;

/// Logs the 1st, 10th, 100th and so on of the events in a period. So the log shows the start and
/// the size of a burst.
#[derive(Debug, Default)]
pub(crate) struct Recurring(PeriodCount);

impl Recurring {
    /// Counts an event, and logs it at info level if a line is due. `reason` is a label, such as
    /// the kind of a rejection. `explain` runs only if the line is logged.
    #[cold]
    pub(crate) fn report(
        &self,
        labels: &Labels,
        message: &'static str,
        reason: &'static str,
        explain: &dyn Fn() -> String,
    ) {
        let now = time::now();
        let count = self.0.add(now, PERIOD);
        if !is_power_of_ten(count) {
            return;
        }
        let topic = Topic {
            layer: labels.layer,
            reason,
            count,
        };
        let name = labels.name.label();
        if !allowance().has_room(topic, &name, now) {
            return;
        }
        // The closure runs only if the line is enabled, so a filtered line uses no allowance.
        // Threads that race here can exceed the allowance by one line each.
        recurring(labels, message, || {
            allowance().record(topic, &name, now);
            let is_last = !allowance().has_room(topic, &name, now);
            detail(topic, &explain(), is_last)
        });
    }
}

fn is_power_of_ten(count: u32) -> bool {
    count.checked_ilog10().map(|power| 10_u32.pow(power)) == Some(count)
}

fn detail(Topic { reason, count, .. }: Topic, explanation: &str, is_last: bool) -> String {
    let text = match count {
        1 => format!("{reason}: {explanation}"),
        _ => format!("{reason} ({count} times within {PERIOD_MINUTES} minutes): {explanation}"),
    };
    if is_last {
        format!("{text}; similar lines are left out for up to {PERIOD_MINUTES} minutes")
    } else {
        text
    }
}

/// Lines that share a limit. So the first timeouts of 10,000 hosts hide neither a full bulkhead nor
/// the 10th timeout of a database. No field comes from a request, so there are few topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Topic {
    layer: &'static str,
    reason: &'static str,
    count: u32,
}

/// The recent lines of the whole process.
struct Allowance(BTreeMap<Topic, Vec<Line>>);

struct Line {
    name: Arc<str>,
    at: Instant,
}

fn allowance() -> MutexGuard<'static, Allowance> {
    // Not a `Lock`, because loom's mutex cannot be static.
    static ALLOWANCE: Mutex<Allowance> = Mutex::new(Allowance(BTreeMap::new()));
    ALLOWANCE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Allowance {
    fn has_room(&mut self, topic: Topic, name: &str, now: Instant) -> bool {
        let Some(lines) = self.0.get_mut(&topic) else {
            return true;
        };
        // A line is far in the future if it comes from another runtime with a paused clock.
        lines.retain(|line| now.max(line.at).duration_since(now.min(line.at)) < PERIOD);
        let of_name = lines.iter().filter(|line| *line.name == *name);
        lines.len() < LINES_MAX && of_name.count() < LINES_PER_NAME_MAX
    }

    fn record(&mut self, topic: Topic, name: &Arc<str>, at: Instant) {
        let name = Arc::clone(name);
        self.0.entry(topic).or_default().push(Line { name, at });
    }
}
