//! A chain of five services with separate timeouts, which becomes slow.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use mainstay::retry::{ByClone, RetryConfig, RetryLayer, Unlimited};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Rng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use crate::chart::{self, Panel, Series};
use crate::page::PageTable;
use crate::sim::{self, Done};
use crate::stat::Stat;
use crate::table::Table;

const SEEDS: u64 = 10;
const CALLS: usize = 1000;
const HOPS: u64 = 5;
/// The time that the user waits, and the timeout of each hop for the next one.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Variant {
    name: &'static str,
    attempts: u32,
    propagates: bool,
}

const VARIANTS: [Variant; 4] = [
    Variant {
        name: "1 attempt a hop; a timeout of 1 s at each",
        attempts: 1,
        propagates: false,
    },
    Variant {
        name: "2 attempts a hop; a timeout of 1 s at each",
        attempts: 2,
        propagates: false,
    },
    Variant {
        name: "1 attempt a hop; deadlines are propagated",
        attempts: 1,
        propagates: true,
    },
    Variant {
        name: "2 attempts a hop; deadlines are propagated",
        attempts: 2,
        propagates: true,
    },
];

type Request = http::Request<()>;
type Hop = BoxCloneService<Request, (), BoxError>;

/// A period of work in one of the hops.
#[derive(Clone, Copy)]
struct Period {
    from: Instant,
    to: Instant,
}

/// All work that one user call caused.
type WorkLog = Arc<Mutex<Vec<Period>>>;

/// Records its period of work when it ends, also if it is dropped.
struct WorkTimer {
    from: Instant,
    log: WorkLog,
}

impl Drop for WorkTimer {
    fn drop(&mut self) {
        let (from, to) = (self.from, Instant::now());
        self.log.lock().expect("no panic").push(Period { from, to });
    }
}

/// The connection between two hops: the caller's timeout and retries, and the network.
///
/// A server continues in its own task after its caller has disconnected, because it does not
/// notice.
fn client(server: Hop, variant: Variant, rng: Rng) -> Hop {
    let limit = TimeoutConfig::default().limit(TIMEOUT);
    let retry = RetryConfig::default().attempts(variant.attempts);
    let retry = RetryLayer::new("next", retry).expect("the settings are in range");
    let wire = service_fn(move |request: Request| {
        let task = tokio::spawn(server.clone().oneshot(request));
        // Over the network, a rejection is a status like any other.
        async move { task.await?.map_err(|_| BoxError::from("503 or 504")) }
    });
    let client = DeadlineClientLayer::new("next", DeadlineClientConfig::default());
    let client = variant
        .propagates
        .then_some(client.expect("the settings are in range"));
    ServiceBuilder::new()
        .layer(retry.replay(ByClone).budget(Unlimited).rng(rng))
        .layer(TimeoutLayer::new("next", limit).expect("the limit is in range"))
        .option_layer(client)
        .service(wire)
        .boxed_clone()
}

/// A server that works, and then calls the next one, if there is one.
fn server(next: Option<Hop>, variant: Variant, mean: Duration, rng: Rng) -> Hop {
    let handler = service_fn(move |request: Request| {
        let next = next.clone();
        let log = request
            .extensions()
            .get::<WorkLog>()
            .expect("every request has a log");
        let log = Arc::clone(log);
        let took = sim::exponential(&rng, mean);
        async move {
            let from = Instant::now();
            let timer = WorkTimer {
                from,
                log: Arc::clone(&log),
            };
            sleep(took).await;
            drop(timer);
            match next {
                Some(next) => next.oneshot(request_with(log)).await,
                None => Ok(()),
            }
        }
    });
    let layer = DeadlineServerLayer::new("server", DeadlineServerConfig::default());
    let layer = variant
        .propagates
        .then_some(layer.expect("the settings are in range"));
    ServiceBuilder::new()
        .option_layer(layer)
        .service(handler)
        .boxed_clone()
}

/// Creates a request whose work is recorded in `log` by all hops.
fn request_with(log: WorkLog) -> Request {
    let mut request = Request::new(());
    request.extensions_mut().insert(log);
    request
}

/// The chain as the user calls it: with one attempt, and a time limit.
fn chain(variant: Variant, mean: Duration, seed: u64) -> Hop {
    let mut chain: Option<Hop> = None;
    for hop in 0..HOPS {
        let server = server(chain, variant, mean, sim::rng(seed, 10 + hop));
        chain = Some(client(server, variant, sim::rng(seed, 20 + hop)));
    }
    let limit = TimeoutConfig::default().limit(TIMEOUT);
    ServiceBuilder::new()
        .layer(TimeoutLayer::new("user", limit).expect("the limit is in range"))
        .service(chain.expect("there are hops"))
        .boxed_clone()
}

/// Returns the seconds of work, the part of them after the user had gone, and whether the call
/// succeeded.
async fn call(chain: Hop) -> (f64, f64, bool) {
    let log = WorkLog::default();
    let request = request_with(Arc::clone(&log));
    let waits = Deadline::within(TIMEOUT);
    let answered = waits.scope(chain.oneshot(request)).await.is_ok();
    let gone = Instant::now();
    sleep(Duration::from_secs(600)).await; // until all remaining work has ended
    let log = log.lock().expect("no panic");
    let seconds = |from: Instant, to: Instant| to.saturating_duration_since(from).as_secs_f64();
    let all = log.iter().map(|work| seconds(work.from, work.to)).sum();
    let late = log
        .iter()
        .map(|work| seconds(work.from.max(gone), work.to))
        .sum();
    (all, late, answered)
}

/// Returns the work per call, the part of it after the user had gone, and the success rate in
/// percent.
async fn calls(variant: Variant, mean: Duration, seed: u64) -> (f64, f64, f64) {
    let mut set = JoinSet::new();
    let chain = chain(variant, mean, seed);
    for _ in 0..CALLS {
        set.spawn(call(chain.clone()));
    }
    let ended = set.join_all().await;
    let count = ended.len() as f64;
    let all = ended.iter().map(|call| call.0).sum::<f64>() / count;
    let late = ended.iter().map(|call| call.1).sum::<f64>() / count;
    let answered = ended.iter().filter(|call| call.2).count() as f64;
    (all, late, 100.0 * answered / count)
}

fn summary(table: &Table) -> PageTable {
    let mut summary = PageTable::new(
        "Clients | 500 ms a hop: work for each call (s) | Wasted part (s) \
         | 200 ms a hop: successes (%)",
    );
    for Variant { name, .. } in VARIANTS {
        let cells = [
            table.cell(name, 500.0, "work_s_per_call", 2),
            table.cell(name, 500.0, "wasted_s_per_call", 2),
            table.cell(name, 200.0, "success_percent", 1),
        ];
        summary.row(name, cells);
    }
    summary
}

pub fn draw(folder: &Path) -> Done {
    let mut table = Table::new("work_ms_a_hop", SEEDS);
    let (mut wasted, mut good) = (Vec::new(), Vec::new());
    for variant in VARIANTS {
        let (mut late, mut answers) = (Vec::new(), Vec::new());
        for mean in [50, 100, 150, 200, 300, 400, 500, 600, 800, 1000] {
            let work = Duration::from_millis(mean);
            let runs: Vec<_> = (1..=SEEDS)
                .map(|seed| sim::run(move || calls(variant, work, seed)))
                .collect();
            let x = mean as f64;
            let all = Stat::of(runs.iter().map(|run| run.0));
            let waste = Stat::of(runs.iter().map(|run| run.1));
            let share = Stat::of(runs.iter().map(|run| 100.0 * run.1 / run.0));
            let answered = Stat::of(runs.iter().map(|run| run.2));
            table.row(variant.name, x, "work_s_per_call", all);
            table.row(variant.name, x, "wasted_s_per_call", waste);
            table.row(variant.name, x, "wasted_percent", share);
            table.row(variant.name, x, "success_percent", answered);
            late.push((x, waste));
            answers.push((x, answered));
        }
        wasted.push(Series::new(variant.name, late));
        good.push(Series::new(variant.name, answers));
    }
    table.write(folder, "cascade")?;
    summary(&table).write(folder, "cascade")?;
    let panel = |title, y, y_range, series| Panel {
        title,
        x: "mean work at each hop (ms)",
        y,
        y_range,
        logarithmic: false,
        x_logarithmic: false,
        dots: true,
        bands: true,
        series,
        shaded: vec![],
    };
    let panels = [
        panel(
            "Work for users who have gone",
            "wasted work per call (s)",
            0.0..22.0,
            wasted,
        ),
        panel(
            "Calls that succeed within 1 s",
            "successful calls (%)",
            0.0..100.0,
            good,
        ),
    ];
    chart::write(folder, "cascade", &panels)
}
