//! Rules that find the limit from the durations of calls: ours, and others from their formulas.

use std::collections::VecDeque;
use std::time::Duration;

use mainstay::Rng;

use super::gradient::{self, Gradient, Signal};

/// A call that ended. Its times count from the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) number: usize,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    /// The number of calls in flight when the call began, including itself.
    pub(crate) in_flight: u32,
    /// Whether the call timed out, or the service rejected it because of overload.
    pub(crate) overload: bool,
}

impl Sample {
    pub(crate) fn latency(&self) -> Duration {
        self.ended.saturating_sub(self.began)
    }
}

pub(crate) trait Rule {
    /// Returns the largest number of calls in flight.
    fn limit(&self) -> f64;
    /// Returns true if a call may begin. `in_flight` includes it.
    fn admits(&mut self, in_flight: u32) -> bool {
        f64::from(in_flight) <= self.limit()
    }
    fn begin(&mut self, _in_flight: u32, _now: Duration) {}
    fn record(&mut self, sample: &Sample);
}

/// The calls that ended since the last decision.
#[derive(Default)]
struct Window {
    began: Duration,
    calls: u32,
    overloads: u32,
    most_in_flight: u32,
    /// The latencies of calls without an overload, in seconds.
    latencies: Vec<f64>,
}

impl Window {
    fn add(&mut self, sample: &Sample) {
        self.calls += 1;
        self.most_in_flight = self.most_in_flight.max(sample.in_flight);
        if sample.overload {
            self.overloads += 1;
        } else {
            self.latencies.push(sample.latency().as_secs_f64());
        }
    }

    /// Returns the window if it has `enough` calls and lasted long enough, and begins another.
    fn take_if(&mut self, enough: bool, now: Duration, lasts: Duration) -> Option<Self> {
        let next = Self {
            began: now,
            ..Self::default()
        };
        let is_complete = enough && now.saturating_sub(self.began) >= lasts;
        is_complete.then(|| std::mem::replace(self, next))
    }

    /// Returns the number of calls without an overload.
    fn successes(&self) -> u32 {
        self.calls - self.overloads
    }

    /// Returns the mean latency, unless all calls met an overload.
    fn mean(&self) -> Option<f64> {
        let sum: f64 = self.latencies.iter().sum();
        (self.successes() > 0).then(|| sum / f64::from(self.successes()))
    }
}

/// The rule of the bulkhead, with its default range.
pub(crate) struct Ours {
    gradient: Gradient,
    /// By the number of the call.
    samples: Vec<Option<gradient::Sample>>,
}

impl Ours {
    pub(crate) fn new() -> Self {
        Self::with_min(8)
    }

    pub(crate) fn with_min(min: u32) -> Self {
        Self {
            gradient: Gradient::new(min, 1000),
            samples: Vec::new(),
        }
    }
}

impl Rule for Ours {
    fn limit(&self) -> f64 {
        self.gradient.limit().into()
    }

    fn begin(&mut self, in_flight: u32, now: Duration) {
        self.samples.push(self.gradient.begin(in_flight, now));
    }

    fn record(&mut self, call: &Sample) {
        let signal = if call.overload {
            Signal::Overload
        } else {
            Signal::Success
        };
        if let Some(sample) = self.samples[call.number] {
            self.gradient.end(sample, signal, call.ended);
        }
    }
}

/// Several clients with our rule. Each sees only its own calls.
pub(crate) struct Clients {
    /// The rule of each client, and its calls in flight.
    each: Vec<(Ours, u32)>,
    /// For each call, its client and its number there.
    calls: Vec<(usize, usize)>,
    caller: usize,
    rng: Rng,
}

impl Clients {
    pub(crate) fn new(clients: usize) -> Self {
        Self {
            each: (0..clients).map(|_| (Ours::new(), 0)).collect(),
            calls: Vec::new(),
            caller: 0,
            rng: Rng::seeded(1),
        }
    }
}

impl Rule for Clients {
    fn limit(&self) -> f64 {
        self.each.iter().map(|(rule, _)| rule.limit()).sum()
    }

    fn admits(&mut self, _: u32) -> bool {
        self.caller = usize::try_from(self.rng.bits() >> 32).unwrap() % self.each.len();
        let (rule, in_flight) = &mut self.each[self.caller];
        rule.admits(*in_flight + 1)
    }

    fn begin(&mut self, _: u32, now: Duration) {
        let (rule, in_flight) = &mut self.each[self.caller];
        self.calls.push((self.caller, rule.samples.len()));
        *in_flight += 1;
        rule.begin(*in_flight, now);
    }

    fn record(&mut self, call: &Sample) {
        let (client, number) = self.calls[call.number];
        let (rule, in_flight) = &mut self.each[client];
        *in_flight -= 1;
        rule.record(&Sample { number, ..*call });
    }
}

/// The shortest window of the libraries' rules.
const SECOND: Duration = Duration::from_secs(1);

/// An average of about the last `age` values, and of all values at first.
struct Average {
    value: f64,
    count: u32,
    age: u32,
}

impl Average {
    const fn new(age: u32) -> Self {
        Self {
            value: 0.0,
            count: 0,
            age,
        }
    }

    fn add(&mut self, value: f64) -> f64 {
        self.count += 1;
        let weight = if self.count <= 10 {
            1.0 / f64::from(self.count)
        } else {
            2.0 / f64::from(self.age + 1)
        };
        self.value += weight * (value - self.value);
        self.value
    }
}

/// `Gradient2Limit` of Netflix' concurrency-limits: compares the mean latency with a long average.
pub(crate) struct Gradient2 {
    limit: f64,
    long: Average,
    window: Window,
}

impl Gradient2 {
    pub(crate) fn new() -> Self {
        Self {
            limit: 20.0,
            long: Average::new(600),
            window: Window::default(),
        }
    }
}

impl Rule for Gradient2 {
    fn limit(&self) -> f64 {
        self.limit
    }

    fn record(&mut self, sample: &Sample) {
        let timed = Sample {
            overload: false,
            ..*sample
        };
        self.window.add(&timed);
        let window = &mut self.window;
        let enough = window.calls >= 10;
        let Some(window) = window.take_if(enough, sample.ended, SECOND) else {
            return;
        };
        let short = window.mean().expect("no call is an overload");
        let long = self.long.add(short);
        if long / short > 2.0 {
            self.long.value *= 0.95;
        }
        if f64::from(window.most_in_flight) < self.limit / 2.0 {
            return;
        }
        let gradient = (1.5 * long / short).clamp(0.5, 1.0);
        let limit = 0.8 * self.limit + 0.2 * (self.limit * gradient + 4.0);
        self.limit = limit.clamp(20.0, 200.0);
    }
}

/// The adaptive limiter of failsafe-go: estimates the queue from the 90th percentile, and checks
/// whether more calls in flight still mean more throughput.
pub(crate) struct Failsafe {
    limit: f64,
    window: Window,
    quantiles: VecDeque<f64>,
    recent: Average,
    baseline: Average,
    /// The calls in flight, the throughput and the latency of the last windows.
    history: VecDeque<[f64; 3]>,
}

/// Columns of the history.
const THROUGHPUT: usize = 1;
const LATENCY: usize = 2;

impl Failsafe {
    pub(crate) fn new() -> Self {
        Self {
            limit: 20.0,
            window: Window::default(),
            quantiles: VecDeque::new(),
            recent: Average::new(5),
            baseline: Average::new(10),
            history: VecDeque::new(),
        }
    }

    /// Returns the median of the last five values.
    fn median(&mut self, quantile: f64) -> f64 {
        self.quantiles.push_back(quantile);
        if self.quantiles.len() > 5 {
            self.quantiles.pop_front();
        }
        let mut sorted: Vec<_> = self.quantiles.iter().copied().collect();
        sorted.sort_by(f64::total_cmp);
        sorted[sorted.len() / 2]
    }

    /// Returns how a column correlates with the calls in flight, and its coefficient of variation.
    fn correlation(&self, column: usize) -> (f64, f64) {
        let count = f64::from(u32::try_from(self.history.len()).unwrap());
        let sum = |of: &dyn Fn(&[f64; 3]) -> f64| self.history.iter().map(of).sum::<f64>();
        let calls = sum(&|row| row[0]) / count;
        let mean = sum(&|row| row[column]) / count;
        let spread =
            sum(&|row| (row[0] - calls).powi(2)) * sum(&|row| (row[column] - mean).powi(2));
        let common = sum(&|row| (row[0] - calls) * (row[column] - mean));
        let variation = (sum(&|row| (row[column] - mean).powi(2)) / count).sqrt() / mean;
        if count < 10.0 || spread <= 0.0 {
            return (0.0, variation);
        }
        (common / spread.sqrt(), variation)
    }

    fn is_overloaded(&self) -> bool {
        let (throughput, variation) = self.correlation(THROUGHPUT);
        let (latency, _) = self.correlation(LATENCY);
        throughput < 0.0 || (latency > 0.5 && (throughput < 0.3 || variation < 0.2))
    }
}

impl Rule for Failsafe {
    fn limit(&self) -> f64 {
        self.limit
    }

    fn record(&mut self, sample: &Sample) {
        if !sample.overload {
            self.window.add(sample);
        }
        let window = &mut self.window;
        let enough = window.calls >= 50;
        let Some(mut window) = window.take_if(enough, sample.ended, SECOND) else {
            return;
        };
        window.latencies.sort_by(f64::total_cmp);
        let quantile = window.latencies[window.latencies.len() * 9 / 10];
        let median = self.median(quantile);
        let recent = self.recent.add(median);
        let baseline = self.baseline.add(recent);
        let most = f64::from(window.most_in_flight);
        self.history.push_back([most, most / recent, recent]);
        if self.history.len() > 50 {
            self.history.pop_front();
        }
        let queue = (self.limit * (1.0 - baseline / recent)).ceil();
        let step = self.limit.log10().floor().max(1.0);
        let is_full = f64::from(sample.in_flight) >= self.limit.floor();
        if queue > 6.0 * step || (is_full && self.is_overloaded()) || self.limit > 5.0 * most {
            self.limit -= step;
        } else if queue < 3.0 * step {
            self.limit += step;
        }
        self.limit = self.limit.clamp(1.0, 200.0);
    }
}
