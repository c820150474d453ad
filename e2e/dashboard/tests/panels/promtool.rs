//! Evaluates a query with Prometheus's own engine.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

pub const SCRAPE_SECONDS: u64 = 15;

/// One series in the result of a query.
pub struct Sample {
    pub labels: BTreeMap<String, String>,
    pub value: f64,
}

/// Returns the result of `query` at the time of the last scrape.
pub fn evaluate(scrapes: &[String], query: &str) -> Vec<Sample> {
    let end = SCRAPE_SECONDS * (scrapes.len() as u64 - 1);
    // Without a server, promtool prints a result only if a test fails. So this one expects nothing.
    let test = json!({"tests": [{
        "interval": format!("{SCRAPE_SECONDS}s"),
        "input_series": input_series(scrapes),
        "promql_expr_test": [{"expr": query, "eval_time": format!("{end}s")}],
    }]});
    let Err(report) = run_test(&test) else {
        return Vec::new();
    };
    let Some((_, result)) = report.split_once("got:") else {
        panic!("promtool did not evaluate {query}: {report}");
    };
    result.split('{').skip(1).map(parse_sample).collect()
}

/// Runs `promtool test rules`. Returns its report if a test fails.
pub fn run_test(test: &Value) -> Result<(), String> {
    let mut promtool = Command::new("promtool")
        .args(["test", "rules", "/dev/stdin"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("these tests need `promtool` on PATH; install Prometheus");
    let input = promtool.stdin.as_mut().unwrap();
    input.write_all(test.to_string().as_bytes()).unwrap();
    let output = promtool.wait_with_output().unwrap();
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8(output.stderr).unwrap())
}

/// A series that a scrape lacks is stale, as after a failed scrape.
pub fn input_series(scrapes: &[String]) -> Vec<Value> {
    let absent = vec!["stale"; scrapes.len()];
    let mut all = BTreeMap::new();
    for (index, scrape) in scrapes.iter().enumerate() {
        for line in scrape.lines().filter(|line| line.starts_with("mainstay")) {
            let (series, value) = line.rsplit_once(' ').unwrap();
            all.entry(series).or_insert_with(|| absent.clone())[index] = value;
        }
    }
    all.iter()
        .map(|(series, values)| json!({"series": series, "values": values.join(" ")}))
        .collect()
}

/// Parses a text such as `layer="retry", name="db"} 1.5E+01, `.
fn parse_sample(text: &str) -> Sample {
    let (labels, rest) = text.split_once("} ").unwrap();
    let labels = labels
        .split(", ")
        .filter_map(|label| label.split_once('='))
        .map(|(label, value)| (label.to_owned(), value.trim_matches('"').to_owned()))
        .collect();
    let value = rest.split([',', '\n']).next().unwrap().parse().unwrap();
    Sample { labels, value }
}
