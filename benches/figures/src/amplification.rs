//! Shows how retries at every level multiply a request, and which settings prevent it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use mainstay::retry::{Nested, RetryConfig, RetryLayer, Unlimited};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use crate::chart::{self, Panel, Series};
use crate::page::PageTable;
use crate::sim::{self, Done};
use crate::stat::Stat;
use crate::table::Table;

const SEEDS: u64 = 5;
/// The number of user calls, and their mean interval: 500 a second for 10 s.
const CALLS: u32 = 5000;
const APART: Duration = Duration::from_millis(2);
const HOPS: [u32; 5] = [1, 2, 3, 4, 5];

/// A name, whether each layer has a budget, and the setting for nested retries.
const VARIANTS: [(&str, bool, Nested); 4] = [
    ("3 attempts at each hop", false, Nested::Retry),
    ("a budget at each hop (default: 20 %)", true, Nested::Retry),
    (
        "only the outermost layer retries",
        false,
        Nested::PassThrough,
    ),
    ("both (default)", true, Nested::PassThrough),
];

type Hop = BoxCloneService<(), (), BoxError>;

/// The results of one run, per user call.
#[derive(Clone, Copy)]
struct Load {
    requests: f64,
    answered: f64,
}

fn hops(bottom: Hop, count: u32, (budget, nested): (bool, Nested), seed: u64) -> Hop {
    (0..count).fold(bottom, |inner, hop| {
        let config = RetryConfig::default()
            .base_delay(Duration::from_millis(10))
            .nested(nested);
        let layer = RetryLayer::new("hop", config).expect("the settings are in range");
        let layer = layer.rng(sim::rng(seed, 10 + u64::from(hop)));
        let layer = if budget {
            layer
        } else {
            layer.budget(Unlimited)
        };
        ServiceBuilder::new()
            .layer(layer)
            .service(inner)
            .boxed_clone()
    })
}

async fn load(count: u32, variant: (bool, Nested), failing: f64, seed: u64) -> Load {
    let requests = Arc::new(AtomicU32::new(0));
    let mut arrivals = sim::Arrivals::new(sim::rng(seed, 1), APART);
    let faults = sim::rng(seed, 2);
    let counted = Arc::clone(&requests);
    let bottom = service_fn(move |()| {
        // Ordering: Relaxed, because there is only one thread.
        counted.fetch_add(1, Ordering::Relaxed);
        let fails = sim::chance(&faults, failing);
        async move {
            sleep(Duration::from_millis(5)).await;
            if fails {
                Err("down".into())
            } else {
                Ok::<_, BoxError>(())
            }
        }
    });
    let service = hops(bottom.boxed_clone(), count, variant, seed);
    let mut set = JoinSet::new();
    for _ in 0..CALLS {
        arrivals.next().await;
        set.spawn(service.clone().oneshot(()));
    }
    let ended = set.join_all().await;
    let answered = ended.iter().filter(|result| result.is_ok()).count();
    Load {
        requests: f64::from(requests.load(Ordering::Relaxed)) / f64::from(CALLS),
        answered: f64::from(u32::try_from(answered).expect("few")) / f64::from(CALLS),
    }
}

/// Returns the requests per call and the success rate in percent, over all seeds.
fn runs(count: u32, variant: (bool, Nested), failing: f64) -> (Option<Stat>, Option<Stat>) {
    let runs: Vec<Load> = (1..=SEEDS)
        .map(|seed| sim::run(move || load(count, variant, failing, seed)))
        .collect();
    let requests = Stat::of(runs.iter().map(|run| run.requests));
    (
        requests,
        Stat::of(runs.iter().map(|run| 100.0 * run.answered)),
    )
}

fn summary(depth: &Table, share: &Table) -> PageTable {
    let mut summary = PageTable::new(
        "Retries | Requests for each call if all fail: 1 hop | 3 hops | 5 hops \
         | Successes if 30 % fail: 3 hops (%)",
    );
    for (name, ..) in VARIANTS {
        let requests = [1.0, 3.0, 5.0].map(|hops| depth.cell(name, hops, "requests_per_call", 2));
        let successes = share.cell(name, 30.0, "success_percent", 1);
        summary.row(name, requests.into_iter().chain([successes]));
    }
    summary
}

pub fn draw(folder: &Path) -> Done {
    let mut depth = Table::new("hops", SEEDS);
    let mut share = Table::new("failing_percent", SEEDS);
    let (mut deep, mut wide, mut good) = (Vec::new(), Vec::new(), Vec::new());
    for (name, budget, nested) in VARIANTS {
        let mut points = Vec::new();
        for count in HOPS {
            let (requests, _) = runs(count, (budget, nested), 1.0);
            depth.row(name, f64::from(count), "requests_per_call", requests);
            points.push((f64::from(count), requests));
        }
        deep.push(Series::new(name, points));
        let (mut points, mut answers) = (Vec::new(), Vec::new());
        for tenth in 0..=10 {
            let (requests, answered) = runs(3, (budget, nested), f64::from(tenth) / 10.0);
            let x = f64::from(tenth * 10);
            share.row(name, x, "requests_per_call", requests);
            share.row(name, x, "success_percent", answered);
            points.push((x, requests));
            answers.push((x, answered));
        }
        wide.push(Series::new(name, points));
        good.push(Series::new(name, answers));
    }
    depth.write(folder, "amplification-hops")?;
    share.write(folder, "amplification-share")?;
    summary(&depth, &share).write(folder, "amplification")?;
    let panel = |title, x, y, y_range, logarithmic, series| Panel {
        title,
        x,
        y,
        y_range,
        logarithmic,
        x_logarithmic: false,
        dots: true,
        series,
        bands: true,
        shaded: vec![],
    };
    let requests = "requests at the bottom per call";
    let failing = "requests that fail (%)";
    let panels = [
        panel(
            "Everything fails",
            "hops that retry",
            requests,
            0.8..400.0,
            true,
            deep,
        ),
        panel(
            "Three hops, load",
            failing,
            requests,
            0.8..100.0,
            true,
            wide,
        ),
        panel(
            "Three hops, successes",
            failing,
            "successful calls (%)",
            0.0..100.0,
            false,
            good,
        ),
    ];
    chart::write(folder, "amplification", &panels)
}
