//! The law in generated set-ups. For each write:
//!
//! 1. It runs at most once, at all providers together.
//! 2. A call that has run it is not reported as not run. Nor is the workflow of that call.
//! 3. If it has run, it is not reported as rejected.
//! 4. If it is reported as done, it has run.
//!
//! A workflow is a function with one or more writes, which an outer stack or a loop may repeat. If
//! every call of a workflow could succeed, the workflow completes.
//!
//! [`Setup::exception`] lists the set-ups that may repeat a write.

mod network;
mod program;
mod provider;
mod setup;
mod sockets;
mod ways;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use mainstay::Rng;
use test_support::{MS, SECOND, rounds, seeds};
use tokio::time::{sleep, timeout};

use network::Faults;
use program::{End, Program};
use provider::Providers;
use setup::{EXCEPTIONS, Key, Setup, Tiers, Workflow};
use ways::Report;

const WRITES: u32 = 24;
/// The workflows start within this time. At half of it, the settings and the endpoints change. With
/// random faults, the circuit then opens too.
const PERIOD: Duration = Duration::from_secs(2);

/// The history of one write.
#[derive(Debug)]
struct Write {
    /// The number and the report of each call.
    calls: Vec<(u32, Report)>,
    /// The number of the call, for each run.
    runs: Vec<u32>,
    end_of_workflow: End,
    /// False if any write of its workflow was sent to the dead replica, or arrived while the other
    /// account's write with the same key was running.
    could_succeed: bool,
}

/// Runs the workflows of one set-up. Returns their writes.
async fn run(setup: &Setup, faults: Faults, rng: &Rng) -> Vec<Write> {
    let providers = Providers::new(setup, faults, rng.bits());
    let program = Program::new(setup, &providers, rng);
    let size = setup.writes_per_workflow;
    let workflows = (0..WRITES / size).map(async |workflow| {
        sleep(rng.duration(MS..=PERIOD)).await;
        let ids = workflow * size..(workflow + 1) * size;
        (ids.clone(), program.run_workflow(ids).await)
    });
    let changes = async {
        sleep(PERIOD / 2).await;
        program.reload(&setup.files[1]);
        providers.deploy();
        if faults == Faults::Random {
            program.open_circuit_for(PERIOD / 10).await;
        }
    };
    let both = async { tokio::join!(join_all(workflows), changes).0 };
    let workflows = timeout(100_000 * SECOND, both).await.expect("a call hangs");
    // A write in a task of its own can still be on its way.
    sleep(SECOND).await;

    let writes_of = |(ids, end_of_workflow): (Range<u32>, End)| {
        let is_refused = |id| providers.network.has_reached_dead_replica(id);
        // The writes `id` and `id ^ 1` have the same key.
        let has_lost_key = |id| {
            setup.key == Key::Own
                && providers.network.has_met_conflict(id)
                && providers.runs_of(id).is_empty()
                && !providers.runs_of(id ^ 1).is_empty()
        };
        let could_succeed = !ids.clone().any(|id| is_refused(id) || has_lost_key(id));
        let write = |id| Write {
            calls: program.calls_of(id),
            runs: providers.runs_of(id),
            end_of_workflow,
            could_succeed,
        };
        ids.map(write).collect::<Vec<_>>()
    };
    workflows.into_iter().flat_map(writes_of).collect()
}

/// Returns the rule that one call has broken, if there is one.
fn violation_of_call(setup: &Setup, write: &Write, call: (u32, Report)) -> Option<&'static str> {
    let (number, report) = call;
    // docs/errors.md: a report covers only its own call. But a client sees the retries of a
    // workflow.
    let covers_earlier_calls = setup.workflow != Workflow::Loop && !setup.may_hide_a_result();
    let is_covered = |run: &u32| *run == number || (covers_earlier_calls && *run < number);
    match report {
        Report::Fallback if !setup.may_get_fallback() => Some("it got the fallback"),
        Report::Done if write.runs.is_empty() => Some("it was reported as done, and has not run"),
        Report::NotRun if write.runs.contains(&number) => {
            Some("it has run, and was reported as not run")
        }
        Report::Rejected if setup.exception().is_none() && write.runs.iter().any(is_covered) => {
            Some("it has run, and was reported as rejected")
        }
        _ => None,
    }
}

/// Returns the broken rule, if there is one.
fn violation(setup: &Setup, write: &Write) -> Option<&'static str> {
    if write.runs.len() > 1 && setup.exception().is_none() {
        return Some("it ran twice");
    }
    if write.end_of_workflow == End::NotRun && !write.runs.is_empty() {
        return Some("it has run, and its workflow was reported as not run");
    }
    let mut calls = write.calls.iter();
    calls.find_map(|call| violation_of_call(setup, write, *call))
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_and_is_reported_truly_in_each_setup() {
    let mut reports = BTreeSet::new();
    let mut seeds = seeds(0..rounds(6_000));
    for seed in seeds.by_ref() {
        let rng = Rng::seeded(seed);
        let setup = Setup::draw(&rng);
        for write in run(&setup, Faults::Random, &rng).await {
            assert_eq!(violation(&setup, &write), None, "{write:?} in {setup:#?}");
            reports.extend(write.calls.iter().map(|(_, report)| *report));
        }
    }
    assert!(reports.len() == 5 || !seeds.is_complete(), "{reports:?}");
}

/// One replica is dead. A workflow whose calls all went elsewhere must not suffer from that.
#[tokio::test(start_paused = true)]
async fn workflow_completes_if_each_of_its_calls_could_succeed() {
    let (mut checked, mut all) = (0, 0);
    for seed in seeds(0..rounds(3_000)) {
        let rng = Rng::seeded(seed);
        let mut setup = Setup::draw(&rng);
        if setup.tiers == Tiers::Replaced {
            // No call with the program's own key could succeed after that deployment.
            setup.tiers = Tiers::Two;
        }
        for write in run(&setup, Faults::DeadReplica, &rng).await {
            assert_eq!(violation(&setup, &write), None, "{write:?} in {setup:#?}");
            all += 1;
            if write.could_succeed {
                checked += 1;
                assert_eq!(
                    write.end_of_workflow,
                    End::Completed,
                    "{write:?} in {setup:#?}"
                );
            }
        }
    }
    assert!(checked > all / 2, "{checked} of {all}");
}

/// An exception that never repeats a write would only hide faults.
#[tokio::test(start_paused = true)]
async fn each_exception_of_a_setup_repeats_a_write() {
    let mut unproven = BTreeSet::from_iter(EXCEPTIONS.map(|(words, _)| words));
    for seed in 0..20_000 {
        let rng = Rng::seeded(seed);
        let setup = Setup::draw(&rng);
        let Some(words) = setup.exception().filter(|it| unproven.contains(it)) else {
            continue;
        };
        let writes = run(&setup, Faults::Random, &rng).await;
        if writes.iter().any(|write| write.runs.len() > 1) {
            unproven.remove(words);
        }
    }
    assert!(unproven.is_empty(), "{unproven:?}");
}
