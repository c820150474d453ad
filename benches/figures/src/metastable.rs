//! A server that can stay down indefinitely after a stall of ten seconds: Bronson et al., HotOS
//! 2021.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::budget::{TokenBudget, TokenConfig};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use mainstay::retry::{ByClone, Jitter, RetryConfig, RetryLayer, Unlimited};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tokio::time::{Instant, sleep, sleep_until};
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use crate::chart::{self, Panel, Series};
use crate::page::PageTable;
use crate::sim::{self, Done};
use crate::stat::Stat;
use crate::table::Table;

const SEEDS: u64 = 5;
/// One second of the model on tokio's clock, whose timers are rounded to the millisecond.
const SECOND: Duration = Duration::from_secs(1000);
pub const SECONDS: usize = 200;
/// The server's capacity, and the calls offered, per second.
const CAPACITY: u32 = 300;
pub const OFFERED: u32 = 280;
pub const STALL: (u32, u32) = (30, 40);

#[derive(Clone, Copy)]
pub struct Variant {
    pub name: &'static str,
    pub retries: u32,
    pub budget: bool,
    pub drops: bool,
    /// The work for dropping a request, as a share of the work that the request needs.
    pub dropping: f64,
}

pub const fn variant(name: &'static str, retries: u32, budget: bool, drops: bool) -> Variant {
    Variant {
        name,
        retries,
        budget,
        drops,
        dropping: 0.0,
    }
}

const VARIANTS: [Variant; 7] = [
    variant("no retry", 0, false, false),
    variant("1 retry", 1, false, false),
    variant("3 retries", 3, false, false),
    variant("3 retries; budget", 3, true, false),
    variant("1 retry; expired work is dropped", 1, false, true),
    variant("3 retries; expired work is dropped", 3, false, true),
    variant("3 retries; budget; expired work is dropped", 3, true, true),
];

/// Periods in seconds, for which the summary contains the mean.
const PERIODS: [(usize, usize); 4] = [(10, 30), (45, 60), (80, 100), (150, 190)];

type Request = http::Request<()>;
type Calls = BoxCloneService<Request, (), BoxError>;

#[derive(Clone)]
struct Record {
    begun: Instant,
    /// Requests sent and successful calls, for each second.
    seconds: Arc<Mutex<[Vec<f64>; 2]>>,
}

impl Record {
    fn count(&self, which: usize) {
        let second = self.begun.elapsed().as_millis() / SECOND.as_millis();
        let second = usize::try_from(second).expect("few");
        let mut seconds = self.seconds.lock().expect("no panic");
        if let Some(count) = seconds[which].get_mut(second) {
            *count += 1.0;
        }
    }
}

/// Marks a request that has expired. It contains the share of work for dropping it.
#[derive(Clone, Copy)]
struct Expired(f64);

/// One worker with an unlimited FIFO queue.
fn server(variant: Variant, begun: Instant) -> Calls {
    let queue = BulkheadConfig::default()
        .concurrency(1)
        .queue(u32::MAX)
        .max_wait(Duration::MAX);
    let worker = service_fn(move |request: Request| async move {
        let (from, to) = (begun + STALL.0 * SECOND, begun + STALL.1 * SECOND);
        if (from..to).contains(&Instant::now()) {
            sleep_until(to).await;
        }
        let share = request.extensions().get();
        let share = share.map_or(1.0, |Expired(share)| *share);
        sleep((SECOND / CAPACITY).mul_f64(share)).await;
        Ok::<_, BoxError>(())
    });
    let queued = ServiceBuilder::new()
        .layer(BulkheadLayer::new("worker", queue).expect("the settings are in range"))
        .service(worker)
        .boxed_clone();
    if !variant.drops {
        return queued;
    }
    let deadline = DeadlineServerLayer::new("server", DeadlineServerConfig::default());
    let deadline = deadline.expect("the settings are in range");
    let dropped = queued.clone();
    ServiceBuilder::new()
        .map_result(move |result: Result<(), BoxError>| {
            let is_drop = result.is_err() && variant.dropping > 0.0;
            if is_drop {
                let mut request = Request::new(());
                request.extensions_mut().insert(Expired(variant.dropping));
                tokio::spawn(dropped.clone().oneshot(request));
            }
            result
        })
        .layer(deadline)
        .service(queued)
        .boxed_clone()
}

/// The client's stack and the network. Each attempt has a timeout of one second. The server
/// receives the deadline if it drops expired work.
fn client(server: Calls, variant: Variant, record: &Record, seed: u64) -> Calls {
    let sent = record.clone();
    let wire = service_fn(move |request: Request| {
        sent.count(0);
        let task = tokio::spawn(server.clone().oneshot(request));
        // Over the network, a rejection is a status like any other.
        async move { task.await?.map_err(|_| BoxError::from("503 or 504")) }
    });
    let limit = TimeoutConfig::default().limit(SECOND);
    let deadline = DeadlineClientLayer::new("server", DeadlineClientConfig::default().max(SECOND));
    let deadline = deadline.expect("the settings are in range");
    let config = RetryConfig::default()
        .attempts(variant.retries + 1)
        .base_delay(Duration::ZERO)
        .jitter(Jitter::None);
    let retry = RetryLayer::new("server", config).expect("the settings are in range");
    let retry = retry.replay(ByClone).rng(sim::rng(seed, 2));
    let retry = if variant.budget {
        // Each success earns a tenth of a retry. The budget starts with ten retries.
        let tenth = TokenConfig::default().capacity(100).cost(10).reward(1);
        retry.budget(TokenBudget::new(tenth).expect("the settings are in range"))
    } else {
        retry.budget(Unlimited)
    };
    ServiceBuilder::new()
        .layer(retry)
        .layer(TimeoutLayer::new("server", limit).expect("the limit is in range"))
        .option_layer(variant.drops.then_some(deadline))
        .service(wire)
        .boxed_clone()
}

pub async fn storm(variant: Variant, seed: u64) -> [Vec<f64>; 2] {
    let begun = Instant::now();
    let none = vec![0.0; SECONDS];
    let record = Record {
        begun,
        seconds: Arc::new(Mutex::new([none.clone(), none])),
    };
    let client = client(server(variant, begun), variant, &record, seed);
    let mut arrivals = sim::Arrivals::new(sim::rng(seed, 1), SECOND / OFFERED);
    while begun.elapsed() < SECOND * u32::try_from(SECONDS).expect("few") {
        arrivals.next().await;
        let (call, record) = (client.clone().oneshot(Request::new(())), record.clone());
        tokio::spawn(async move {
            if call.await.is_ok() {
                record.count(1);
            }
        });
    }
    let seconds = record.seconds.lock().expect("no panic");
    seconds.clone()
}

fn page_table(summary: &Table) -> PageTable {
    let mut table = PageTable::new(
        "Clients and server | Successes a second, from 10 s | From 45 s | From 80 s | From 150 s \
         | Requests a second, from 150 s",
    );
    for Variant { name, .. } in VARIANTS {
        let cell = |from: usize, measure| summary.cell(name, from as f64, measure, 0);
        let successes = PERIODS.map(|(from, _)| cell(from, "successes_per_s"));
        let requests = cell(150, "requests_per_s");
        table.row(name, successes.into_iter().chain([requests]));
    }
    table
}

pub fn draw(folder: &Path) -> Done {
    let mut course = Table::new("second", SEEDS);
    let mut summary = Table::new("from_second", SEEDS);
    let mut series = [Vec::new(), Vec::new()];
    for variant in VARIANTS {
        let runs = sim::each(SEEDS, move |seed| storm(variant, seed));
        for (which, measure) in ["requests_per_s", "successes_per_s"]
            .into_iter()
            .enumerate()
        {
            let points: Vec<_> = (0..SECONDS)
                .map(|at| {
                    (
                        at as f64 + 0.5,
                        Stat::of(runs.iter().map(|run| run[which][at])),
                    )
                })
                .collect();
            for (at, stat) in &points {
                course.row(variant.name, *at, measure, *stat);
            }
            for (from, to) in PERIODS {
                let mean = |run: &[Vec<f64>; 2]| {
                    run[which][from..to].iter().sum::<f64>() / (to - from) as f64
                };
                summary.row(
                    variant.name,
                    from as f64,
                    measure,
                    Stat::of(runs.iter().map(mean)),
                );
            }
            series[which].push(Series::new(variant.name, points));
        }
    }
    course.write(folder, "metastable-course")?;
    summary.write(folder, "metastable")?;
    page_table(&summary).write(folder, "metastable")?;
    let panel = |title, y, y_range, series| Panel {
        title,
        x: "time (s); the server stalls in the shaded time",
        y,
        y_range,
        logarithmic: false,
        x_logarithmic: false,
        dots: false,
        bands: false,
        series,
        shaded: vec![f64::from(STALL.0)..f64::from(STALL.1)],
    };
    let [sent, answered] = series;
    let panels = [
        panel(
            "Successful calls",
            "successful calls (1/s)",
            0.0..350.0,
            answered,
        ),
        panel(
            "Load on the server",
            "requests sent (1/s)",
            0.0..1300.0,
            sent,
        ),
    ];
    chart::write(folder, "metastable", &panels)
}
