//! The place of injected faults in a client's stack.

use crate::stack::{ClientBuilder, Inner, Innermost};

use super::ChaosLayer;

impl<O, R, M, K, C, Y, T, Tr, D, E> ClientBuilder<O, R, M, K, C, Y, T, Inner<Tr, D, E>> {
    /// Injects faults into the attempts; see [`chaos`](crate::chaos). It needs the feature `chaos`.
    ///
    /// The layer takes the place of [`around_attempt`](Self::around_attempt). Add it after
    /// [`balance`](Self::balance) if the balancer shall see the faults.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn chaos<N, P>(
        self,
        layer: ChaosLayer<N, P>,
    ) -> ClientBuilder<O, R, M, K, C, Y, T, Inner<Tr, D, E::Layers>>
    where
        E: Innermost<ChaosLayer<N, P>>,
    {
        self.known_layer(|it| it.part(layer.handle()).around_attempt(layer))
    }
}
