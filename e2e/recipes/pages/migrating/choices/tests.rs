//! Measures the tables of `docs/guide/6-outages.md`. `--nocapture` shows them.

use reqwest_middleware::ClientWithMiddleware;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::*;
use crate::migrating::backend::{Backend, URL};
use crate::migrating::situations::Situation;
use crate::migrating::{client_with, old_client};
use crate::ms;

const NAMES: [&str; 4] = [
    "1. fail fast",
    "2. wait",
    "3. retry as before",
    "reqwest-retry",
];

struct Scenario {
    calls: u32,
    /// The time between the starts of two calls.
    gap: Duration,
    outage: Duration,
    runs: u32,
}

/// The means of all runs.
#[derive(Debug, Default)]
struct Row {
    successes: f64,
    failed_requests: f64,
    latency: Duration,
}

impl Scenario {
    async fn measure(&self) -> [Row; 4] {
        let mut rows = <[Row; 4]>::default();
        for _ in 0..self.runs {
            let ours = choices().unwrap().map(client_with);
            for (client, row) in ours.into_iter().chain([old_client()]).zip(&mut rows) {
                self.add_run(client, row).await;
            }
        }
        let mut table = vec![
            format!(
                "| Client | Successful calls of {} | Requests to the failing service | Mean time of a call |",
                self.calls
            ),
            "|---|--:|--:|--:|".to_owned(),
        ];
        for (name, row) in NAMES.iter().zip(&rows) {
            let seconds = row.latency.as_secs_f64();
            table.push(format!(
                "| {name} | {:.0} | {:.0} | {seconds:.2} s |",
                row.successes, row.failed_requests
            ));
        }
        println!("\n{}", table.join("\n"));
        rows
    }

    async fn add_run(&self, client: ClientWithMiddleware, row: &mut Row) {
        let backend = Backend::failing(502, self.outage);
        let client = backend.behind(client);
        let mut calls = JoinSet::new();
        for number in 0..self.calls {
            let request = client.get(URL);
            let start = sleep(self.gap * number);
            calls.spawn(async move {
                start.await;
                let began = Instant::now();
                let result = request.send().await;
                (
                    result.is_ok_and(|response| response.status() == 200),
                    began.elapsed(),
                )
            });
        }
        for (is_success, latency) in calls.join_all().await {
            row.successes += f64::from(is_success) / f64::from(self.runs);
            row.latency += latency / (self.calls * self.runs);
        }
        row.failed_requests += f64::from(backend.failed_requests()) / f64::from(self.runs);
    }
}

fn assert_alike(ours: &Row, theirs: &Row) {
    let ratios = [
        ours.failed_requests / theirs.failed_requests,
        ours.latency.div_duration_f64(theirs.latency),
    ];
    assert!(
        ratios.iter().all(|ratio| (0.85..1.15).contains(ratio)),
        "{ratios:?}"
    );
    assert!((ours.successes - theirs.successes).abs() < 10.0);
}

#[tokio::test(start_paused = true)]
async fn burst_fails_only_with_the_default() {
    let burst = Scenario {
        calls: 100,
        gap: Duration::ZERO,
        outage: ms(1000),
        // The requests of batch mode vary by an eighth from run to run.
        runs: 25,
    };
    let [fast, patient, as_before, old] = burst.measure().await;
    assert!(fast.successes < 50.0);
    assert!(patient.successes > 99.5);
    assert!(as_before.successes > 94.0);
    assert_alike(&as_before, &old);
}

#[tokio::test(start_paused = true)]
async fn long_outage_multiplies_only_unlimited_retries() {
    let outage = Scenario {
        calls: 600,
        gap: ms(100),
        outage: ms(60_000),
        runs: 5,
    };
    let [fast, patient, as_before, old] = outage.measure().await;
    assert!(fast.failed_requests < 300.0);
    assert!(fast.latency < old.latency / 10);
    assert!(patient.failed_requests < 300.0);
    assert!(patient.successes > 599.0);
    assert!(as_before.failed_requests > 2200.0);
    assert_alike(&as_before, &old);
}

#[tokio::test(start_paused = true)]
async fn third_choice_lets_a_slow_call_finish() {
    let [_, _, as_before] = choices().unwrap().map(client_with);
    let get = async |url: &str, body| Ok(as_before.get(url).body(body).send().await.unwrap());
    for situation in [Situation::SlowCall, Situation::SlowBody] {
        assert_eq!(situation.over_http(&get).await.only_call(), ("200", 1));
    }
}
