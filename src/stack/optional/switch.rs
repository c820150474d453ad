//! Adds the switch to a client stack.

use crate::stack::{ClientBuilder, Outer};
use crate::switch::SwitchLayer;

impl<
    Form,
    Fallback,
    Switch,
    Cache,
    Around,
    Bodies,
    Retry,
    Mid,
    Bulkhead,
    Breaker,
    BodyTimeout,
    Timeout,
    In,
>
    ClientBuilder<
        Outer<Form, Fallback, Switch, Cache, Around, Bodies>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
{
    /// Rejects the calls for which a feature is off; see [`switch`](crate::switch). It is inside
    /// the fallback, and outside of all other layers.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn switch<User>(
        self,
        layer: SwitchLayer<User>,
    ) -> ClientBuilder<
        Outer<Form, Fallback, SwitchLayer<User>, Cache, Around, Bodies>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        let builder = self.replace(layer.handle());
        builder.map_outer(|outer| outer.with_switch(layer))
    }
}
