//! The log's texts for rejections. Each names the setting that applies, with its value in effect.

use std::time::Duration;

use crate::time::Rounded;

use super::BulkheadSnapshot;
use super::shedder::{ShedReason, max_lag};

impl BulkheadSnapshot {
    /// Explains a call that found no permit and no room in the queue.
    pub(super) fn explain_full(&self) -> String {
        let config = &self.config;
        let limit = self.describe_limit();
        let length = config.queue_length();
        if length == 0 {
            return format!("all permits are in use; {limit}, and `queue` is 0");
        }
        let origin = if config.queue.is_set() {
            ""
        } else {
            " by default"
        };
        let share = if config.by_priority {
            "; `by_priority` keeps a part of the queue for higher priorities"
        } else {
            ""
        };
        format!("the queue has no room; {limit}, and `queue` is {length}{origin}{share}")
    }

    /// Explains a call that has waited for its `allowed` time in vain.
    pub(super) fn explain_wait(&self, allowed: Duration) -> String {
        let setting = if allowed == self.config.backlog_wait {
            "`backlog_wait` is"
        } else if allowed == self.config.longest_wait() {
            "`max_wait` is"
        } else {
            "the earlier settings allowed a wait of"
        };
        let limit = self.describe_limit();
        format!(
            "no permit became free in time; {limit}, and {setting} {}",
            Rounded(allowed)
        )
    }

    /// Explains a call that was rejected before it asked for a permit.
    pub(super) fn explain_shed(&self, reason: ShedReason, is_server: bool) -> String {
        let config = &self.config;
        let setting = match (reason, config.key_concurrency) {
            (ShedReason::Lag, _) => format!(
                "tasks block its threads or need more processors; `max_lag` is {}, and the limit \
                 is lower for a short deadline, a low priority or a lasting overload",
                Rounded(max_lag(config, is_server).unwrap_or(Duration::MAX))
            ),
            (ShedReason::Priority, _) => {
                format!("`by_priority` is on, and {}", self.describe_limit())
            }
            (ShedReason::Key, Some(limit)) => format!("`key_concurrency` is {limit}"),
            (ShedReason::Key, None) => format!(
                "`key_concurrency` is {} by default, three quarters of `concurrency` and `queue`",
                config.key_limit(false)
            ),
        };
        format!("{}; {setting}", reason.message())
    }

    pub(super) fn describe_limit(&self) -> String {
        let limit = self.limit;
        if !self.config.adaptive {
            format!("`concurrency` is {limit}")
        } else if limit < self.config.permits() {
            format!("the `adaptive` limit has fallen to {limit}")
        } else {
            format!("the `adaptive` limit is at its maximum: `concurrency` is {limit}")
        }
    }
}
