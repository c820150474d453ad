//! Adds the switch to a client stack.

use crate::stack::{ClientBuilder, HasFront, Outer};

use super::SwitchLayer;

impl<Around: HasFront, Bodies, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<Outer<Bodies, Around>, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
{
    /// Rejects the calls for which a feature is off; see [`switch`](crate::switch). It is inside
    /// the fallback, and outside of all other layers.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn switch<User>(
        self,
        layer: SwitchLayer<User>,
    ) -> ClientBuilder<
        Outer<Bodies, Around::With<Around::Fallback, SwitchLayer<User>, Around::Cache>>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        let builder = self.replace(layer.handle());
        builder.map_front(|fallback, _, cache| (fallback, layer, cache))
    }
}
