//! The log's text for a rejection. It names the setting that applies, with its value.

use std::time::Duration;

use crate::time::Rounded;
use crate::value::Rate;

use super::Tokens;
use super::layer::Shared;

impl Shared {
    /// Returns the log's text for a call that would have to `wait` for quota.
    pub(super) fn explain_exhausted(
        &self,
        estimate: Tokens,
        wait: Duration,
        is_queued: bool,
    ) -> String {
        let policy = self.policy.lock();
        let config = policy.config().clone();
        let is_queue_full = !is_queued && policy.queues.waiting() >= config.queue;
        let tightest = policy.tightest_configured(estimate);
        drop(policy);

        let max_wait = Rounded(*config.max_wait);
        let reason = if wait > *config.max_wait {
            format!(
                "a wait of {} is above `max_wait`, which is {max_wait}",
                Rounded(wait)
            )
        } else if is_queue_full {
            format!("too many calls wait, and `queue` is {}", config.queue)
        } else {
            format!(
                "the call cannot pass in time for its deadline or `max_wait`, which is {max_wait}"
            )
        };
        // Other calls may have changed the state since the decision, so the waits can differ.
        match tightest.filter(|limit| limit.wait.saturating_mul(2) >= wait) {
            Some(limit) => format!(
                "the configured quota is used up; `{}` is {}; {reason}",
                limit.dimension.label(),
                Rate::describe_all(&[limit.rate])
            ),
            None if wait.is_zero() => reason,
            None => format!("the service has reported that its quota is used up; {reason}"),
        }
    }
}
