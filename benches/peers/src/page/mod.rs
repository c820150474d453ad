//! Writes the page of benchmarks from the latest results.

use std::fmt::Write;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::driver::Times;

/// Appends a line to a page. Writing to a `String` cannot fail.
macro_rules! line {
    ($page:expr $(, $($text:tt)+)?) => {
        writeln!($page $(, $($text)+)?).expect("writing to a string cannot fail")
    };
}

mod costs;
mod growth;

const BEGIN: &str = "<!-- generated from here on: change benches/peers, not this -->";
const END: &str = "<!-- generated down to here -->";
const HEAD: &str = "# One call at a time\n\n";
const TAIL: &str = "\n";

pub fn write() {
    let path = root().join("docs/measurements/calls.md");
    let old = fs::read_to_string(&path).unwrap_or_default();
    let (head, tail) = match (old.split_once(BEGIN), old.split_once(END)) {
        (Some((head, _)), Some((_, tail))) => (head, tail),
        _ => (HEAD, TAIL),
    };
    let times = Times::read();
    let mut page = String::new();
    about(&mut page, &times);
    costs::add(&mut page, &times);
    growth::add(&mut page, &times);
    growth::memory(&mut page);
    growth::builds(&mut page);
    fs::write(&path, format!("{head}{BEGIN}\n{page}\n{END}{tail}")).expect("it can be written");
    eprintln!("wrote {}", path.display());
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn output_of(command: &str, arguments: &[&str]) -> String {
    let output = Command::new(command)
        .args(arguments)
        .current_dir(root())
        .output();
    let text = output.map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&text).trim().to_owned()
}

fn about(page: &mut String, times: &Times) {
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let cpu = cpu.lines().find_map(|line| line.strip_prefix("model name"));
    let cpu = cpu.map_or("an unknown processor", |cpu| {
        cpu.trim_start_matches([':', ' ', '\t'])
    });
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    line!(
        page,
        "\nThis crate and others do the same work in one program. A new process runs each case in each round, and"
    );
    line!(
        page,
        "the rounds of all cases alternate. A process takes 25 samples of about 4 ms on one thread, then 25 on"
    );
    line!(
        page,
        "two threads, each with a clone of the service and the same number of calls. For every batch, the sum of"
    );
    line!(
        page,
        "the results and the numbers of responses and errors are checked. A separate check beforehand proves that"
    );
    line!(page, "each service does its job.\n");
    line!(
        page,
        "```sh\ncd benches/peers && cargo run --release -- all --rounds {}\n```\n",
        times.rounds()
    );
    line!(
        page,
        "- Date: {}, commit {}",
        output_of("date", &["-u", "+%F"]),
        output_of("git", &["rev-parse", "--short", "HEAD"])
    );
    line!(
        page,
        "- Machine: {threads} threads of {cpu}, Linux {}",
        output_of("uname", &["-r"])
    );
    line!(
        page,
        "- Build: {}; release, fat LTO, one codegen unit",
        output_of("rustc", &["-V"])
    );
    line!(page, "- Rounds: {}", times.rounds());
    line!(page, "- Versions: {}\n", versions());
    line!(
        page,
        "`mainstay` has its default features and `idempotency`. `mainstay-full` has all features, but no subscriber"
    );
    line!(
        page,
        "for events. `+recorder` has a metrics recorder with one atomic for each metric. The other crates are built"
    );
    line!(
        page,
        "without metrics and events. The program polls tower services directly, with a waker that does nothing, and"
    );
    line!(
        page,
        "uses the runtime only for its timers. The exception is `idempotency-miss` of this crate. It spawns a task"
    );
    line!(
        page,
        "for each call, and runs on a single-threaded runtime.\n"
    );
}

fn versions() -> String {
    let lock = fs::read_to_string(root().join("benches/peers/Cargo.lock")).unwrap_or_default();
    let named = [
        "tower",
        "tower-resilience",
        "seatbelt",
        "layered",
        "tick",
        "failsafe",
        "recloser",
        "moka",
        "quick_cache",
        "opentelemetry",
        "opentelemetry_sdk",
        "opentelemetry-http",
        "tower-otel",
        "tracing-opentelemetry",
        "tokio",
        "http",
        "metrics",
    ];
    let mut found = Vec::new();
    for name in named {
        let mut packages = lock.split("[[package]]");
        let package = packages.find(|text| text.contains(&format!("name = \"{name}\"\n")));
        let version = package.and_then(|text| text.split("version = \"").nth(1)?.split('"').next());
        found.push(format!("{name} {}", version.unwrap_or("?")));
    }
    found.join(", ")
}

/// Formats a figure with its significant digits.
fn number(value: Option<f64>) -> String {
    match value {
        Some(value) if value.abs() >= 100.0 => format!("{value:.0}"),
        Some(value) => format!("{:.1}", value + 0.0),
        None => "—".to_owned(),
    }
}

fn of_two(value: Option<f64>) -> String {
    number(value.filter(|value| *value > 0.0))
}
