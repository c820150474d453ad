//! Changes of the settings through a handle, before the first call and while calls run.

use mainstay::stack::PartConfig;
use test_support::MS;
use tokio::time::sleep;
use tower::Layer;

use crate::cases::{assert_same_lines, check};
use crate::kinds::LayerKind;
use crate::reports::{assert_reports_agree, has_calls, report};
use crate::rng::SplitMix;
use crate::settings::Mode;
use crate::streams::Stream;
use crate::subject::Subject;
use crate::traffic::{send, simulate};

#[test]
fn layer_changed_before_its_first_call_equals_a_new_one() {
    check(&[], |kind, seed| {
        let [old, new] = two_settings(kind, seed, &mut Stream::Changes.of(seed));
        let changed = observe(seed, old, Some(new.clone()));
        let built = observe(seed, new, None);
        assert_same_lines(&changed.results, &built.results);
        assert_same_lines(&changed.reports, &built.reports);
    });
}

#[test]
fn changes_in_traffic_leave_no_call_or_gauge_behind() {
    check(&[], |kind, seed| {
        simulate(async |recorder| {
            let mut rng = Stream::Changes.of(seed);
            let [first, _] = two_settings(kind, seed, &mut rng);
            let subject = Subject::new(first);
            let handle = &subject.handle;
            assert_reports_agree(handle, recorder);
            let mut change = || {
                assert_reports_agree(handle, recorder);
                let config = kind.any_settings(&mut rng);
                handle.reconfigure(config.clone()).unwrap();
                assert_eq!(handle.config(), config);
                assert_reports_agree(handle, recorder);
            };
            send(seed, &|inner| subject.layer(inner), &mut change).await;
            assert_reports_agree(handle, recorder);
            assert!(!has_calls(handle), "the handle shows a call that has ended");

            drop(subject);
            // Lets the layer's tasks end.
            sleep(MS).await;
            assert_same_lines(&recorder.gauge_lines(), &[]);
        });
    });
}

/// Returns random settings before and after a change. Some seeds always turn the layer off or on,
/// so that the short form has both cases.
fn two_settings(kind: &LayerKind, seed: u64, rng: &mut SplitMix) -> [PartConfig; 2] {
    let modes = match seed % 5 {
        1 => [Mode::On, Mode::Off],
        2 => [Mode::Off, Mode::On],
        _ => return [kind.any_settings(rng), kind.any_settings(rng)],
    };
    modes.map(|mode| kind.settings(rng.bits(), mode))
}

/// Everything that a user can see of a layer in one run.
struct Observed {
    results: Vec<String>,
    /// The settings, snapshots and metrics, before, during and after the traffic.
    reports: Vec<String>,
}

/// Builds a layer with `config`, applies `change`, and sends the traffic of `seed`.
fn observe(seed: u64, config: PartConfig, change: Option<PartConfig>) -> Observed {
    simulate(async |recorder| {
        let subject = Subject::new(config);
        if let Some(change) = change {
            subject.handle.reconfigure(change).unwrap();
            // An exception: turning a breaker on or off is a transition, which is counted.
            recorder.reset("mainstay_breaker_transitions_total");
        }
        let mut reports = Vec::new();
        let mut read = || reports.extend(report(&subject.handle, recorder));
        read();
        let results = send(seed, &|inner| subject.layer(inner), &mut read).await;
        read();
        Observed { results, reports }
    })
}
