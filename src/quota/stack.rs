//! The place of the quota in a client's stack.

use crate::stack::{ClientBuilder, Middle};

use super::QuotaLayer;

impl<O, R, H, L, Q, K, C, Y, T, I> ClientBuilder<O, R, Middle<H, L, Q>, K, C, Y, T, I> {
    /// Keeps the attempts within the [`quota`](crate::quota) of the service. This takes the layer,
    /// because a quota often needs an [estimate](QuotaLayer::estimate), or is shared by stacks.
    ///
    /// The stack then also sends a POST again after a 429. [`RetryConfig::resend`] turns that off.
    ///
    /// [`RetryConfig::resend`]: crate::retry::RetryConfig::resend
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn quota<E, U, P, X>(
        mut self,
        mut quota: QuotaLayer<E, U, P, X>,
    ) -> ClientBuilder<O, R, Middle<H, L, QuotaLayer<E, U, P, X>>, K, C, Y, T, I> {
        quota.stack_deadline = self.share_deadline();
        let builder = self.replace(quota.handle());
        builder.map_middle(|(h, l, _)| (h, l, quota))
    }
}
