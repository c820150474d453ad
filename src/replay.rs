//! Rules that copy a request for a retry or a hedge, and decide whether it may be sent again.

/// Copies requests for retries and hedges, and decides whether they are safe.
///
/// No copy is made for the last attempt. With a maximum of one attempt, no copy is made at all.
pub trait Replay<Req> {
    /// Returns a copy to send again, or `None` if the request cannot be copied.
    fn copy(&self, request: &Req) -> Option<Req>;

    /// Returns true if running the request twice has the same effect as running it once.
    ///
    /// An unsafe request is retried only if the failure shows that it did not run
    /// ([`Executed::No`](crate::Executed::No)).
    fn is_safe(&self, request: &Req) -> bool;

    /// Returns true if two copies may run at the same time, and either response will do. Only these
    /// requests are hedged. Default: as [`is_safe`](Self::is_safe).
    fn is_safe_in_parallel(&self, request: &Req) -> bool {
        self.is_safe(request)
    }

    /// Returns true if `copy` can still be sent. Called after the previous attempt failed, and
    /// again before the copy is sent.
    ///
    /// A body that is recorded while it streams may have outgrown its buffer by then.
    fn is_intact(&self, _copy: &Req) -> bool {
        true
    }
}

/// The default rule: clones every request and treats every retry as safe.
///
/// If some requests must not run twice, write your own rule. For HTTP, use `http::SafeMethods`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ByClone;

impl<Req: Clone> Replay<Req> for ByClone {
    fn copy(&self, request: &Req) -> Option<Req> {
        Some(request.clone())
    }

    fn is_safe(&self, _request: &Req) -> bool {
        true
    }
}
