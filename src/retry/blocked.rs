//! Ends a keyed write whose tier of a balancer is not serving.
//!
//! If such writes were sent, their failures would open the circuit and fill the bulkhead, although
//! the next tier can serve all reads.

use std::task::Poll;

use crate::context::TriedEndpoints;
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::guess::type_names::is_http_request;
use crate::telemetry::Metered as _;

use super::layer::Shared;

const MESSAGE: &str = "the balancer's tier for this idempotency key is not serving; \
    set `shared_keys` if all tiers share their keys";

/// Polls an attempt, and rejects it if a balancer asks for that. The layer around a function never
/// does so, because the function must get the write's error instead of being cancelled.
#[inline]
pub(super) fn poll_unless_blocked<Req, S, T, E: StackError>(
    layer: &Shared<S>,
    poll: impl FnOnce() -> Poll<Result<T, E>>,
) -> Poll<Result<T, E>> {
    if !is_http_request::<Req>() {
        return poll();
    }
    // Another call of the same function may have left its request here.
    TriedEndpoints::set_blocked(false);
    let polled = poll();
    if polled.is_ready() || !TriedEndpoints::set_blocked(false) {
        return polled;
    }
    // A batch waits for the end of an outage. A quick rejection would lose all its remaining items.
    if *layer.settings().get().max_waiting > 0 {
        return polled;
    }
    // An earlier call may have sent the key, so the caller must not pay elsewhere.
    let rejection = layer.calls().rejection(Kind::NotReady, Executed::Unknown);
    Poll::Ready(Err(rejection.message(&MESSAGE).into()))
}

/// Returns true if `error` may come from [`poll_unless_blocked`].
pub(super) fn may_be_blocked(error: &impl StackError) -> bool {
    error.rejection().map(Rejection::kind) == Some(Kind::NotReady)
}
