//! Adds fault injection to a client stack.

use crate::chaos::ChaosLayer;
use crate::stack::{ClientBuilder, Inner};

impl<Out, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, Trace, Deadline, Around, Adapter>
    ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, Around, Adapter>,
    >
{
    /// Injects faults into the attempts; see [`chaos`](crate::chaos). It needs the feature `chaos`.
    ///
    /// The layer takes the position of [`around_attempt`](Self::around_attempt). Add it after
    /// [`balance`](Self::balance) if the balancer should see the faults.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn chaos<Respond, Filter>(
        self,
        layer: ChaosLayer<Respond, Filter>,
    ) -> ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, (Around, ChaosLayer<Respond, Filter>), Adapter>,
    > {
        self.known_layer(|it| it.part(layer.handle()).around_attempt(layer))
    }
}
