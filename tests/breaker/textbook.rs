//! Compares the textbook breaker with a model of its docs, decision by decision.

use std::fmt::Write as _;
use std::num::NonZeroU32;

use futures::FutureExt as _;
use mainstay::breaker::{Rule, State, Window};
use mainstay::{Failure, Outcome, Pushback, Rng};
use test_support::{MS, runtime, seeds, short_or};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tower::service_fn;

use super::*;

/// All times of the model are in milliseconds.
const LEASE: u64 = 30_000;

#[derive(Clone, Copy, Debug)]
enum Opens {
    Consecutive(usize),
    /// Opens at this failure percentage, among this number of recent calls.
    Calls(usize, usize),
    /// Opens at this failure percentage, among the calls of this time window.
    Time(usize, u64),
}

#[derive(Debug)]
enum Circuit {
    /// The end of each call, and whether it has failed.
    Closed(Vec<(u64, bool)>),
    OpenUntil(u64),
    /// The start of each probe in flight, and the number of successes.
    HalfOpen(Vec<u64>, usize),
}

#[derive(Debug)]
struct Model {
    opens: Opens,
    open_duration: u64,
    probes: usize,
    circuit: Circuit,
    epoch: u32,
    now: u64,
}

#[derive(Clone, Copy)]
struct Admitted {
    epoch: u32,
    at: u64,
}

impl Model {
    fn enter(&mut self, circuit: Circuit) {
        self.circuit = circuit;
        self.epoch += 1;
    }

    fn pass(&mut self, time: u64) {
        self.now += time;
        if let Circuit::HalfOpen(running, _) = &self.circuit {
            let lease_ends = running.first().map(|began| began + LEASE);
            if let Some(lost) = lease_ends.filter(|end| *end <= self.now) {
                self.enter(Circuit::OpenUntil(lost + self.open_duration));
            }
        }
    }

    /// The error is the `retry_after` of the rejection.
    fn admit(&mut self) -> Result<Admitted, u64> {
        if matches!(self.circuit, Circuit::OpenUntil(end) if end <= self.now) {
            self.enter(Circuit::HalfOpen(Vec::new(), 0));
        }
        match &mut self.circuit {
            Circuit::Closed(_) => {}
            Circuit::OpenUntil(end) => return Err(*end - self.now),
            Circuit::HalfOpen(running, successes) if running.len() + *successes == self.probes => {
                return Err(running[0] + LEASE - self.now);
            }
            Circuit::HalfOpen(running, _) => running.push(self.now),
        }
        Ok(Admitted {
            epoch: self.epoch,
            at: self.now,
        })
    }

    /// `failed` is `None` for a call that is cancelled.
    fn end(&mut self, call: Admitted, failed: Option<bool>) {
        let open = Circuit::OpenUntil(self.now + self.open_duration);
        match &mut self.circuit {
            _ if call.epoch != self.epoch => {}
            Circuit::Closed(results) => {
                results.extend(failed.map(|failed| (self.now, failed)));
                if failed == Some(true) && self.opens.is_reached(results, self.now) {
                    self.enter(open);
                }
            }
            Circuit::HalfOpen(running, successes) => {
                running.remove(running.binary_search(&call.at).unwrap());
                *successes += usize::from(failed == Some(false));
                if failed == Some(true) {
                    self.enter(open);
                } else if *successes == self.probes {
                    self.enter(Circuit::Closed(Vec::new()));
                }
            }
            Circuit::OpenUntil(_) => unreachable!("an open circuit admits no call"),
        }
    }
}

impl Opens {
    fn is_reached(self, results: &[(u64, bool)], now: u64) -> bool {
        let (percent, calls, min_calls) = match self {
            Self::Consecutive(count) => (100, count, count),
            Self::Calls(percent, calls) => (percent, calls, calls.min(20)),
            Self::Time(percent, length) => {
                let bucket = |at: u64| at / (length / 10);
                let recent = results.iter().filter(|it| bucket(it.0) + 10 > bucket(now));
                (percent, recent.count(), 20)
            }
        };
        let window = &results[results.len().saturating_sub(calls)..];
        let failures = window.iter().filter(|(_, failed)| *failed).count();
        window.len() >= min_calls && failures * 100 >= percent * window.len()
    }
}

fn pick<T: Copy>(rng: &Rng, choices: &[T]) -> T {
    choices[below(rng, choices.len())]
}

fn below(rng: &Rng, end: usize) -> usize {
    usize::try_from(rng.bits() % end as u64).unwrap()
}

fn random_model(rng: &Rng) -> Model {
    let percent = pick(rng, &[10, 50, 90, 100]);
    let opens = [
        Opens::Consecutive(pick(rng, &[1, 3, 5, 40])),
        Opens::Calls(percent, pick(rng, &[1, 10, 20, 50])),
        Opens::Time(percent, pick(rng, &[1000, 10_000, 3_600_000])),
    ];
    Model {
        opens: pick(rng, &opens),
        open_duration: pick(rng, &[1, 250, 5000, 30_000, 600_000]),
        probes: pick(rng, &[1, 2, 3, 10]),
        circuit: Circuit::Closed(Vec::new()),
        epoch: 0,
        now: 0,
    }
}

/// Returns the settings of the model. The constructor and a line in a file must agree on them.
fn settings(model: &Model) -> BreakerConfig {
    let (open, probes) = (model.open_duration, model.probes);
    let mut line = format!("rule = 'textbook', open_base = '{open}ms', probes = {probes}, ");
    let config = BreakerConfig::textbook(Duration::from_millis(open));
    let config = config.probes(probes.try_into().unwrap());
    let ratio = |percent: usize| Ratio::percent(percent.try_into().unwrap()).unwrap();
    let config = match model.opens {
        Opens::Consecutive(count) => {
            write!(line, "consecutive_failures = {count}").unwrap();
            config.consecutive_failures(NonZeroU32::new(count.try_into().unwrap()))
        }
        Opens::Calls(percent, calls) => {
            write!(line, "failure_ratio = '{percent}%', ").unwrap();
            write!(line, "window.count.calls = {calls}").unwrap();
            let calls = calls.try_into().unwrap();
            let config = config.window(Window::Count { calls });
            config.failure_ratio(ratio(percent))
        }
        Opens::Time(percent, length) => {
            write!(line, "failure_ratio = '{percent}%', ").unwrap();
            write!(
                line,
                "window.time = {{ length = '{length}ms', buckets = 10 }}"
            )
            .unwrap();
            let (length, buckets) = (Duration::from_millis(length), 10);
            let config = config.window(Window::Time { length, buckets });
            config.failure_ratio(ratio(percent))
        }
    };
    let mut file: toml::Table = format!("breaker = {{ {line} }}").parse().unwrap();
    let read: BreakerConfig = file.remove("breaker").unwrap().try_into().unwrap();
    assert_eq!(read, config);
    config
}

/// Runs one history, and returns the number of transitions.
async fn compare(rng: &Rng) -> u32 {
    let mut model = random_model(rng);
    let asks_for_a_minute = Failure::overload().with_pushback(Pushback::After(60 * SECOND));
    let classify = move |result: Result<&bool, &BoxError>| match result {
        Ok(false) => Outcome::Success,
        _ => Outcome::Failure(asks_for_a_minute),
    };
    let layer = BreakerLayer::new("upstream", settings(&model)).unwrap();
    let inner = service_fn(async |fails: oneshot::Receiver<bool>| Ok::<_, BoxError>(fails.await?));
    let service = layer.classify(classify).layer(inner);
    let mut running = Vec::new();
    let mut failing = 50;
    for _ in 0..80 {
        let burst = pick(rng, &[1, 1, 1, 3, 30]);
        match below(rng, 20) {
            0..7 => {
                for _ in 0..burst {
                    let (ends, fails) = oneshot::channel();
                    let mut call = Box::pin(service.clone().oneshot(fails));
                    let rejected = (&mut call).now_or_never().map(Result::unwrap_err);
                    let wait = rejected.map(|it| it.rejection().unwrap().retry_after().unwrap());
                    let expected = model.admit();
                    assert_eq!(wait, expected.err().map(Duration::from_millis), "{model:?}");
                    running.extend(expected.ok().map(|admitted| (admitted, ends, call)));
                }
            }
            step @ 7..14 => {
                for _ in 0..running.len().min(2 * burst) {
                    let (admitted, ends, call) = running.swap_remove(below(rng, running.len()));
                    let failed = (step != 13).then(|| below(rng, 100) < failing);
                    if let Some(failed) = failed {
                        ends.send(failed).unwrap();
                        assert_eq!(call.now_or_never().unwrap().unwrap(), failed);
                    }
                    model.end(admitted, failed);
                }
            }
            14 => failing = pick(rng, &[0, 0, 20, 50, 95, 100]),
            _ => {
                let random = 1 + rng.bits() % pick(rng, &[1, 100, 5000, 100_000, 10_000_000]);
                let gap = pick(rng, &[random, random, random, LEASE, model.open_duration]);
                sleep(Duration::from_millis(gap)).await;
                model.pass(gap);
            }
        }
    }
    model.epoch
}

#[test]
fn textbook_breaker_decides_as_its_model() {
    let (histories, mut transitions) = (short_or(50, 5000), 0);
    let mut seeds = seeds(0..histories);
    for seed in &mut seeds {
        let rng = Rng::seeded(seed);
        let history = tokio::task::unconstrained(compare(&rng));
        transitions += u64::from(runtime().block_on(history));
    }
    let is_varied = transitions > 5 * histories;
    assert!(is_varied || !seeds.is_complete(), "{transitions}");
}

#[test]
fn textbook_defaults_are_derived_from_the_rule_in_any_order() {
    let (five, default) = (NonZeroU32::new(5), BreakerConfig::default);
    let textbook = BreakerConfig::textbook(SECOND);
    let rule_last = default().probes(3).consecutive_failures(five);
    let rule_last = rule_last.open_base(SECOND).rule(Rule::Textbook);
    let rule_first = textbook.clone().consecutive_failures(five).probes(3);
    assert_eq!(rule_first, rule_last);
    let written = serde_json::to_value(&rule_first).unwrap();
    assert_eq!(written["failure_ratio"], "off");
    assert_eq!(written["probe_successes"], 3);
    let read: BreakerConfig = serde_json::from_value(written).unwrap();
    assert_eq!(read, rule_first);

    let half = Ratio::percent(50).unwrap();
    assert_eq!(textbook, textbook.clone().failure_ratio(half));
    let outage = default().open_base(SECOND).rule(Rule::Outage);
    assert_eq!(textbook.rule(Rule::Outage), outage);
}

#[tokio::test(start_paused = true)]
async fn setting_overrides_the_textbook_defaults() {
    let config = BreakerConfig::default()
        .failure_ratio(Ratio::percent(90).unwrap())
        .probe_successes(1)
        .rule(Rule::Textbook)
        .consecutive_failures(NonZeroU32::new(100))
        .probes(3);
    let (service, handle) = breaker(config);
    calls(&service, 20, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
    sleep(250 * MS).await;
    calls(&service, 2, Act::fail()).await;
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
}
