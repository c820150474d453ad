//! The log's texts for rejections. Each names the setting that applies, with its value.

use crate::time::{self, Rounded};
use crate::value::Rate;

use super::layer::Shared;
use super::remote::Exceeded;

impl Shared {
    /// Returns the log's text for a call that has exceeded a limit.
    pub(super) fn explain_exceeded(&self, call: Exceeded) -> String {
        let mut parts = vec![
            "the rate limit is used up".to_owned(),
            self.describe_limits(),
        ];
        match &self.remote {
            Some(remote) if call.is_by_share => parts.push(format!(
                "the store failed or was late, so this process admits only its share of 1/{}",
                remote.sharing.processes
            )),
            Some(_) => parts.push("all processes share it".to_owned()),
            None => {}
        }
        if let (calls, true) = self.buckets.without_key.count_and_is_recent(time::now()) {
            parts.push(format!(
                "calls without a key share one limit ({calls} so far)"
            ));
        }
        let config = &self.settings.get().config;
        if !config.max_wait.is_zero() {
            let wait = Rounded(call.retry_after);
            parts.push(if call.retry_after > config.max_wait {
                let max_wait = Rounded(config.max_wait);
                format!("a wait of {wait} is above `max_wait`, which is {max_wait}")
            } else if call.retry_after >= call.time_left {
                format!("a wait of {wait} would exceed the call's deadline")
            } else {
                format!("too many calls wait, and `queue` is {}", config.queue)
            });
        }
        parts.join("; ")
    }

    /// Returns the log's text for a call that can never pass.
    pub(super) fn explain_cost(&self, cost: u32) -> String {
        let limits = self.describe_limits();
        format!("a request costs {cost}, which is more than a limit allows at once; {limits}")
    }

    fn describe_limits(&self) -> String {
        let limits = Rate::describe_all(&self.settings.get().config.limits);
        format!("`limits` is {limits}")
    }
}
