//! The log's text for a call that ends without a further attempt.

use crate::classify::Pushback;
use crate::error::Rejection;
use crate::time::Rounded;

use super::Stop;
use super::layer::Shared;

/// The last attempt of a call.
pub(super) struct LastAttempt<'a> {
    pub(super) number: u32,
    pub(super) pushback: Pushback,
    pub(super) has_timed_out: bool,
    /// Set if an inner layer has ended the attempt.
    pub(super) rejection: Option<&'a Rejection>,
}

impl LastAttempt<'_> {
    /// Logs why no attempt follows. `describe` returns the failure, and runs only if a line is due.
    pub(super) fn log<S>(&self, layer: &Shared<S>, why: Stop, describe: &dyn Fn() -> String) {
        let explain = || format!("{}; last failure: {}", self.explain(layer, why), describe());
        layer.counters().log_stop(why, &explain);
    }

    fn explain<S>(&self, layer: &Shared<S>, why: Stop) -> String {
        let config = layer.settings().get();
        let number = self.number;
        match (why, self.pushback) {
            (Stop::Attempts, _) => format!("`attempts` is {number}"),
            (Stop::Elapsed, _) => format!(
                "{} would exceed `max_elapsed`, which is {}",
                self.describe_wait(),
                Rounded(config.max_elapsed)
            ),
            (Stop::Deadline, _) => {
                let text = format!("{} would exceed the deadline", self.describe_wait());
                match layer.stack_deadline().origin() {
                    Some(origin) => format!("{text}; {origin}"),
                    None => text,
                }
            }
            (Stop::Pushback, Pushback::After(_)) => format!(
                "{} is above `max_delay`, which is {}",
                self.describe_wait(),
                Rounded(*config.max_delay)
            ),
            (Stop::Pushback, _) => "the response or the classifier forbids a retry".to_owned(),
            (Stop::NotSafe, _) if self.has_timed_out && !*config.retry_timeouts => {
                "the attempt timed out, and `retry_timeouts` is false".to_owned()
            }
            (Stop::NotSafe, _) => {
                "the request may have run, and is not declared safe to run twice, as by an \
                 idempotency key, `retry_methods` (HTTP) or `IdempotentMethods` (gRPC)"
                    .to_owned()
            }
            (Stop::NotReplayable, _) => {
                "the layer has no copy of the request, as with a body that is a stream or too \
                 large to record"
                    .to_owned()
            }
            (Stop::Budget | Stop::NotReady | Stop::NotTransient | Stop::Nested, _) => {
                why.to_string()
            }
        }
    }

    fn describe_wait(&self) -> String {
        let Pushback::After(wait) = self.pushback else {
            return format!("the wait after attempt {}", self.number);
        };
        let sender = match self.rejection {
            Some(_) => "an inner layer",
            None => "the service",
        };
        format!("the wait that {sender} requested ({})", Rounded(wait))
    }
}
