//! Explains in the log where the deadline of a call came from.

use std::time::Duration;

use crate::context::Deadline;
use crate::layer::StackDeadline;
use crate::sync::Lock;
use crate::time::{self, Instant, Rounded};

/// The settings that the log names. They are a copy, because a running call holds only the reports
/// of its layer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Times {
    Client {
        margin: Duration,
        min: Duration,
    },
    Server {
        max: Duration,
        default_time: Duration,
    },
}

/// The possible origins of the deadlines in one layer.
#[derive(Debug)]
pub(super) struct Origins {
    times: Lock<Times>,
    changed_at: Lock<Option<Instant>>,
    pub(super) stack: StackDeadline,
}

impl Origins {
    pub(super) fn new(times: Times) -> Self {
        Self {
            times: Lock::new(times),
            changed_at: Lock::default(),
            stack: StackDeadline::default(),
        }
    }

    pub(super) fn set(&self, times: Times) {
        let now = time::now();
        *self.changed_at.lock() = Some(now);
        *self.times.lock() = times;
    }

    /// Returns true if the deadline has passed, or a client's call is within its margin.
    pub(super) fn is_due(&self, deadline: Deadline) -> bool {
        let left = deadline.time_left();
        match *self.times.lock() {
            // `grpc-timeout` is rounded down.
            Times::Client { margin, .. } => left <= margin.saturating_add(Duration::from_millis(1)),
            Times::Server { .. } => left.is_zero(),
        }
    }

    /// Returns the text for a call that is rejected before it starts.
    pub(super) fn explain_arrival(&self) -> String {
        let Times::Client { margin, min } = *self.times.lock() else {
            return "the request arrived with no time left; the caller or an outer layer set its \
                    deadline"
                .to_owned();
        };
        let mut parts = vec![
            "the call was not sent, because too little time was left".to_owned(),
            format!("`margin` is {}", Rounded(margin)),
        ];
        if !min.is_zero() {
            parts.push(format!("`min` is {}", Rounded(min)));
        }
        parts.extend(self.stack.origin());
        parts.join("; ")
    }

    /// Returns the text for a running call that its deadline has ended.
    pub(super) fn explain_expiry(&self, started: Instant, deadline: Deadline) -> String {
        let time = deadline.remaining(started);
        let times = *self.times.lock();
        let origin = match times {
            Times::Client { margin, .. } if !deadline.has_passed(time::now()) => {
                let text = format!(
                    "the call had {} until its deadline, and tonic ends a call earlier by a \
                     `margin` of {}",
                    Rounded(time),
                    Rounded(margin)
                );
                return match self.stack.origin() {
                    Some(origin) => format!("{text}; {origin}"),
                    None => text,
                };
            }
            Times::Client { margin, .. } => {
                let text = self.stack.explain_after(time);
                return format!("{text}, including a `margin` of {}", Rounded(margin));
            }
            Times::Server { max, .. } if time == max => "this server's `max` is",
            Times::Server { default_time, .. }
                if time == default_time && deadline.is_headers_only() =>
            {
                "the caller sent none, and this server's `default_time` is"
            }
            Times::Server { .. } if *self.changed_at.lock() > Some(started) => {
                "the caller or this server's earlier settings allowed"
            }
            Times::Server { .. } => {
                "this server did not set it: the caller's header or an outer layer allowed"
            }
        };
        format!("the deadline has passed; {origin} {}", Rounded(time))
    }
}
