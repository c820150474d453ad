//! The place of the cache in a client's stack.

use crate::stack::{ClientBuilder, HasFront, Outer};

use super::{CacheLayer, Storage};

impl<A: HasFront, D, B, R, M, K, C, Y, T, I> ClientBuilder<Outer<D, B, A>, R, M, K, C, Y, T, I> {
    /// Answers calls with stored and shared results; see [`cache`](crate::cache). It needs the
    /// feature `cache`.
    ///
    /// The cache is inside of the fallback and the switch, and outside of all other layers. So a
    /// hit needs no permit, and one fetch has all retries. The cache keeps its own
    /// [classifier](CacheLayer::classify).
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn cache<P: Storage, N>(
        mut self,
        mut cache: CacheLayer<P, N>,
    ) -> ClientBuilder<Outer<D, B, Cached<A, P, N>>, R, M, K, C, Y, T, I> {
        cache.stack_deadline = self.share_deadline();
        let listed = self.replace(cache.handle());
        listed.map_front(|fallback, switch, _| (fallback, switch, cache))
    }
}

type Cached<A, P, N> =
    <A as HasFront>::With<<A as HasFront>::Fallback, <A as HasFront>::Switch, CacheLayer<P, N>>;
