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

use crate::generated::clients::{BARE, Client, RECOMMENDED};
use crate::generated::{self, Compared, FIRST_SEED, LOSS};
use crate::lab::stacks::{self, Stack};
use crate::lab::{self, Remote, Report, Request, Response};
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
        client: |remote, _| seatbelt(remote, LIMIT),
        server: |handler| handler,
    },
];

/// The clients of generated scenarios, in the order of their [`NAMES`].
const CLIENTS: [Client; 3] = [
    RECOMMENDED,
    |remote, traffic, _| tower_resilience(remote, Duration::from_secs_f64(traffic.timeout)),
    |remote, traffic, _| seatbelt(remote, Duration::from_secs_f64(traffic.timeout)),
];

const SITUATIONS: u64 = 2000;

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

fn seatbelt(remote: Remote, limit: Duration) -> Remote {
    use_virtual_clock();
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

/// Writes `traffic.csv`, and the table in `figures.md` next to the folder.
pub fn draw(folder: &Path) -> Done {
    let situations = lab::all();
    let runs = lab::run_all(&situations, &STACKS);
    let mut csv = String::from("situation,stack,answered_percent,p50_ms,p99_ms,load,recovery_s\n");
    let mut table = format!(
        "| Situation | {} |\n|---|---|---|---|---|\n",
        NAMES.join(" | ")
    );
    for (situation, reports) in situations.iter().zip(&runs) {
        write!(table, "| {} ", situation.name)?;
        for (name, report) in NAMES.iter().zip(reports) {
            write!(table, "| {} ", cell(report))?;
            let recovery = report.recovery().map(|seconds| seconds.to_string());
            writeln!(
                csv,
                "\"{}\",{name},{:.2},{},{},{:.3},{}",
                situation.name,
                report.answered(),
                report.latency(50).as_millis(),
                report.latency(99).as_millis(),
                report.load(),
                recovery.unwrap_or_default(),
            )?;
        }
        table.push_str("|\n");
    }
    std::fs::write(folder.join("traffic.csv"), csv)?;
    write_into_page(&folder.join("../figures.md"), "traffic", &table)
}

/// Writes `generated.csv`, and the table in `figures.md` next to the folder.
pub fn draw_generated(folder: &Path) -> Done {
    let seeds: Vec<_> = (FIRST_SEED..FIRST_SEED + SITUATIONS).collect();
    let compared = generated::compare(&seeds, BARE, &CLIENTS);
    let mut csv = format!("seed,kind,{}\n", NAMES[1..].join(","));
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for each in &compared {
        let kind = each.traffic.kind();
        let losses: Vec<_> = each
            .losses
            .iter()
            .map(|loss| format!("{loss:.1}"))
            .collect();
        writeln!(csv, "{},{kind:?},{}", each.seed, losses.join(","))?;
        kinds.entry(kind).or_default().push(each);
    }
    let names = NAMES[1..].join(" | ");
    let mut table = format!("| Kind | Situations | {names} |\n|---|---|---|---|---|\n");
    for (kind, situations) in &kinds {
        table.push_str(&row(&kind.to_string(), situations));
    }
    table.push_str(&row("**all**", &compared.iter().collect::<Vec<_>>()));
    std::fs::write(folder.join("generated.csv"), csv)?;
    write_into_page(&folder.join("../figures.md"), "generated", &table)
}

fn row(name: &str, situations: &[&Compared]) -> String {
    let cells = (0..CLIENTS.len()).map(|client| {
        let losses = || situations.iter().map(|each| each.losses[client]);
        let over = |points| losses().filter(|loss| *loss > points).count();
        let gain = -losses().sum::<f64>() / situations.len() as f64;
        format!("{} ({}), {gain:+.1}", over(LOSS), over(10.0))
    });
    let cells = cells.collect::<Vec<_>>().join(" | ");
    format!("| {name} | {} | {cells} |\n", situations.len())
}

fn cell(report: &Report) -> String {
    let recovery = report.recovery().map(|seconds| format!(", {seconds} s"));
    format!(
        "{:.1} % ({:.2}{})",
        report.answered(),
        report.load(),
        recovery.unwrap_or_default()
    )
}

/// Replaces the text between the two markers. A page without them stays unchanged.
fn write_into_page(page: &Path, name: &str, table: &str) -> Done {
    let (begin, end) = (
        format!("<!-- {name} -->\n"),
        format!("<!-- end of {name} -->"),
    );
    let Ok(text) = std::fs::read_to_string(page) else {
        return Ok(());
    };
    let Some((before, rest)) = text.split_once(&begin) else {
        return Ok(());
    };
    let Some((_, after)) = rest.split_once(&end) else {
        return Ok(());
    };
    Ok(std::fs::write(
        page,
        format!("{before}{begin}\n{table}\n{end}{after}"),
    )?)
}
