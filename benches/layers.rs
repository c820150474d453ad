//! Prints the time that each layer adds to a call, beside tower's layer for the same job.
//!
//! `cargo bench` runs it. `cargo bench --bench patterns` has all cases, with their allocations.

#[expect(
    dead_code,
    unused_imports,
    unused_macros,
    reason = "the table has only the main cases"
)]
#[path = "cases/mod.rs"]
mod cases;

use std::time::Duration;

use cases::{AnswerLater as Inner, Case, breaker, bulkhead, floor, idempotency};
use cases::{rate, retry, stack, timeout, web};
use tokio::time::Instant;

const ROUNDS: usize = 2001;
/// A round is shorter than a time slice, so that a busy machine disturbs few rounds.
const CALLS: u32 = 100;

fn main() {
    let runtime = cases::runtime();
    // These two run calls on their own runtimes, so they are made outside of ours.
    let first = idempotency::mainstay_miss(Inner);
    let duplicate = idempotency::mainstay_hit(Inner);
    let _entered = runtime.enter();
    let bare = time(floor::service(Inner));
    let row = |name, ours, towers: Option<Duration>| {
        let added = |time: Duration| time.saturating_sub(bare).as_nanos().to_string();
        let towers = towers.map_or("-".to_owned(), added);
        println!("{name:<44}{:>9}{towers:>9}", added(ours));
    };

    println!("Nanoseconds that a layer adds to one successful call. Lower is better.\n");
    println!("{:<44}{:>9}{:>9}", "Layer", "mainstay", "tower");
    let towers = time(timeout::tower(Inner));
    row("timeout", time(timeout::mainstay(Inner)), Some(towers));
    let towers = time(retry::tower_backoff(Inner));
    row(
        "retry with backoff",
        time(retry::mainstay(Inner)),
        Some(towers),
    );
    let towers = time(bulkhead::tower(Inner));
    row("bulkhead", time(bulkhead::mainstay(Inner)), Some(towers));
    row(
        "circuit breaker",
        time(breaker::mainstay_time_window(Inner)),
        None,
    );
    let towers = time(stack::tower(Inner));
    let all = "these four together (tower: no breaker)";
    row(all, time(stack::mainstay(Inner)), Some(towers));
    row("rate limit", time(rate::mainstay(Inner)), None);
    let traced = time(web::mainstay_trace_both(Inner)) + bare;
    let traced = traced.saturating_sub(time(web::floor(Inner)));
    row("trace context, read and sent on", traced, None);
    row("idempotency in memory, a new key", time(first), None);
    row("idempotency in memory, a duplicate", time(duplicate), None);

    println!(
        "\nThe median of {ROUNDS} rounds of {CALLS} calls, on one thread, with no metrics recorder."
    );
    println!("The service waits once, as a call over a network does. \"-\": not compared.");
    println!("docs/benchmarks.md has the cost in a real server and client.");
}

/// Returns the median time of one call.
fn time(mut service: impl Case) -> Duration {
    let round = |_| {
        let start = Instant::now();
        for _ in 0..CALLS {
            assert!(cases::call(&mut service, 1), "the call succeeds");
        }
        start.elapsed() / CALLS
    };
    let mut rounds: Vec<_> = (0..ROUNDS).map(round).collect();
    rounds.sort_unstable();
    rounds[ROUNDS / 2]
}
