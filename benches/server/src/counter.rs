//! Metrics for seatbelt, which counts no healthy call.

use tower::util::MapResultLayer;

use crate::HAS_METRICS;

/// Counts the calls of one layer by outcome, as each of ours does.
pub fn count<R, E>(
    layer: &'static str,
) -> MapResultLayer<impl Fn(Result<R, E>) -> Result<R, E> + Copy> {
    let counter =
        |outcome| metrics::counter!("calls_total", "layer" => layer, "outcome" => outcome);
    // Leaked, so that a clone of the service writes to no shared reference count.
    let [ok, error] = &*Box::leak(Box::new(["ok", "error"].map(counter)));
    MapResultLayer::new(move |result: Result<R, E>| {
        if HAS_METRICS {
            let counter = if result.is_ok() { ok } else { error };
            counter.increment(1);
        }
        result
    })
}
