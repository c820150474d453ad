//! Gives the layers of a client the same rules, in whichever order they were set.

use tower::layer::util::Identity;

use crate::bulkhead::BulkheadLayer;

/// A part that uses the rules of the retry layer `R`.
#[diagnostic::on_unimplemented(
    message = "the hedge and the throttle of a stack need its retry layer",
    note = "use `.retry(1)` instead of `.without_retry()`, or put the layer around the stack"
)]
pub trait WithRulesOf<R> {
    type Layer;

    fn with_rules_of(self, retry: &R) -> Self::Layer;
}

impl<R> WithRulesOf<R> for Identity {
    type Layer = Self;

    fn with_rules_of(self, _retry: &R) -> Self {
        self
    }
}

/// A part that takes the classifier `N`, or that is left out.
pub trait WithClassifier<N> {
    type Layer;

    fn with_classifier(self, classify: N) -> Self::Layer;
}

impl<N> WithClassifier<N> for Identity {
    type Layer = Self;

    fn with_classifier(self, _classify: N) -> Self {
        self
    }
}

impl<H, X, K, N> WithClassifier<N> for BulkheadLayer<H, X, K> {
    type Layer = BulkheadLayer<H, X, N>;

    fn with_classifier(self, classify: N) -> Self::Layer {
        self.classify(classify)
    }
}
