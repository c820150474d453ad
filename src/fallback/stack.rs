//! Adds the fallback to a client stack, and gives it the stack's classifier and safe requests.

use http::Request;
use tower::layer::util::Identity;

use crate::breaker::BreakerLayer;
use crate::context::Ambient;
use crate::http::{RequestContext, SafeMethods};
use crate::retry::RetryLayer;
use crate::stack::{ClientBuilder, CopyBody, HasFront, Outer, WithStackRules};

use super::{FallbackLayer, Http, Safe};

impl<Around: HasFront, Bodies, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<Outer<Bodies, Around>, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
{
    /// Responds with `answer` while the service is down; see [`fallback`](crate::fallback). It is
    /// the outermost layer, and uses the classifier and the safe requests of the retry layer.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn fallback<Answer>(
        self,
        answer: Answer,
    ) -> ClientBuilder<
        Outer<Bodies, Around::With<FallbackLayer<Answer>, Around::Switch, Around::Cache>>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        let layer = FallbackLayer::new(self.name().clone(), answer);
        let builder = self.replace(layer.handle());
        builder.map_front(|_, switch, cache| (layer, switch, cache))
    }
}

impl<B, Q> Safe<Request<Q>> for CopyBody<B> {
    fn is_safe(&self, request: &Request<Q>) -> bool {
        SafeMethods::default().is_safe(request)
    }
}

/// The context of a stack, which shows whether its calls are HTTP.
pub trait Protocol {
    type Answer<A>;
    /// The safe requests of a stack without a retry layer.
    type Safe: Default;

    fn wrap_fallback<A>(answer: A) -> Self::Answer<A>;
}

impl Protocol for Ambient {
    type Answer<A> = A;
    /// Defaults to `false`, so no request is safe: a plain client without a retry has calls with
    /// side effects.
    type Safe = bool;

    fn wrap_fallback<A>(answer: A) -> A {
        answer
    }
}

impl Protocol for RequestContext {
    type Answer<A> = Http<A>;
    type Safe = SafeMethods;

    fn wrap_fallback<A>(answer: A) -> Http<A> {
        Http(answer)
    }
}

impl<A, K: Clone, R: Clone, X: Protocol, C> WithStackRules<RetryLayer<K, R, X>, C>
    for FallbackLayer<A>
{
    type Layer = FallbackLayer<X::Answer<A>, K, R>;

    fn with_stack_rules(self, retry: &RetryLayer<K, R, X>, _: &C) -> Self::Layer {
        FallbackLayer {
            shared: self.shared,
            answer: X::wrap_fallback(self.answer),
            classify: retry.classify.clone(),
            safe: retry.replay.clone(),
        }
    }
}

impl<A, K: Clone, X: Protocol, H> WithStackRules<Identity, BreakerLayer<K, X, H>>
    for FallbackLayer<A>
{
    type Layer = FallbackLayer<X::Answer<A>, K, X::Safe>;

    fn with_stack_rules(self, _: &Identity, breaker: &BreakerLayer<K, X, H>) -> Self::Layer {
        FallbackLayer {
            shared: self.shared,
            answer: X::wrap_fallback(self.answer),
            classify: breaker.classifier().clone(),
            safe: X::Safe::default(),
        }
    }
}
