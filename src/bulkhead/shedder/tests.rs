//! Tests shedding by lag, with generated traffic on a model of one tokio thread.

use std::collections::VecDeque;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::lag::{LagTracker, ProbeResult, STALL_THRESHOLD};
use super::*;
use crate::time;

const MS: Duration = Duration::from_millis(1);

/// The number of tasks after which tokio reads its sockets, if its queue is not empty before.
const EVENT_INTERVAL: u32 = 61;
const ADMISSION_TIME: Duration = Duration::from_micros(20);

struct Request {
    sent: Duration,
    work: Duration,
    priority: Priority,
}

enum Task {
    Call(Request),
    Resume(Request),
    Probe(Duration),
}

/// Each request with the time of its response, or `None` if it was rejected.
type Results = Vec<(Request, Option<Duration>)>;

/// Returns 2,000 requests at random times. A tenth is critical, and a tenth is background.
fn traffic(seed: u64, work: Duration, load: f64) -> Vec<Request> {
    let (mut rng, mut sent) = (StdRng::seed_from_u64(seed), Duration::ZERO);
    let request = |_| {
        sent += work.mul_f64(-(1.0 - rng.random::<f64>()).ln() / load);
        let priority = match rng.random_range(0..10) {
            0 => Priority::Critical,
            1 => Priority::Background,
            _ => Priority::Normal,
        };
        let work = work.mul_f64(rng.random_range(0.5..1.5));
        Request {
            sent,
            work,
            priority,
        }
    };
    (0..2000).map(request).collect()
}

/// Simulates a server. Each handler computes after `wait`, or immediately if that is `None`.
fn serve(requests: Vec<Request>, limit: Duration, wait: Option<Duration>) -> Results {
    let (start, mut now) = (time::now(), Duration::ZERO);
    let (mut sockets, mut queue) = (VecDeque::from(requests), VecDeque::new());
    let mut timers = VecDeque::<(Duration, Request)>::new();
    let (mut lag, mut overload) = (LagTracker::default(), Overload::default());
    let (mut last_probe, mut results) = (ProbeResult::default(), Vec::new());
    for tick in 0.. {
        if queue.is_empty() {
            let next = sockets.front().map(|request| request.sent);
            let next = next.into_iter().chain(timers.front().map(|(at, _)| *at));
            let Some(next) = next.min() else { break };
            now = now.max(next);
        }
        if queue.is_empty() || tick % EVENT_INTERVAL == 0 {
            let arrived = sockets.partition_point(|request| request.sent <= now);
            queue.extend(sockets.drain(..arrived).map(Task::Call));
            let due = timers.partition_point(|(at, _)| *at <= now);
            queue.extend(timers.drain(..due).map(|(_, call)| Task::Resume(call)));
        }
        let at = start + now;
        match queue.pop_front().unwrap() {
            Task::Probe(stamp) => (last_probe.stamp, last_probe.at) = (stamp, Some(at)),
            Task::Call(request) => {
                let (reading, probe) = lag.record_call(at, false, last_probe);
                queue.extend(probe.map(Task::Probe));
                now += ADMISSION_TIME;
                if overload.rejects(at, reading, limit, request.priority) {
                    results.push((request, None));
                    continue;
                }
                lag.admit();
                if let Some(wait) = wait {
                    timers.push_back((now + wait, request));
                } else {
                    now += request.work;
                    results.push((request, Some(now)));
                }
            }
            Task::Resume(request) => {
                queue.extend(lag.record_task(at, false, last_probe).map(Task::Probe));
                now += request.work;
                results.push((request, Some(now)));
            }
        }
    }
    results
}

/// Checks that 90 % of the responses are in time, and use 80 % of the capacity.
fn assert_served_well(results: &Results, time: Duration, case: &str) {
    let served = results
        .iter()
        .filter_map(|(call, end)| Some((call, (*end)?)));
    let timely = served
        .clone()
        .filter(|(call, end)| *end <= call.sent + time);
    let share = 100 * timely.clone().count() / served.clone().count();
    let used: Duration = timely.map(|(call, _)| call.work).sum();
    let used = used.div_duration_f64(served.map(|(_, end)| end).max().unwrap());
    assert!(share >= 90 && used >= 0.8, "{case}: {share} %, {used}");
}

fn percent_served(results: &Results, level: Priority) -> usize {
    let own = results.iter().filter(|(own, _)| own.priority == level);
    100 * own.clone().filter(|(_, end)| end.is_some()).count() / own.count()
}

/// Pairs of a call's CPU time and its caller's timeout, in milliseconds.
const WORKLOADS: [(u32, u32); 4] = [(1, 200), (5, 300), (20, 500), (200, 5000)];

#[test]
fn overload_keeps_responses_timely_and_respects_priority() {
    for seed in 100..105 {
        for (work, time) in WORKLOADS.map(|(work, time)| (work * MS, time * MS)) {
            for (load, critical) in [(1.3, 95), (2.0, 95), (4.0, 80)] {
                let case = format!("seed {seed}, {work:?}, load {load}");
                let results = serve(
                    traffic(seed, work, load),
                    lag_limit(SERVER_MAX_LAG, time),
                    None,
                );
                assert_served_well(&results, time, &case);
                assert!(
                    percent_served(&results, Priority::Critical) >= critical,
                    "{case}"
                );
                let background = percent_served(&results, Priority::Background);
                assert!(
                    background < percent_served(&results, Priority::Normal),
                    "{case}"
                );
            }
        }
    }
}

#[test]
fn responses_stay_timely_if_handlers_compute_after_a_wait() {
    for seed in 100..105 {
        // With shorter work, the simulation would end soon after the start of the overload.
        for (work, time) in [(20 * MS, 500 * MS), (200 * MS, 5000 * MS)] {
            for wait in [Duration::ZERO, MS, 30 * MS] {
                let limit = lag_limit(SERVER_MAX_LAG, time);
                let results = serve(traffic(seed, work, 2.0), limit, Some(wait));
                assert_served_well(&results, time, &format!("seed {seed}, {work:?}, {wait:?}"));
            }
        }
    }
}

#[test]
fn half_load_rejects_no_call_of_normal_priority() {
    for seed in 100..110 {
        for (work, time) in WORKLOADS.map(|(work, time)| (work * MS, time * MS)) {
            let mut requests = traffic(seed, work, 0.5);
            for request in &mut requests {
                request.priority = Priority::Normal;
            }
            let results = serve(
                requests,
                lag_limit(SERVER_MAX_LAG, time),
                (seed % 2 == 0).then_some(MS),
            );
            assert_eq!(
                percent_served(&results, Priority::Normal),
                100,
                "seed {seed}, {work:?}"
            );
        }
    }
}

#[test]
fn single_stall_rejects_nothing() {
    for seed in 100..110 {
        for stall in [300 * MS, 5000 * MS, 3_600_000 * MS] {
            // Short calls, so that those that pile up during the stall cause no overload.
            let mut requests = traffic(seed, MS / 100, 0.01);
            requests[1000].work = stall;
            let results = serve(
                requests,
                lag_limit(SERVER_MAX_LAG, 500 * MS),
                (seed % 2 == 0).then_some(MS),
            );
            assert!(
                results.iter().all(|(_, end)| end.is_some()),
                "seed {seed}, {stall:?}"
            );
        }
    }
}

#[test]
fn runtime_stall_counts_fully_as_lag_only_if_it_repeats() {
    let (start, mut lag) = (time::now(), LagTracker::default());
    let mut at = |millis| {
        lag.record_call(start + millis * MS, false, ProbeResult::default())
            .0
            .age
    };
    assert_eq!(at(0), Duration::ZERO);
    assert_eq!(at(1000), STALL_THRESHOLD);
    assert_eq!(at(4000), STALL_THRESHOLD + 1000 * MS);
    assert_eq!(at(60_000), 2 * STALL_THRESHOLD + 1000 * MS);
}

#[test]
fn task_that_never_yields_has_no_lag() {
    let (start, mut lag) = (time::now(), LagTracker::default());
    for call in 0..100 {
        let (lag, probe) =
            lag.record_call(start + call * 20 * MS, call > 0, ProbeResult::default());
        assert_eq!((lag.age, probe.is_some()), (Duration::ZERO, call == 0));
    }
}

#[test]
fn deadline_lowers_lag_limit_to_half_the_remaining_time() {
    for (time, limit) in [(0, 100), (150, 100), (500, 250), (60_000, 2000)] {
        assert_eq!(lag_limit(SERVER_MAX_LAG, time * MS), limit * MS);
    }
    assert_eq!(lag_limit(SERVER_MAX_LAG, Duration::MAX), SERVER_MAX_LAG);
    assert_eq!(lag_limit(20 * MS, 500 * MS), 20 * MS);
}

#[test]
fn lag_limit_is_restored_after_an_overload() {
    let (start, mut overload) = (time::now(), Overload::default());
    let mut rejects = |at, age| {
        let lag = Reading {
            age: age * MS,
            ..Reading::default()
        };
        overload.rejects(start + at * MS, lag, 200 * MS, Priority::Normal)
    };
    assert!(!rejects(0, 200) && rejects(0, 201));
    assert!(!rejects(999, 100) && rejects(999, 101));
    assert!(!rejects(1999, 200));
}

#[test]
fn keys_without_calls_take_no_memory() {
    let (mut keys, config) = (
        KeyCounts::default(),
        BulkheadConfig::default().key_concurrency(1),
    );
    for key in (0..100).map(CallerKey) {
        assert!(keys.enter(key, &config) && !keys.enter(key, &config));
        keys.leave(key);
    }
    assert!(keys.calls.is_empty());
}
