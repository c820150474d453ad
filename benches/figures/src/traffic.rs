//! Sends ordinary traffic through the stacks of this crate and of others, each with its defaults.
//!
//! The scenarios are those of `tests/traffic`: the named ones, and those that it generates from
//! seeds.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::StatusCode;
use mainstay::Rng;
use seatbelt::breaker::Breaker;
use seatbelt::retry::Retry;
use seatbelt::timeout::Timeout;
use seatbelt::{RecoveryInfo, ResilienceContext};
use tick::Clock;
use tower::{BoxError, Layer as _, ServiceBuilder, ServiceExt as _, service_fn};
use tower_resilience::bulkhead::BulkheadLayer;
use tower_resilience::circuitbreaker::CircuitBreakerLayer;
use tower_resilience::retry::RetryLayer;
use tower_resilience::timelimiter::TimeLimiterLayer;

use crate::generated::clients::{ADAPTIVE, BARE, Client, HEDGE, QUOTA, RECOMMENDED, THROTTLE};
use crate::generated::{self, Compared, FIRST_SEED, LOSS};
use crate::lab::stacks::{self, Stack};
use crate::lab::{self, Remote, Report, Request, Response};
use crate::page::PageTable;
use crate::sim::Done;
use crate::virtual_clock::Virtual;

const NAMES: [&str; 4] = ["timeout only", "mainstay", "tower-resilience", "seatbelt"];

const STACKS: [Stack; 4] = [
    stacks::BARE,
    stacks::RECOMMENDED,
    Stack {
        client: |remote, _| tower_resilience(remote, LIMIT),
        server: |handler| handler,
    },
    Stack {
        client: |remote, rng| seatbelt(remote, LIMIT, &rng),
        server: |handler| handler,
    },
];

/// The clients of generated scenarios, in the order of their [`NAMES`].
const CLIENTS: [Client; 3] = [
    RECOMMENDED,
    |remote, traffic, _| tower_resilience(remote, Duration::from_secs_f64(traffic.timeout)),
    |remote, traffic, rng| seatbelt(remote, Duration::from_secs_f64(traffic.timeout), &rng),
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

/// A response that HTTP users regard as a failure. The other crates look only at errors.
#[derive(Debug)]
struct Failed(StatusCode);

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl std::error::Error for Failed {}

fn to_error(response: Response) -> Result<Response, BoxError> {
    match response.status() {
        status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            Err(Failed(status).into())
        }
        _ => Ok(response),
    }
}

fn to_response(result: Result<Response, BoxError>) -> Result<Response, BoxError> {
    result.or_else(|error| {
        let Failed(status) = *error.downcast::<Failed>()?;
        let mut response = Response::default();
        *response.status_mut() = status;
        Ok(response)
    })
}

/// Both libraries read the clock of the standard library. From here to the end of the thread, it
/// follows tokio's clock.
fn use_virtual_clock() {
    thread_local! {
        static CLOCK: OnceCell<Virtual> = const { OnceCell::new() };
    }
    CLOCK.with(|clock| {
        let _ = clock.get_or_init(Virtual::begin);
    });
}

fn tower_resilience(remote: Remote, limit: Duration) -> Remote {
    use_virtual_clock();
    let bulkhead = BulkheadLayer::builder().build();
    let breaker = CircuitBreakerLayer::builder().build();
    let timeout = TimeLimiterLayer::builder().timeout_duration(limit).build();
    let attempt = timeout.layer(remote.map_result(|result| result.and_then(to_error)));
    let attempt = breaker.expect("the defaults are valid").layer(attempt);
    let calls = RetryLayer::<Request, Response, _>::builder()
        .build()
        .layer(attempt.map_err(BoxError::from));
    let calls = bulkhead.expect("the defaults are valid").layer(calls);
    calls
        .map_err(BoxError::from)
        .map_result(to_response)
        .boxed_clone()
}

fn seatbelt(remote: Remote, limit: Duration, rng: &Rng) -> Remote {
    use_virtual_clock();
    // seatbelt takes its jitter and its probes from this thread-local generator.
    fastrand::seed(rng.bits());
    let context = ResilienceContext::<Request, Result<Response, BoxError>>::new(Clock::new_tokio());
    let recovery = |result: &Result<Response, BoxError>| match result {
        Ok(_) => RecoveryInfo::never(),
        Err(_) => RecoveryInfo::retry(),
    };
    let layers = ServiceBuilder::new()
        .layer(
            Retry::layer("peer", &context)
                .clone_input()
                .recovery_with(move |result, _| recovery(result)),
        )
        .layer(
            Breaker::layer("peer", &context)
                .recovery_with(move |result, _| recovery(result))
                .rejected_input_error(|_, _| BoxError::from("rejected")),
        )
        .layer(
            Timeout::layer("peer", &context)
                .timeout(limit)
                .timeout_error(|_| BoxError::from("timed out")),
        );
    // seatbelt requires a service that is `Sync`.
    let remote = Arc::new(Mutex::new(remote));
    let attempt = service_fn(move |request| {
        let remote = remote.lock().expect("no panic").clone();
        async move { to_error(remote.oneshot(request).await?) }
    });
    layers
        .service(attempt)
        .map_result(to_response)
        .boxed_clone()
}

/// Writes `traffic.csv`, and the table of the named scenarios.
pub fn draw(folder: &Path) -> Done {
    let scenarios = lab::all();
    let runs = lab::run_all(&scenarios, &STACKS);
    let mut csv = String::from("scenario,stack,success_percent,p50_ms,p99_ms,load,recovery_s\n");
    let mut table = PageTable::new(&format!("Scenario | {}", NAMES.join(" | ")));
    for (scenario, reports) in scenarios.iter().zip(&runs) {
        table.row(scenario.name, reports.iter().map(named_cell));
        for (name, report) in NAMES.iter().zip(reports) {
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
    let compared = generated::compare(&seeds, BARE, &CLIENTS);
    write_losses(&folder.join("generated.csv"), &NAMES[1..], &compared)?;

    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for each in &compared {
        kinds.entry(each.traffic.kind()).or_default().push(each);
    }
    let kinds = kinds.into_iter().map(|(kind, of)| (kind.to_string(), of));
    let all = ("**all**".to_owned(), compared.iter().collect());
    let mut table = PageTable::new(&format!("Kind | Scenarios | {}", NAMES[1..].join(" | ")));
    for (kind, scenarios) in kinds.chain([all]) {
        let cells = (0..CLIENTS.len()).map(|client| generated_cell(&scenarios, client));
        table.row(&format!("{kind} | {}", scenarios.len()), cells);
    }
    table.write(folder, "generated")?;

    let mut table = PageTable::new("Seed | Kind | Loss (points)");
    for each in compared.iter().filter(|each| each.losses[0] > LARGE_LOSS) {
        let cells = [
            each.traffic.kind().to_string(),
            format!("{:.0}", each.losses[0]),
        ];
        table.row(&each.seed.to_string(), cells);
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
    let mut table = PageTable::new("Layer | Losses and mean gain | Largest loss (points)");
    for (client, name) in names.into_iter().enumerate() {
        let losses = compared.iter().map(|each| each.losses[client]);
        let largest = format!("{:.0}", losses.fold(0.0, f64::max));
        table.row(name, [generated_cell(&scenarios, client), largest]);
    }
    table.write(folder, "optional")
}

fn write_losses(path: &Path, clients: &[&str], compared: &[Compared]) -> Done {
    let mut csv = format!("seed,kind,{}\n", clients.join(","));
    for each in compared {
        write!(csv, "{},{:?}", each.seed, each.traffic.kind())?;
        for loss in &each.losses {
            write!(csv, ",{loss:.1}")?;
        }
        csv.push('\n');
    }
    Ok(std::fs::write(path, csv)?)
}

/// Formats the number of losses of one client, the number of its large losses, and its mean gain.
fn generated_cell(scenarios: &[&Compared], client: usize) -> String {
    let losses = || scenarios.iter().map(|each| each.losses[client]);
    let over = |points| losses().filter(|loss| *loss > points).count();
    let gain = -losses().sum::<f64>() / scenarios.len() as f64;
    format!("{} ({}), {gain:+.1}", over(LOSS), over(LARGE_LOSS))
}
