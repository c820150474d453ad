//! The layers of each crate, with the same limits as the defaults of ours.

use std::time::Duration;

use seatbelt::{RecoveryInfo, ResilienceContext};
use tower::limit::ConcurrencyLimitLayer;
use tower::{BoxError, Layer, Service};
use tower_resilience::bulkhead::BulkheadLayer;
use tower_resilience::circuitbreaker::CircuitBreakerLayer;
use tower_resilience::retry::{ExponentialRandomBackoff, RetryLayer};
use tower_resilience::timelimiter::TimeLimiterLayer;

use crate::cases::{AnswerLater, breaker, bulkhead, retry, stack, timeout};
use crate::counter::count;
use crate::rounds::Subject;

const LIMIT: Duration = Duration::from_secs(30);
const BASE_DELAY: Duration = Duration::from_millis(10);
const CONCURRENCY: usize = 1000;

pub const ROWS: [&str; 5] = [
    "timeout",
    "retry",
    "bulkhead",
    "circuit breaker",
    "these four together",
];

/// The subjects of one crate, in the order of [`ROWS`]. `None` if the crate lacks the layer.
pub type Column = [Option<Subject>; 5];

pub fn mainstay() -> Column {
    [
        Some(Subject::new(timeout::mainstay(AnswerLater))),
        Some(Subject::new(retry::mainstay(AnswerLater))),
        Some(Subject::new(bulkhead::mainstay(AnswerLater))),
        Some(Subject::new(breaker::mainstay_time_window(AnswerLater))),
        Some(Subject::new(stack::mainstay(AnswerLater))),
    ]
}

/// tower has no breaker, so its last row has three layers.
pub fn tower() -> Column {
    [
        Some(Subject::new(timeout::tower(AnswerLater))),
        Some(Subject::new(retry::tower_backoff(AnswerLater))),
        Some(Subject::new(bulkhead::tower(AnswerLater))),
        None,
        Some(Subject::new(stack::tower(AnswerLater))),
    ]
}

/// seatbelt has no bulkhead, so its last row has tower's limit. If `is_counted`, each layer counts
/// its calls.
pub fn seatbelt(is_counted: bool) -> Column {
    let context = ResilienceContext::new(tick::Clock::new_tokio());
    let timeout = || {
        seatbelt::timeout::Timeout::layer("timeout", &context)
            .timeout(LIMIT)
            .timeout_error(|_| BoxError::from("timed out"))
    };
    let retry = || {
        seatbelt::retry::Retry::layer("retry", &context)
            .clone_input()
            .recovery_with(|result, _| recovery(result))
            .max_retry_attempts(2)
            .base_delay(BASE_DELAY)
            .backoff(seatbelt::retry::Backoff::Exponential)
    };
    let breaker = || {
        seatbelt::breaker::Breaker::layer("breaker", &context)
            .recovery_with(|result, _| recovery(result))
            .rejected_input_error(|_, _| BoxError::from("the circuit is open"))
    };
    let limit = ConcurrencyLimitLayer::new(CONCURRENCY);
    if is_counted {
        let limit = (count("limit"), limit);
        let retry = || (count("retry"), retry());
        let breaker = || (count("breaker"), breaker());
        let timeout = || (count("timeout"), timeout());
        return [
            Some(subject(timeout())),
            Some(subject(retry())),
            None,
            Some(subject(breaker())),
            Some(subject((limit, retry(), breaker(), timeout()))),
        ];
    }
    [
        Some(subject(timeout())),
        Some(subject(retry())),
        None,
        Some(subject(breaker())),
        Some(subject((limit, retry(), breaker(), timeout()))),
    ]
}

fn recovery(result: &Result<u64, BoxError>) -> RecoveryInfo {
    match result {
        Ok(_) => RecoveryInfo::never(),
        Err(_) => RecoveryInfo::retry(),
    }
}

pub fn tower_resilience() -> Column {
    fn retry<E: Send + Sync + 'static>() -> RetryLayer<u64, u64, E> {
        let backoff = ExponentialRandomBackoff::new(BASE_DELAY, 0.5).expect("valid");
        RetryLayer::builder()
            .max_attempts(3)
            .backoff(backoff)
            .build()
    }
    let timeout = || TimeLimiterLayer::builder().timeout_duration(LIMIT).build();
    let bulkhead = || {
        let builder = BulkheadLayer::builder().max_concurrent_calls(CONCURRENCY);
        builder.reject_when_full().build().expect("valid")
    };
    let breaker = || CircuitBreakerLayer::builder().build().expect("valid");
    [
        Some(subject(timeout())),
        Some(subject(retry())),
        Some(subject(bulkhead())),
        Some(subject(breaker())),
        Some(subject((bulkhead(), retry(), breaker(), timeout()))),
    ]
}

fn subject<L>(layer: L) -> Subject
where
    L: Layer<AnswerLater, Service: Service<u64, Response = u64> + 'static>,
{
    Subject::new(layer.layer(AnswerLater))
}
