//! Runs the rule of the adaptive bulkhead in a model, beside the rules of other libraries.

#[path = "../../../src/bulkhead/gradient.rs"]
mod gradient;
mod mixes;
mod model;
mod rules;

use std::time::Duration;

use test_support::few_of;

use crate::lab::ms;
use gradient::{Gradient, Signal};
use model::{Model, Run};
use rules::{Clients, Failsafe, Gradient2, Ours, Rule};

/// Ten workers need 10 ms for a call, so their capacity is 1000 calls a second. Half as many
/// arrive.
const HEALTHY: Model = Model {
    workers: 10,
    takes: |_| ms(10),
    rate: |_| 500.0,
};

const OVERLOADED: Model = Model {
    rate: |_| 2000.0,
    ..HEALTHY
};

fn run(model: Model, from: u32, to: u32) -> (Run, f64) {
    let mut rule = Ours::new();
    let run = model.run(&mut rule, from, to);
    (run, rule.limit())
}

#[test]
fn latency_stays_low_at_twice_the_capacity() {
    let healthy = run(HEALTHY, 10, 60).0.latency(99);
    let later = Model {
        rate: |second| if second < 60 { 500.0 } else { 2000.0 },
        ..HEALTHY
    };
    for (name, model) in few_of([("from the start", OVERLOADED), ("later", later)]) {
        println!("overload {name}, healthy p99 {healthy:?}: answers a second, p50, p99, limit");
        let rules: [(_, Box<dyn Rule>); 3] = [
            ("Gradient2", Box::new(Gradient2::new())),
            ("failsafe-go", Box::new(Failsafe::new())),
            ("mainstay", Box::new(Ours::new())),
        ];
        for (rule_name, mut rule) in rules {
            let run = model.run(&mut *rule, 240, 300);
            let (goodput, p50, p99) = (run.goodput(), run.latency(50), run.latency(99));
            println!(
                "  {rule_name:16} {goodput:5.0} {p50:?} {p99:?} {:.0}",
                rule.limit()
            );
            if rule_name == "mainstay" {
                assert!(goodput >= 900.0, "{goodput}");
                assert!(p99 <= 3 * healthy, "{p99:?}, healthy {healthy:?}");
            }
        }
    }
}

/// Each client sees that its own lower limit does not shorten the queue.
#[test]
fn latency_stays_low_with_several_clients() {
    let shared = Model {
        workers: 100,
        takes: |_| ms(50),
        rate: |second| if second < 60 { 1000.0 } else { 4000.0 },
    };
    let healthy = run(shared, 10, 60).0.latency(99);
    for clients in few_of([2, 4, 16]) {
        let run = shared.run(&mut Clients::new(clients), 540, 600);
        let (goodput, p99) = (run.goodput(), run.latency(99));
        println!(
            "{clients} clients: {goodput:.0} answers a second, p99 {p99:?}, healthy {healthy:?}"
        );
        assert!(goodput >= 1800.0 && p99 <= 3 * healthy);
    }
}

/// The queue grows within the first window of each client. If that whole window set the baseline,
/// calls would take 800 ms.
#[test]
fn queue_is_short_if_several_clients_start_in_an_overload() {
    let shared = Model {
        workers: 10,
        takes: |_| ms(50),
        rate: |_| 400.0,
    };
    let run = shared.run(&mut Clients::new(4), 30, 180);
    let (goodput, median) = (run.goodput(), run.latency(50));
    println!("{goodput:.0} answers a second, median {median:?}");
    assert!(goodput >= 180.0 && median <= ms(500));
}

#[test]
fn capacity_of_a_much_slower_service_is_used_in_the_end() {
    let changes: [fn(u64) -> Duration; 3] = [
        |second| ms(if second < 30 { 30 } else { 100 }),
        |second| ms(if second < 30 { 12 } else { 100 }),
        |second| ms((12 + second).min(100)),
    ];
    for takes in few_of(changes) {
        let slower = Model {
            workers: 50,
            takes,
            rate: |_| 900.0,
        };
        let [early, late] = [90, 300].map(|from| run(slower, from, from + 60).0.goodput());
        println!("{early:.0}, then {late:.0} of 500");
        assert!(early >= 350.0 && late >= 450.0);
    }
}

#[test]
fn capacity_of_a_slower_service_is_used() {
    let slower = Model {
        takes: |second| if second < 30 { ms(10) } else { ms(25) },
        ..HEALTHY
    };
    let goodput = run(slower, 60, 120).0.goodput();
    assert!(goodput >= 360.0, "{goodput} of 400");
    let slow = Model {
        workers: 20,
        takes: |_| ms(200),
        rate: |_| 200.0,
    };
    let goodput = run(slow, 100, 300).0.goodput();
    assert!(goodput >= 90.0, "{goodput} of 100");
}

#[test]
fn limit_grows_to_what_a_large_service_needs() {
    let large = Model {
        workers: 100,
        takes: |_| ms(50),
        rate: |_| 1000.0,
    };
    let goodput = run(large, 0, 40).0.goodput();
    assert!(goodput >= 800.0, "{goodput} of 1000 in the first 40 s");
}

/// A probe that lowers the limit to measure the latency rejects calls of a healthy service.
#[test]
fn healthy_service_gets_every_call() {
    assert_eq!(run(HEALTHY, 10, 300).0.rejected, 0);
}

#[test]
fn lasting_overload_does_not_raise_the_limit() {
    let (_, after_a_minute) = run(OVERLOADED, 0, 60);
    let (_, later) = run(OVERLOADED, 0, 600);
    assert!(later <= 1.2 * after_a_minute, "{after_a_minute}, {later}");
}

#[test]
fn hanging_service_gets_the_smallest_limit_and_recovers() {
    let hangs = Model {
        takes: |second| {
            if (30..150).contains(&second) {
                ms(100_000)
            } else {
                ms(10)
            }
        },
        ..HEALTHY
    };
    let mut rule = Ours::with_min(4);
    hangs.run(&mut rule, 0, 150);
    assert!(rule.limit() <= 4.0, "{}", rule.limit());
    let goodput = run(hangs, 180, 240).0.goodput();
    assert!(goodput >= 490.0, "{goodput} of 500");
}

/// The baseline is wrong because the service was 20 times as fast at first.
#[test]
fn wrong_baseline_is_corrected_at_the_smallest_limit() {
    let faster = Model {
        takes: |second| if second < 60 { ms(1) } else { ms(20) },
        rate: |_| 400.0,
        ..HEALTHY
    };
    let goodput = run(faster, 180, 240).0.goodput();
    assert!(goodput >= 360.0, "{goodput} of 400");
}

/// With two workers the durations vary so much that a lower limit can seem to have no effect.
#[test]
fn overload_of_a_small_service_does_not_become_the_baseline() {
    let small = Model {
        workers: 2,
        rate: |second| if second < 60 { 100.0 } else { 400.0 },
        ..HEALTHY
    };
    let healthy = run(small, 10, 60).0.latency(99);
    assert!(run(small, 540, 600).0.latency(99) <= 3 * healthy);
}

#[test]
fn slowly_rising_load_does_not_become_the_baseline() {
    let rising = Model {
        rate: |second| 500.0 + 4.0 * Duration::from_secs(second).as_secs_f64(),
        ..HEALTHY
    };
    let healthy = run(HEALTHY, 10, 60).0.latency(99);
    assert!(run(rising, 240, 300).0.latency(99) <= 2 * healthy);
}

#[test]
fn slower_service_with_spare_capacity_gets_every_call_again() {
    let slower = Model {
        workers: 1000,
        takes: |second| if second < 30 { ms(20) } else { ms(100) },
        ..HEALTHY
    };
    assert_eq!(run(slower, 40, 100).0.rejected, 0);
}

/// Begins a window of calls in this second, with 20 in flight.
fn begin(rule: &mut Gradient, second: u64) -> Vec<gradient::Sample> {
    std::iter::from_fn(|| rule.begin(20, ms(1000 * second))).collect()
}

/// Records a window of calls. Two of three end with `signal`, and the others succeed.
fn record(rule: &mut Gradient, second: u64, signal: Signal) {
    for (number, sample) in begin(rule, second).into_iter().enumerate() {
        let (signal, takes) = match (number % 3, signal) {
            (0, _) | (_, Signal::Success) => (Signal::Success, 10),
            _ => (signal, 1),
        };
        rule.end(sample, signal, ms(1000 * second + takes));
    }
}

#[test]
fn call_from_before_a_decision_is_not_a_sample() {
    let mut rule = Gradient::new(4, 200);
    let old = rule.begin(20, ms(1000)).unwrap();
    record(&mut rule, 1, Signal::Success);
    for _ in 0..1000 {
        rule.end(old, Signal::Overload, ms(9000));
    }
    record(&mut rule, 10, Signal::Success);
    assert_eq!(rule.limit(), 200);
}

#[test]
fn fast_rejections_of_the_service_lower_the_limit() {
    let mut rule = Gradient::new(4, 200);
    record(&mut rule, 1, Signal::Success);
    record(&mut rule, 2, Signal::Other);
    assert_eq!(rule.limit(), 200);
    for second in 3..50 {
        record(&mut rule, second, Signal::Overload);
    }
    assert_eq!(rule.limit(), 4);
    for second in 50..60 {
        record(&mut rule, second, Signal::Success);
    }
    assert_eq!(rule.limit(), 40, "twice the calls in flight");
}

#[test]
fn calls_that_never_end_do_not_stop_the_decisions() {
    let mut rule = Gradient::new(4, 200);
    assert_eq!(begin(&mut rule, 1).len(), 50);
    record(&mut rule, 61, Signal::Overload);
    assert!(rule.limit() < 20);
}

#[test]
fn limit_stays_in_its_range() {
    let mut rule = Gradient::new(8, 1);
    assert_eq!(rule.limit(), 1);
    rule.set_range(1, u32::MAX);
    rule.double_limit();
    assert_eq!(rule.limit(), u32::MAX);
    record(&mut rule, 1, Signal::Overload);
    rule.set_range(30, 50);
    assert_eq!(rule.limit(), 30);
}
