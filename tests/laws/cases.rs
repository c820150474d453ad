//! Checks a law for each seed and each kind of layer.

use std::panic::{AssertUnwindSafe, catch_unwind};

use test_support::{Seeds, seeds, short_or};

use crate::kinds::{KINDS, LayerKind};

/// A layer to which a law does not apply, or not in all traffic.
pub(crate) struct Exception {
    pub(crate) layer: &'static str,
    pub(crate) reason: &'static str,
    /// Returns true for the seeds whose traffic meets the exception.
    pub(crate) applies: fn(u64) -> bool,
}

/// Returns the seeds of all laws.
pub(crate) fn all_seeds() -> Seeds {
    seeds(0..short_or(4, 120))
}

/// Runs `law`, which panics if it is broken. The failure names all layers that break the law with
/// the first such seed.
pub(crate) fn check(exceptions: &[Exception], law: fn(&LayerKind, u64)) {
    for Exception { layer, reason, .. } in exceptions {
        assert!(KINDS.iter().any(|kind| kind.name == *layer), "{layer}");
        println!("{layer} is an exception: {reason}");
    }
    for seed in all_seeds() {
        let is_exception = |kind: &LayerKind| {
            let mut all = exceptions.iter();
            all.any(|it| it.layer == kind.name && (it.applies)(seed))
        };
        let mut broken = Vec::new();
        for kind in KINDS.iter().filter(|kind| !is_exception(kind)) {
            if catch_unwind(AssertUnwindSafe(|| law(kind, seed))).is_err() {
                eprintln!("the layer of this panic is {}", kind.name);
                broken.push(kind.name);
            }
        }
        assert!(broken.is_empty(), "seed {seed} fails for {broken:?}");
    }
}

/// Compares two long lists, and shows only their first difference.
#[track_caller]
pub(crate) fn assert_same_lines(actual: &[String], expected: &[String]) {
    for at in 0..actual.len().max(expected.len()) {
        assert_eq!(actual.get(at), expected.get(at), "line {at}");
    }
}
