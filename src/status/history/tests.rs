use super::super::counts::Counts;
use super::*;
use crate::value::Rng;

const FAILS: Option<Reason> = Some(Reason::Error);

#[derive(Default)]
struct Simulation {
    history: History,
    now: u32,
}

impl Simulation {
    /// Simulates `slots` time slots, each with these groups:
    /// `(calls, failure reason, latency in ms)`.
    fn simulate_slots(&mut self, slots: u32, groups: &[(u32, Option<Reason>, u64)]) -> &History {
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
fn stack_is_failing_once_the_failure_ratio_is_reached() {
    let since = |failed| {
        let groups = [(100 - failed, None, 1), (failed, FAILS, 1)];
        Simulation::default()
            .simulate_slots(20, &groups)
            .failing_since()
    };
    assert_eq!([since(0), since(9), since(10)], [None, None, Some(0)]);
}

#[test]
fn outage_start_is_kept_when_older_than_the_chart() {
    let mut simulation = Simulation::default();
    simulation.simulate_slots(30, &[(99, None, 1), (1, FAILS, 1)]);
    assert_eq!(
        simulation
            .simulate_slots(500, &[(9, FAILS, 1)])
            .failing_since(),
        Some(30)
    );
    assert_eq!(simulation.history.points.len(), CHART_SLOTS as usize);
    assert_eq!(
        simulation
            .simulate_slots(12, &[(9, None, 1)])
            .failing_since(),
        None
    );
}

#[test]
fn stack_with_few_calls_is_failing_after_three_failures() {
    let mut simulation = Simulation::default();
    for expected in [None, None, Some(0), Some(0)] {
        simulation.simulate_slots(1, &[(1, FAILS, 1)]);
        assert_eq!(simulation.simulate_slots(7, &[]).failing_since(), expected);
    }
    assert_eq!(
        simulation.simulate_slots(CHART_SLOTS, &[]).failing_since(),
        None
    );
    assert!(simulation.history.points.is_empty());
}

#[test]
fn cancelled_calls_count_only_if_more_than_half() {
    let since = |cancelled| {
        let groups = [
            (100 - cancelled, None, 1),
            (cancelled, Some(Reason::Cancelled), 1),
        ];
        Simulation::default()
            .simulate_slots(2, &groups)
            .failing_since()
    };
    assert_eq!([since(50), since(51)], [None, Some(0)]);
}

#[test]
fn slow_calls_are_a_problem_for_15_minutes() {
    let mut simulation = Simulation::default();
    simulation.simulate_slots(10, &[(50, None, 20)]);
    simulation.simulate_slots(1, &[(40, None, 20), (10, None, 700)]);
    let slow = simulation
        .simulate_slots(SLOW_SLOTS_MAX, &[(50, None, 700)])
        .slow_streak()
        .unwrap();
    assert_eq!(slow.since, 11);
    assert!(slow.baseline_p99 < Duration::from_millis(25), "{slow:?}");
    assert!(
        simulation
            .simulate_slots(1, &[(50, None, 700)])
            .slow_streak()
            .is_none()
    );
}

#[test]
fn fast_failures_do_not_lower_the_latency_baseline() {
    let mut simulation = Simulation::default();
    simulation.simulate_slots(10, &[(50, None, 300)]);
    simulation.simulate_slots(100, &[(50, FAILS, 1)]);
    assert!(
        simulation
            .simulate_slots(3, &[(50, None, 300)])
            .slow_streak()
            .is_none()
    );
}

#[test]
fn changing_mix_of_fast_and_slow_routes_is_not_slow() {
    for seed in 0..8 {
        let (rng, mut simulation) = (Rng::seeded(seed), Simulation::default());
        for _ in 0..200 {
            let slow = u32::try_from(2 + rng.bits() % 90).unwrap();
            let groups = [(100 - slow, None, 3), (slow, None, 300)];
            assert!(
                simulation
                    .simulate_slots(1, &groups)
                    .slow_streak()
                    .is_none(),
                "seed {seed}"
            );
        }
    }
}
