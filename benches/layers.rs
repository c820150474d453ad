//! Prints the time that each layer adds to a call, beside tower's layer for the same task.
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
#[path = "cases/rounds.rs"]
mod rounds;

use cases::{AnswerLater as Inner, Case, breaker, bulkhead, floor, idempotency};
use cases::{rate, retry, stack, timeout, web};
use rounds::{CALLS, ROUNDS, Subject, measure_in_turns};

struct Row {
    name: &'static str,
    /// The service without the layer.
    bare: Subject,
    mainstay: Subject,
    tower: Option<Subject>,
}

impl Row {
    fn new(name: &'static str, mainstay: impl Case + 'static) -> Self {
        Self {
            name,
            bare: Subject::new(floor::service(Inner)),
            mainstay: Subject::new(mainstay),
            tower: None,
        }
    }

    fn bare(mut self, bare: impl Case + 'static) -> Self {
        self.bare = Subject::new(bare);
        self
    }

    fn tower(mut self, tower: impl Case + 'static) -> Self {
        self.tower = Some(Subject::new(tower));
        self
    }

    fn subjects(&mut self) -> impl Iterator<Item = &mut Subject> {
        let always = [&mut self.bare, &mut self.mainstay];
        always.into_iter().chain(&mut self.tower)
    }

    fn print(&self) {
        let added = |subject: &Subject| format!("{:.0}", subject.added_to(&self.bare));
        let tower = self.tower.as_ref().map_or("-".to_owned(), added);
        println!("{:<44}{:>9}{tower:>9}", self.name, added(&self.mainstay));
    }
}

fn main() {
    let runtime = cases::runtime();
    // These two run calls on their own runtimes, so they are made outside of ours.
    let first = idempotency::mainstay_miss(Inner);
    let duplicate = idempotency::mainstay_hit(Inner);
    let _entered = runtime.enter();
    let four = "these four together (tower: no breaker)";
    let trace = "trace context, read and sent on";
    let mut rows = [
        Row::new("timeout", timeout::mainstay(Inner)).tower(timeout::tower(Inner)),
        Row::new("retry with backoff", retry::mainstay(Inner)).tower(retry::tower_backoff(Inner)),
        Row::new("bulkhead", bulkhead::mainstay(Inner)).tower(bulkhead::tower(Inner)),
        Row::new("circuit breaker", breaker::mainstay_time_window(Inner)),
        Row::new(four, stack::mainstay(Inner)).tower(stack::tower(Inner)),
        Row::new("rate limit", rate::mainstay(Inner)),
        Row::new(trace, web::mainstay_trace_both(Inner)).bare(web::floor(Inner)),
        Row::new("idempotency in memory, a new key", first),
        Row::new("idempotency in memory, a duplicate", duplicate),
    ];

    println!("Nanoseconds that a layer adds to one successful call. Lower is better.\n");
    measure_in_turns(rows.iter_mut().flat_map(Row::subjects));
    println!("{:<44}{:>9}{:>9}", "Layer", "mainstay", "tower");
    rows.iter().for_each(Row::print);

    println!(
        "\nThe median of {ROUNDS} rounds of {CALLS} calls. All cells take turns on one thread."
    );
    println!("The service waits once, as a call over a network does. \"-\": not compared.");
    println!("There is no metrics recorder, and no subscriber of `tracing`.");
    println!("docs/benchmarks.md has the cost in a real server and client.");
}
