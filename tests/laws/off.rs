//! A layer that is off, or in a dry run, gives the same results as no layer.
//!
//! The service gets the same attempts at the same times, with the same context.

use tower::Layer;

use crate::cases::{Exception, assert_same_lines, check};
use crate::kinds::LayerKind;
use crate::service::Neighbours;
use crate::settings::Mode;
use crate::subject::Subject;
use crate::traffic::{results_without_layer, send, simulate};

#[test]
fn layer_that_is_off_equals_no_layer() {
    let has_backpressure = |seed| Neighbours::of(seed).has_backpressure();
    let mut exceptions = vec![
        Exception {
            layer: "balance",
            reason: "it has no setting `enabled`, because every call needs an endpoint",
            applies: |_| true,
        },
        Exception {
            layer: "switch",
            reason: "it rejects a call whose inner service is not ready by the deadline",
            applies: has_backpressure,
        },
        Exception {
            layer: "fallback",
            reason: "it has the same rejection, and `enabled` turns only its responses off",
            applies: has_backpressure,
        },
    ];
    exceptions.extend(["bulkhead", "rate", "quota", "cache", "idempotency"].map(waits_in_call));
    check(&exceptions, |kind, seed| {
        assert_equals_no_layer(kind, seed, Mode::Off);
    });
}

#[test]
fn layer_in_a_dry_run_equals_no_layer() {
    check(&["bulkhead", "rate"].map(waits_in_call), |kind, seed| {
        if kind.has_dry_run {
            assert_equals_no_layer(kind, seed, Mode::DryRun);
        }
    });
}

/// Returns the exception of a layer that may respond without its inner service.
fn waits_in_call(layer: &'static str) -> Exception {
    Exception {
        layer,
        reason: "it waits for its inner service in `call`, where an outer layer sees the wait",
        applies: |seed| Neighbours::of(seed).has_layer_around_backpressure(),
    }
}

fn assert_equals_no_layer(kind: &LayerKind, seed: u64, mode: Mode) {
    let results = simulate(async |_| {
        let subject = Subject::new(kind.settings(seed, mode));
        send(seed, &|inner| subject.layer(inner), &mut || ()).await
    });
    assert_same_lines(&results, &results_without_layer(seed));
}
