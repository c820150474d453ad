//! The measured services. Time and instruction counts use the same ones.

pub(crate) mod breaker;
pub(crate) mod bulkhead;
pub(crate) mod error;
mod harness;
pub(crate) mod idempotency;
pub(crate) mod leader;
pub(crate) mod limits;
pub(crate) mod rate;
pub(crate) mod retry;
pub(crate) mod stack;
pub(crate) mod timeout;
pub(crate) mod web;

pub(crate) use harness::*;

/// Passes all cases, by group, to the macro `$rows`.
macro_rules! all {
    ($rows:ident) => {
        $rows! {
            floor { service }
            error { mainstay }
            timeout { mainstay, tower }
            retry { mainstay, tower, tower_backoff }
            breaker { mainstay_time_window, mainstay_count_window, mainstay_consecutive, mainstay_open }
            bulkhead { mainstay, mainstay_adaptive, tower }
            rate { mainstay, mainstay_keyed }
            limits { mainstay_hedge, mainstay_throttle, mainstay_quota }
            idempotency { mainstay_hit, mainstay_miss }
            stack { mainstay, tower }
            leader { mainstay_leads, mainstay_follows, mainstay_fencing }
            web {
                floor,
                mainstay_trace_server,
                mainstay_trace_client,
                mainstay_trace_both,
                mainstay_trace_current,
                mainstay_trace_values,
                mainstay_trace_normalize,
                mainstay_deadline_server,
                mainstay_deadline_both,
                mainstay_body_timeout,
                mainstay_replay_body,
                mainstay_idempotency_key,
                mainstay_respond,
                mainstay_respond_grpc,
                mainstay_stack_client,
                mainstay_stack_server,
                mainstay_stack_read_deadline,
                mainstay_stack_without_key,
                mainstay_stack_known_key,
                mainstay_stack_new_key,
            }
        }
    };
}

pub(crate) use all;

pub(crate) mod floor {
    pub(crate) fn service(inner: impl super::Inner) -> impl super::Case {
        inner
    }
}
