//! A load test of all layers over real connections with network faults. It detects leaks and wrong
//! responses.
//!
//! ```text
//! cargo run --release -p mainstay-rigs --bin soak                     # ten seconds
//! cargo run --release -p mainstay-rigs --bin soak -- --seconds 600    # a longer run
//! cargo run --release -p mainstay-rigs --bin soak -- --seed 7         # other faults
//! cargo run --release -p mainstay-rigs --bin soak -- --json           # ends with one JSON object
//! ```
//!
//! ```text
//! client: key, bulkhead, retry, breaker, timeout, trace, deadline, body timeout, hyper
//!    │
//! proxy: delays, resets, half-closed connections, garbage responses, stalls in headers and body
//!    │
//! server: axum, respond, trace, deadline, bulkhead, timeout, idempotency, handler
//! ```
//!
//! All three run in this process, on loopback. Callers send the next request as soon as they have a
//! response. Some cancel requests, and some send two copies of a request at the same time. Every
//! two seconds there is a storm, in which most exchanges fail, so that the circuit opens.
//!
//! # Checks
//! - A response belongs to its request: it has the same nonce and trace, and every byte of its body
//!   is correct.
//! - A key has exactly one effect, however often its request was sent.
//! - The injected faults explain every failure. No more calls fail than connections were cut.
//! - A call ends soon after its deadline at the latest.
//! - 20 times per second: tasks, file descriptors and resident memory stay close to their values in
//!   the warm-up. Probes and keys stay within their configured limits. Keys are counted only every
//!   five seconds: counting them removes expired keys, which the store must do by itself.
//! - At the end: there are no more tasks and file descriptors than before the load, and no permit,
//!   probe, execution or key is left.
//!
//! The program fails if a check fails. The fault of an exchange depends on the seed, the connection
//! and the number of the exchange on it. The same seed therefore repeats the faults, but the
//! scheduler decides which request each fault affects.

mod caller;
mod client;
mod counters;
mod faults;
mod ledger;
mod monitor;
mod proxy;
mod server;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tower::BoxError;

use caller::Caller;
use client::Client;
use counters::Counters;
use faults::Faults;
use ledger::Ledger;
use monitor::{ResourceMonitor, Sources};
use server::Server;

/// The number of concurrent callers.
const CALLERS: u64 = 64;
/// The deadline of a call.
const CALL: Duration = Duration::from_millis(600);
/// How long the server keeps a key. No request of a call may be in flight after this time.
const RETENTION: Duration = Duration::from_secs(3);
/// The capacity of the key store.
const KEYS_MAX: usize = 100_000;
/// The highest number of concurrent probes.
const PROBES_MAX: u8 = 5;
/// The interval of the checks.
const TICK: Duration = Duration::from_millis(50);
/// The time for all work to end after the last call.
const SETTLE: Duration = Duration::from_secs(10);

struct Arguments {
    seconds: u64,
    seed: u64,
    json: bool,
}

impl Arguments {
    fn read() -> Result<Self, BoxError> {
        let mut read = Self {
            seconds: 10,
            seed: 1,
            json: false,
        };
        let mut given = std::env::args().skip(1);
        while let Some(argument) = given.next() {
            let mut number = || given.next().ok_or(format!("{argument} needs a number"));
            match argument.as_str() {
                "--json" => read.json = true,
                "--seconds" => read.seconds = number()?.parse()?,
                "--seed" => read.seed = number()?.parse()?,
                other => return Err(format!("unknown argument: {other}").into()),
            }
        }
        if read.seconds < 5 {
            return Err("--seconds must be at least 5, to include the warm-up".into());
        }
        Ok(read)
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::read()?;
    let counters = Counters::default();
    let ledger = Ledger::new(CALLERS);
    let server = Server::start(ledger.clone(), counters.clone()).await?;
    let proxy = proxy::start(
        server.address,
        Faults::new(arguments.seed),
        counters.clone(),
    )
    .await?;
    // Tasks and descriptors that exist now are not leaks.
    let mut monitor = ResourceMonitor::before(Duration::from_secs(arguments.seconds))?;
    let client = Client::new(proxy)?;
    let sources = Sources {
        client: client.bulkhead.clone(),
        circuit: client.circuit.clone(),
        server: server.bulkhead,
        keys: server.keys,
        store: server.store,
    };

    let (seconds, seed) = (arguments.seconds, arguments.seed);
    println!("{seconds} s, seed {seed}, {CALLERS} callers");
    load(
        client,
        &ledger,
        &counters,
        &mut monitor,
        &sources,
        &arguments,
    )
    .await?;
    settle(&mut monitor, &sources).await?;

    counters.print();
    monitor.print();
    let growth = monitor.growth();
    let excess_lost_calls = counters.excess_lost_calls();
    if arguments.json {
        println!("{}", counters.json(&growth));
    }
    let mut faults = growth.faults();
    faults.extend(excess_lost_calls);
    if counters.wrong_count() > 0 {
        faults.push(format!("{} results were wrong", counters.wrong_count()));
    }
    if counters.successes() == 0 {
        faults.push("no call succeeded, so the load proves nothing".into());
    }
    if faults.is_empty() {
        return Ok(());
    }
    Err(faults.join("; ").into())
}

/// Runs the callers until the end of the load, and samples all resources meanwhile.
async fn load(
    client: Client,
    ledger: &Ledger,
    counters: &Counters,
    monitor: &mut ResourceMonitor,
    sources: &Sources,
    arguments: &Arguments,
) -> Result<(), BoxError> {
    let end = Instant::now() + Duration::from_secs(arguments.seconds);
    let client = Arc::new(client);
    let mut callers = JoinSet::new();
    for number in 0..CALLERS {
        let (client, ledger) = (Arc::clone(&client), ledger.clone());
        let caller = Caller::new(number, arguments.seed, client, ledger, counters.clone());
        callers.spawn(caller.run(end));
    }
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while Instant::now() < end {
        ticks.tick().await;
        monitor.sample(sources, counters)?;
    }
    while let Some(ended) = callers.join_next().await {
        ended?;
    }
    // The last clone of the client is dropped here, with its connections.
    Ok(())
}

/// Waits until all resources of the load are released, up to `SETTLE`.
async fn settle(monitor: &mut ResourceMonitor, sources: &Sources) -> Result<(), BoxError> {
    let end = Instant::now() + SETTLE;
    while !monitor.after(sources)? && Instant::now() < end {
        sleep(TICK).await;
    }
    Ok(())
}
