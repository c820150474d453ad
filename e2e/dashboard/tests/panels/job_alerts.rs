//! The alerts of `docs/scheduled-jobs.md`, on the scrapes of real jobs. All times are in minutes.

use std::fs::canonicalize;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use mainstay::coordination::LeaderElection;
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::{PeriodicJob, Schedule};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use crate::promtool::{input_series, run_test};

const RULES: &str = "../../tests/schedule/alert/rule.yml";
const MINUTE: Duration = Duration::from_mins(1);
const DAY: u32 = 24 * 60;
const HOURLY: &str = "0 * * * *";
const NIGHTLY: &str = "0 2 * * *";

struct Case {
    expression: &'static str,
    window: u32,
    /// The times of the processes. They have the same address, so they share their series.
    lives: [Range<u32>; 2],
    /// The time in which each run fails.
    fault: Range<u32>,
}

impl Case {
    /// Returns one scrape for each minute since the Unix epoch, where promtool's time begins.
    #[expect(clippy::disallowed_methods, reason = "the gauge has a Unix time")]
    async fn scrapes(&self) -> Vec<String> {
        let (began, store) = (Instant::now(), MemoryStore::default());
        let real_start = UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        let mut scrapes = Vec::new();
        for life in &self.lives {
            scrapes.resize(life.start as usize, String::new());
            sleep_until(began + life.start * MINUTE - MINUTE / 2).await;
            let recorder = PrometheusBuilder::new().build_recorder();
            let _guard = metrics::set_default_local_recorder(&recorder);
            let process = tokio::spawn(self.process(began, life.end, store.clone()).run());
            for minute in life.clone() {
                sleep_until(began + minute * MINUTE).await;
                scrapes.push(shift_gauge(&recorder.handle().render(), real_start));
            }
            process.await.unwrap().unwrap();
        }
        scrapes
    }

    /// A run takes 20 s.
    fn process(&self, began: Instant, end: u32, store: MemoryStore) -> Shutdown {
        let schedule = Schedule::cron(self.expression, "UTC");
        let job = PeriodicJob::catching_up("report", schedule, store, self.window * MINUTE);
        let job = job.unwrap().clock(move || UNIX_EPOCH + began.elapsed());
        let fault = self.fault.start * MINUTE..self.fault.end * MINUTE;
        let election = LeaderElection::in_process("report").unwrap();
        let signal = sleep_until(began + end * MINUTE - MINUTE / 2);
        let shutdown = Shutdown::on(signal, ShutdownConfig::default()).unwrap();
        shutdown.job(&election, job, async move |_, _| {
            sleep(MINUTE / 3).await;
            if fault.contains(&began.elapsed()) {
                return Err("the tax service is down");
            }
            Ok(())
        })
    }

    /// Asserts that each alert fires in these times, and in no other. It checks each tenth minute.
    async fn assert_alerts(&self, late: &[(u32, u32)], missed: &[(u32, u32)]) {
        let scrapes = self.scrapes().await;
        let counter = json!({"name": "report", "layer": "job"});
        let mut checks = Vec::new();
        for (alert, times, labels) in [
            ("JobIsLate", late, json!({"name": "report"})),
            ("JobMissedAPeriod", missed, counter),
        ] {
            for minute in (8..self.lives[1].end).step_by(10) {
                let fires = times
                    .iter()
                    .any(|(from, to)| (*from..*to).contains(&minute));
                let expected = Vec::from_iter(fires.then(|| json!({"exp_labels": labels})));
                let time = format!("{minute}m");
                checks.push(json!({"eval_time": time, "alertname": alert, "exp_alerts": expected}));
            }
        }
        let test = json!({"rule_files": [canonicalize(RULES).unwrap()], "tests": [{
            "interval": "1m",
            "input_series": input_series(&scrapes),
            "alert_rule_test": checks,
        }]});
        run_test(&test).unwrap_or_else(|report| panic!("{report}"));
    }
}

/// Moves the gauge from the real date to promtool's time. A zero stays.
fn shift_gauge(scrape: &str, real_start: f64) -> String {
    let shift = |line: &str| match line.rsplit_once(' ') {
        Some((series, value)) if series.starts_with("mainstay_job_due") => {
            let due = value.parse::<f64>().unwrap() - real_start;
            format!("{series} {}\n", due.max(0.0))
        }
        _ => format!("{line}\n"),
    };
    scrape.lines().map(shift).collect()
}

/// The second alert fires once for each new job. All cases deploy it in minute 150.
const NEW_JOB: (u32, u32) = (155, 210);

#[tokio::test(start_paused = true)]
async fn healthy_hourly_job_fires_only_when_it_is_new() {
    let case = Case {
        expression: HOURLY,
        window: 0,
        lives: [150..299, 302..600],
        fault: 0..0,
    };
    case.assert_alerts(&[], &[NEW_JOB]).await;
}

#[tokio::test(start_paused = true)]
async fn each_lost_hour_fires_the_second_alert() {
    let case = Case {
        expression: HOURLY,
        window: 0,
        lives: [150..470, 550..700],
        fault: 300..360,
    };
    case.assert_alerts(&[], &[NEW_JOB, (365, 420), (555, 610)])
        .await;
}

#[tokio::test(start_paused = true)]
async fn hourly_job_that_catches_up_fires_only_while_it_is_late() {
    let case = Case {
        expression: HOURLY,
        window: DAY,
        lives: [150..470, 610..700],
        fault: 300..420,
    };
    case.assert_alerts(&[(365, 427)], &[NEW_JOB]).await;
}

#[tokio::test(start_paused = true)]
async fn nightly_job_that_is_down_when_due_catches_up_silently() {
    let case = Case {
        expression: NIGHTLY,
        window: 7 * DAY,
        lives: [150..DAY + 100, DAY + 300..DAY + 500],
        fault: 0..0,
    };
    case.assert_alerts(&[], &[NEW_JOB]).await;
}

#[tokio::test(start_paused = true)]
async fn nightly_job_that_fails_for_a_day_fires_both_alerts() {
    let (first, second) = (DAY + 120, 2 * DAY + 120);
    let case = Case {
        expression: NIGHTLY,
        window: 0,
        lives: [150..DAY + 600, DAY + 600..second + 100],
        fault: first..second,
    };
    let missed = [NEW_JOB, (second + 5, second + 60)];
    case.assert_alerts(&[(first + 65, second)], &missed).await;
}
