//! Adds the cache to a client stack.

use crate::stack::{ClientBuilder, HasFront, Outer};

use super::{CacheLayer, Storage};

impl<Around: HasFront, Bodies, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<Outer<Bodies, Around>, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
{
    /// Serves calls from stored and shared results; see [`cache`](crate::cache). It needs the
    /// feature `cache`.
    ///
    /// The cache is inside of the fallback and the switch, and outside of all other layers. So a
    /// hit needs no permit, and all retries happen within one fetch. The cache keeps its own
    /// [classifier](CacheLayer::classify).
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn cache<Rules: Storage, Classifier>(
        self,
        mut cache: CacheLayer<Rules, Classifier>,
    ) -> ClientBuilder<
        Outer<Bodies, Cached<Around, Rules, Classifier>>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        cache.links = self.links();
        let listed = self.replace(cache.handle());
        listed.map_front(|fallback, switch, _| (fallback, switch, cache))
    }
}

type Cached<A, P, N> =
    <A as HasFront>::With<<A as HasFront>::Fallback, <A as HasFront>::Switch, CacheLayer<P, N>>;
