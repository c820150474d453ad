//! Sends ordinary traffic through the stacks of this crate and of others.
//!
//! The scenarios are those of `tests/traffic`: the named ones, and those that it generates from
//! seeds.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use crate::generated::clients::{
    ADAPTIVE, BARE, Client, HEDGE, NO_RETRY_OF_TIMEOUTS, QUOTA, RECOMMENDED, THROTTLE,
};
use crate::generated::traffic::Arrivals;
use crate::generated::{self, Compared, FIRST_SEED, LOSS, Traffic};
use crate::http_peers::{Settings, Threshold, seatbelt, tower_resilience};
use crate::lab::stacks::{self, Stack};
use crate::lab::{self, Report};
use crate::page::PageTable;
use crate::sim::Done;

const OUR_THRESHOLD: Settings = Settings::with(Threshold::Ours);
const NO_BREAKER: Settings = Settings::with(Threshold::NoBreaker);

/// The stacks of the named scenarios.
const STACKS: [(&str, Stack); 6] = [
    ("timeout only", stacks::BARE),
    ("mainstay", stacks::RECOMMENDED),
    (
        "tower-resilience",
        only_client(|remote, _| tower_resilience(remote, LIMIT, Settings::DEFAULT)),
    ),
    (
        "tower-resilience at 90 %",
        only_client(|remote, _| tower_resilience(remote, LIMIT, OUR_THRESHOLD)),
    ),
    (
        "seatbelt",
        only_client(|remote, rng| seatbelt(remote, LIMIT, Settings::DEFAULT, &rng)),
    ),
    (
        "seatbelt at 90 %",
        only_client(|remote, rng| seatbelt(remote, LIMIT, OUR_THRESHOLD, &rng)),
    ),
];

const fn only_client(client: fn(lab::Remote, mainstay::Rng) -> lab::Remote) -> Stack {
    Stack {
        client,
        server: |handler| handler,
    }
}

/// Returns the [`Client`] of a peer with these settings.
macro_rules! peer {
    (tower_resilience, $settings:expr) => {
        |remote, traffic, _| tower_resilience(remote, timeout(traffic), $settings)
    };
    (seatbelt, $settings:expr) => {
        |remote, traffic, rng| seatbelt(remote, timeout(traffic), $settings, &rng)
    };
}

fn timeout(traffic: &Traffic) -> Duration {
    Duration::from_secs_f64(traffic.timeout)
}

/// [`RECOMMENDED`] without its preset, which it chooses by the arrivals.
const DEFAULT: Client = |remote, traffic, rng| {
    let steady = Traffic {
        arrivals: Arrivals::Steady(1.0),
        ..*traffic
    };
    RECOMMENDED(remote, &steady, rng)
};

/// The columns of the generated scenarios.
const CLIENTS: [(&str, Client); 6] = [
    ("mainstay", DEFAULT),
    ("mainstay with `Preset::Batch`", RECOMMENDED),
    (
        "tower-resilience",
        peer!(tower_resilience, Settings::DEFAULT),
    ),
    (
        "tower-resilience at 90 %",
        peer!(tower_resilience, OUR_THRESHOLD),
    ),
    ("seatbelt", peer!(seatbelt, Settings::DEFAULT)),
    ("seatbelt at 90 %", peer!(seatbelt, OUR_THRESHOLD)),
];

/// The position of [`RECOMMENDED`] in [`CLIENTS`].
const RECOMMENDED_COLUMN: usize = 1;

/// Clients with one further change, which shows the effect of that change.
const VARIANTS: [(&str, Client); 7] = [
    (
        "mainstay with `Preset::Batch`, and no retry after a timeout",
        NO_RETRY_OF_TIMEOUTS,
    ),
    (
        "tower-resilience at 90 %, open for 250 ms",
        peer!(tower_resilience, OUR_THRESHOLD.opening_briefly()),
    ),
    (
        "tower-resilience at 90 %, which also retries POSTs",
        peer!(tower_resilience, OUR_THRESHOLD.retrying_posts()),
    ),
    (
        "tower-resilience without a breaker",
        peer!(tower_resilience, NO_BREAKER),
    ),
    (
        "seatbelt at 90 %, open for 250 ms, with one probe",
        peer!(seatbelt, OUR_THRESHOLD.opening_briefly()),
    ),
    (
        "seatbelt at 90 %, which also retries POSTs",
        peer!(seatbelt, OUR_THRESHOLD.retrying_posts()),
    ),
    ("seatbelt without a breaker", peer!(seatbelt, NO_BREAKER)),
];

const OPTIONAL: [(&str, Client); 4] = [
    ("hedge", HEDGE),
    ("quota", QUOTA),
    ("throttle", THROTTLE),
    ("adaptive limit", ADAPTIVE),
];

const SCENARIOS: u64 = 2000;

/// A loss above this many percentage points is large.
const LARGE_LOSS: f64 = 10.0;

/// The timeout of every stack in the named scenarios.
const LIMIT: Duration = Duration::from_secs(1);

/// Writes `traffic.csv`, and the table of the named scenarios.
pub fn draw(folder: &Path) -> Done {
    let scenarios = lab::all();
    let names = STACKS.map(|(name, _)| name);
    let runs = lab::run_all(&scenarios, &STACKS.map(|(_, stack)| stack));
    let mut csv = String::from("scenario,stack,success_percent,p50_ms,p99_ms,load,recovery_s\n");
    let mut table = PageTable::new(&format!("Scenario | {}", names.join(" | ")));
    for (scenario, reports) in scenarios.iter().zip(&runs) {
        table.row(scenario.name, reports.iter().map(named_cell));
        for (name, report) in names.iter().zip(reports) {
            let recovery = report.recovery().map(|seconds| seconds.to_string());
            writeln!(
                csv,
                "\"{}\",{name},{:.2},{},{},{:.3},{}",
                scenario.name,
                report.answered(),
                report.latency(50).as_millis(),
                report.latency(99).as_millis(),
                report.load(),
                recovery.unwrap_or_default(),
            )?;
        }
    }
    std::fs::write(folder.join("traffic.csv"), csv)?;
    table.write(folder, "traffic")
}

fn named_cell(report: &Report) -> String {
    let recovery = report.recovery().map(|seconds| format!(", {seconds} s"));
    format!(
        "{:.1} % ({:.2}{})",
        report.answered(),
        report.load(),
        recovery.unwrap_or_default()
    )
}

/// Writes `generated.csv`, and the tables of the generated scenarios.
pub fn draw_generated(folder: &Path) -> Done {
    let seeds: Vec<_> = (FIRST_SEED..FIRST_SEED + SCENARIOS).collect();
    let (names, clients): (Vec<_>, Vec<_>) = CLIENTS.into_iter().chain(VARIANTS).unzip();
    let compared = generated::compare(&seeds, BARE, &clients);
    write_losses(&folder.join("generated.csv"), &names, &compared)?;

    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for each in &compared {
        kinds.entry(each.traffic.kind()).or_default().push(each);
    }
    let kinds = kinds.into_iter().map(|(kind, of)| (kind.to_string(), of));
    let all: Vec<_> = compared.iter().collect();
    let columns = names[..CLIENTS.len()].join(" | ");
    let mut table = PageTable::new(&format!("Kind | Scenarios | {columns}"));
    for (kind, scenarios) in kinds.chain([("**all**".to_owned(), all.clone())]) {
        let cells = (0..CLIENTS.len()).map(|client| generated_cell(&scenarios, client));
        table.row(&format!("{kind} | {}", scenarios.len()), cells);
    }
    table.write(folder, "generated")?;

    let mut table = PageTable::new("Client | All scenarios");
    for (client, name) in names.iter().enumerate().skip(CLIENTS.len()) {
        table.row(name, [generated_cell(&all, client)]);
    }
    table.write(folder, "generated, variants")?;

    let mut table = PageTable::new("Seed | Kind | Loss (points)");
    for each in &compared {
        let loss = each.losses[RECOMMENDED_COLUMN];
        if loss > LARGE_LOSS {
            let cells = [each.traffic.kind().to_string(), format!("{loss:.0}")];
            table.row(&each.seed.to_string(), cells);
        }
    }
    table.write(folder, "generated, large losses")
}

/// Writes `optional.csv`, and the table of the optional layers in a tenth of the generated
/// scenarios.
pub fn draw_optional(folder: &Path) -> Done {
    let seeds: Vec<_> = (FIRST_SEED..FIRST_SEED + SCENARIOS / 10).collect();
    let compared = generated::compare(&seeds, RECOMMENDED, &OPTIONAL.map(|(_, client)| client));
    let names = OPTIONAL.map(|(name, _)| name);
    write_losses(&folder.join("optional.csv"), &names, &compared)?;

    let scenarios: Vec<_> = compared.iter().collect();
    let mut table = PageTable::new("Layer | Losses, mean gain and load | Largest loss (points)");
    for (client, name) in names.into_iter().enumerate() {
        let losses = compared.iter().map(|each| each.losses[client]);
        let largest = format!("{:.0}", losses.fold(0.0, f64::max));
        table.row(name, [generated_cell(&scenarios, client), largest]);
    }
    table.write(folder, "optional")
}

fn write_losses(path: &Path, clients: &[&str], compared: &[Compared]) -> Done {
    let mut csv = format!("seed,kind,\"{}\"\n", clients.join("\",\""));
    for each in compared {
        write!(csv, "{},{:?}", each.seed, each.traffic.kind())?;
        for loss in &each.losses {
            write!(csv, ",{loss:.1}")?;
        }
        csv.push('\n');
    }
    Ok(std::fs::write(path, csv)?)
}

/// Formats the number of losses of one client, the number of its large losses, its mean gain and
/// its mean load.
fn generated_cell(scenarios: &[&Compared], client: usize) -> String {
    let count = scenarios.len() as f64;
    let losses = || scenarios.iter().map(|each| each.losses[client]);
    let over = |points| losses().filter(|loss| *loss > points).count();
    let gain = -losses().sum::<f64>() / count;
    let load = scenarios.iter().map(|each| each.loads[client]).sum::<f64>() / count;
    format!(
        "{} ({}), {gain:+.1}, {load:.2}",
        over(LOSS),
        over(LARGE_LOSS)
    )
}
