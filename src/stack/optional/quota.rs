//! Adds the quota to a client stack.

use crate::quota::QuotaLayer;
use crate::stack::{ClientBuilder, Middle};

impl<Out, Retry, Hedge, Throttle, Quota, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<
        Out,
        Retry,
        Middle<Hedge, Throttle, Quota>,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
{
    /// Keeps the attempts within the [`quota`](crate::quota) of the service. This takes the layer,
    /// because a quota often needs an [estimate](QuotaLayer::estimate), or is shared by stacks.
    ///
    /// While the quota is on, the stack also retries a POST after a 429. [`RetryConfig::resend`]
    /// overrides that.
    ///
    /// [`RetryConfig::resend`]: crate::retry::RetryConfig::resend
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn quota<Estimate, Usage, Reports, Context>(
        self,
        quota: QuotaLayer<Estimate, Usage, Reports, Context>,
    ) -> ClientBuilder<
        Out,
        Retry,
        Middle<Hedge, Throttle, QuotaLayer<Estimate, Usage, Reports, Context>>,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        let builder = self.replace(quota.handle());
        builder.map_middle(|(h, l, _)| (h, l, quota))
    }
}
