//! The traffic makes each layer act. Otherwise a layer would obey the laws by doing nothing.

use tower::Layer;

use crate::cases::all_seeds;
use crate::kinds::{KINDS, LayerKind};
use crate::settings::Mode;
use crate::subject::Subject;
use crate::traffic::{results_without_layer, send, simulate};

#[test]
fn each_layer_changes_results_while_it_is_on() {
    assert_acts_often(KINDS.iter(), |kind, seed| {
        let run = run(kind, seed, Mode::On, kind.effect);
        run.has_counted && run.results != results_without_layer(seed)
    });
}

#[test]
fn each_dry_run_counts_rejections() {
    assert_acts_often(KINDS.iter().filter(|it| it.has_dry_run), |kind, seed| {
        let counter = Some("mainstay_trial_rejections_total");
        run(kind, seed, Mode::DryRun, counter).has_counted
    });
}

/// Panics unless each layer acts with a quarter of the seeds that the laws use.
fn assert_acts_often(
    kinds: impl Iterator<Item = &'static LayerKind>,
    acts: fn(&LayerKind, u64) -> bool,
) {
    if !all_seeds().is_complete() {
        return;
    }
    let needed = all_seeds().count().div_ceil(4);
    let acts_rarely = |kind: &&LayerKind| {
        let acting = all_seeds().filter(|seed| acts(kind, *seed));
        acting.take(needed).count() < needed
    };
    let passive: Vec<_> = kinds.filter(acts_rarely).map(|kind| kind.name).collect();
    assert!(passive.is_empty(), "{passive:?} act with too few seeds");
}

struct Run {
    results: Vec<String>,
    /// False if the counter has stayed at 0.
    has_counted: bool,
}

fn run(kind: &LayerKind, seed: u64, mode: Mode, counter: Option<&str>) -> Run {
    simulate(async |recorder| {
        let subject = Subject::new(kind.settings(seed, mode));
        let results = send(seed, &|inner| subject.layer(inner), &mut || ()).await;
        Run {
            results,
            has_counted: counter.is_none_or(|counter| recorder.count(counter) > 0),
        }
    })
}
