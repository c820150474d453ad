use super::super::counts::Counts;
use super::*;
use crate::value::Rng;

const FAILS: Option<Reason> = Some(Reason::Error);

#[derive(Default)]
struct Run {
    history: History,
    now: u32,
}

impl Run {
    /// Simulates `slots` time slots, each with these groups:
    /// `(calls, failure reason, latency in ms)`.
    fn slots(&mut self, slots: u32, groups: &[(u32, Option<Reason>, u64)]) -> &History {
        let counts = StackCounts {
            calls: Counts::of_groups(groups),
            attempts: Counts::default(),
        };
        for _ in 0..slots {
            self.history.add(self.now, &counts);
            self.now += 1;
            self.history.advance(self.now, Ratio::hundredths(10));
        }
        &self.history
    }
}

#[test]
fn stack_fails_from_the_set_share() {
    let since = |failed| {
        let groups = [(100 - failed, None, 1), (failed, FAILS, 1)];
        Run::default().slots(20, &groups).failing_since()
    };
    assert_eq!([since(0), since(9), since(10)], [None, None, Some(0)]);
}

#[test]
fn start_of_an_outage_outlasts_the_chart() {
    let mut run = Run::default();
    run.slots(30, &[(99, None, 1), (1, FAILS, 1)]);
    assert_eq!(run.slots(500, &[(9, FAILS, 1)]).failing_since(), Some(30));
    assert_eq!(run.history.points.len(), CHART_SLOTS as usize);
    assert_eq!(run.slots(12, &[(9, None, 1)]).failing_since(), None);
}

#[test]
fn rare_calls_fail_from_the_third_failure() {
    let mut run = Run::default();
    for expected in [None, None, Some(0), Some(0)] {
        run.slots(1, &[(1, FAILS, 1)]);
        assert_eq!(run.slots(7, &[]).failing_since(), expected);
    }
    assert_eq!(run.slots(CHART_SLOTS, &[]).failing_since(), None);
    assert!(run.history.points.is_empty());
}

#[test]
fn cancelled_calls_count_only_if_they_are_most() {
    let since = |cancelled| {
        let groups = [
            (100 - cancelled, None, 1),
            (cancelled, Some(Reason::Cancelled), 1),
        ];
        Run::default().slots(2, &groups).failing_since()
    };
    assert_eq!([since(50), since(51)], [None, Some(0)]);
}

#[test]
fn slow_calls_are_a_problem_for_15_minutes() {
    let mut run = Run::default();
    run.slots(10, &[(50, None, 20)]);
    run.slots(1, &[(40, None, 20), (10, None, 700)]);
    let slow = run
        .slots(SLOW_SLOTS_MAX, &[(50, None, 700)])
        .slow()
        .unwrap();
    assert_eq!(slow.since, 11);
    assert!(slow.usual_p99 < Duration::from_millis(25), "{slow:?}");
    assert!(run.slots(1, &[(50, None, 700)]).slow().is_none());
}

#[test]
fn recovery_from_fast_failures_is_not_slow() {
    let mut run = Run::default();
    run.slots(10, &[(50, None, 300)]);
    run.slots(100, &[(50, FAILS, 1)]);
    assert!(run.slots(3, &[(50, None, 300)]).slow().is_none());
}

#[test]
fn changing_mix_of_fast_and_slow_routes_is_not_slow() {
    for seed in 0..8 {
        let (rng, mut run) = (Rng::seeded(seed), Run::default());
        for _ in 0..200 {
            let slow = u32::try_from(2 + rng.bits() % 90).unwrap();
            let groups = [(100 - slow, None, 3), (slow, None, 300)];
            assert!(run.slots(1, &groups).slow().is_none(), "seed {seed}");
        }
    }
}
