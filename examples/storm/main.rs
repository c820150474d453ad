//! Compares two clients during an overload.
//!
//! An HTTP upstream with limited capacity runs through five phases: healthy, slow, 30 % errors,
//! stalled, and recovery. Two clients get the same traffic, each with its own upstream:
//!
//! - (a) a common client with a timeout and three immediate retries
//! - (b) a stack of bulkhead, retry with a budget, circuit breaker and timeout
//!
//! The stall is long enough to cause a metastable failure. When it ends, the upstream's queue is
//! full of work whose clients have given up, and the retries of (a) keep it full.
//!
//! While 30 % of the responses are errors, both clients recover nearly all of them, at 1.4 times
//! the load. The budget of (b) refunds each retry that succeeds. In the stall none succeeds, so it
//! allows only 20 % more requests.
//!
//! ```text
//! cargo run --release --example storm            # about 45 s
//! cargo run --release --example storm -- --json  # the last line is one JSON object
//! cargo run --release --example storm -- --svg docs/storm.svg  # the picture of the guide
//! ```

mod clients;
mod picture;
mod record;
mod report;
mod upstream;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};
use tower::BoxError;

use clients::Caller;
use record::{Record, STEP, STEPS};
use report::Report;
use upstream::{Condition, Upstream};

/// Calls per second for each client.
const OFFERED: u32 = 200;

/// The phases, and their duration in seconds.
const PHASES: [(&str, Condition, usize); 5] = [
    ("healthy", Condition::Healthy, 6),
    ("slow", Condition::Slow, 5),
    ("30% errors", Condition::Errors, 6),
    ("stall", Condition::Stalled, 8),
    ("recovery", Condition::Healthy, 20),
];

/// A client, its upstream and its results.
struct Contender {
    caller: Caller,
    upstream: Arc<Upstream>,
    record: Arc<Record>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let json = std::env::args().any(|argument| argument == "--json");
    let svg = svg_file()?;
    let seconds: usize = PHASES.iter().map(|(_, _, seconds)| seconds).sum();

    let (naive_upstream, naive_uri) = Upstream::start().await?;
    let (stack_upstream, stack_uri) = Upstream::start().await?;
    let (stack, breaker) = Caller::mainstay(stack_uri)?;
    let started = Instant::now();
    let record = || Arc::new(Record::new(started, seconds));
    let contenders = [
        Contender {
            caller: Caller::naive(naive_uri),
            upstream: naive_upstream,
            record: record(),
        },
        Contender {
            caller: stack,
            upstream: stack_upstream,
            record: record(),
        },
    ];

    let transitions = report::transitions(breaker.watch(), started);
    for contender in &contenders {
        offer(contender, started, seconds);
        count_received(contender, started, seconds);
    }

    println!("{OFFERED} calls per second for {seconds} s through each client");
    let report = Report::new(contenders.each_ref().map(|one| Arc::clone(&one.record)));
    let mut second: u32 = 0;
    for (phase, condition, length) in PHASES {
        for contender in &contenders {
            contender.upstream.set(condition);
        }
        for _ in 0..length {
            second += 1;
            // Slightly later, so that the last step of this second has been counted.
            sleep_until(started + Duration::from_secs(1) * second + Duration::from_millis(50))
                .await;
            report.progress(phase, second, &breaker);
        }
    }
    report.table(&transitions);
    if let Some(path) = svg {
        let mut text = String::new();
        picture::draw(&mut text, contenders.each_ref().map(|one| &*one.record))?;
        std::fs::write(path, text)?;
    }
    if json {
        println!("{}", report.json());
    }
    Ok(())
}

/// Returns the argument after `--svg`.
fn svg_file() -> Result<Option<String>, BoxError> {
    let mut arguments = std::env::args().skip_while(|argument| argument != "--svg");
    if arguments.next().is_none() {
        return Ok(None);
    }
    let file = arguments.next().ok_or("--svg needs the name of a file")?;
    Ok(Some(file))
}

/// Starts calls at a constant rate, independent of earlier calls.
fn offer(contender: &Contender, started: Instant, seconds: usize) {
    let caller = contender.caller.clone();
    let record = Arc::clone(&contender.record);
    tokio::spawn(async move {
        let mut ticks = interval_at(started, Duration::from_secs(1) / OFFERED);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
        for _ in 0..OFFERED as usize * seconds {
            ticks.tick().await;
            let mut caller = caller.clone();
            let record = Arc::clone(&record);
            let begun = Instant::now();
            record.offered(begun);
            tokio::spawn(async move {
                if caller.call().await {
                    let ended = Instant::now();
                    record.good(ended, ended - begun);
                }
            });
        }
    });
}

/// Records the upstream's request count at the end of each step.
fn count_received(contender: &Contender, started: Instant, seconds: usize) {
    let upstream = Arc::clone(&contender.upstream);
    let record = Arc::clone(&contender.record);
    tokio::spawn(async move {
        let mut before = upstream.received();
        let mut end = started;
        for _ in 0..seconds * STEPS {
            end += STEP;
            sleep_until(end).await;
            let received = upstream.received();
            record.received(end - STEP, received - before);
            before = received;
        }
    });
}
