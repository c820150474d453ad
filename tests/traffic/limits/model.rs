//! A service with a few workers and a queue, behind a limit on the calls in flight.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use mainstay::Rng;

use super::rules::{Rule, Sample};
use crate::lab::random;

/// The traffic, and the service behind the limit.
#[derive(Clone, Copy)]
pub(crate) struct Model {
    pub(crate) workers: usize,
    /// The mean time that a worker needs for a call, by the second since the start.
    pub(crate) takes: fn(u64) -> Duration,
    /// The calls a second, by the second since the start.
    pub(crate) rate: fn(u64) -> f64,
}

/// The time after which a call times out.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The calls of the measured seconds.
#[derive(Debug, Default)]
pub(crate) struct Run {
    latencies: Vec<Duration>,
    pub(crate) rejected: u32,
    seconds: f64,
}

impl Run {
    /// Returns the number of successes a second.
    pub(crate) fn goodput(&self) -> f64 {
        let goodput = u32::try_from(self.latencies.len()).unwrap();
        f64::from(goodput) / self.seconds
    }

    /// Returns this percentile of the response times.
    pub(crate) fn latency(&self, percent: usize) -> Duration {
        let last = self.latencies.len().saturating_sub(1);
        let latency = self.latencies.get(last * percent / 100);
        latency.copied().unwrap_or_default()
    }
}

/// A call that the limit has admitted.
#[derive(Clone, Copy)]
struct Call {
    began: Duration,
    in_flight: u32,
}

struct Simulation<'a> {
    model: Model,
    rng: Rng,
    rule: &'a mut dyn Rule,
    calls: Vec<Call>,
    /// When each worker is free again, and the number of its call.
    busy: BinaryHeap<Reverse<(Duration, usize)>>,
    queue: VecDeque<usize>,
}

impl Model {
    /// Sends calls for `to` seconds, and reports those since the second `from`.
    pub(crate) fn run(self, rule: &mut dyn Rule, from: u32, to: u32) -> Run {
        let mut simulation = Simulation {
            model: self,
            rng: random::rng(1, 1),
            rule,
            calls: Vec::new(),
            busy: BinaryHeap::new(),
            queue: VecDeque::new(),
        };
        let mut run = Run {
            seconds: f64::from(to - from),
            ..Run::default()
        };
        let [from, to] = [from, to].map(|second| Duration::from_secs(second.into()));
        let mut now = Duration::ZERO;
        while now < to {
            while let Some(sample) = simulation.end_call(now) {
                if sample.ended >= from && !sample.overload {
                    run.latencies.push(sample.latency());
                }
            }
            let admitted = simulation.begin_call(now);
            run.rejected += u32::from(!admitted && now >= from);
            let mean = Duration::from_secs_f64(1.0 / (self.rate)(now.as_secs()));
            now += random::exponential(&simulation.rng, mean);
        }
        run.latencies.sort_unstable();
        run
    }
}

impl Simulation<'_> {
    /// Ends the next call that ends by `now`.
    fn end_call(&mut self, now: Duration) -> Option<Sample> {
        let Reverse((ended, number)) = *self.busy.peek()?;
        if ended > now {
            return None;
        }
        self.busy.pop();
        let Call { began, in_flight } = self.calls[number];
        let sample = Sample {
            number,
            began,
            ended,
            in_flight,
            overload: ended >= began + TIMEOUT,
        };
        self.rule.record(&sample);
        if let Some(next) = self.queue.pop_front() {
            self.work(next, ended);
        }
        Some(sample)
    }

    /// Returns false if the limit rejects the call.
    fn begin_call(&mut self, now: Duration) -> bool {
        let in_flight = u32::try_from(self.busy.len() + self.queue.len()).unwrap() + 1;
        if !self.rule.admits(in_flight) {
            return false;
        }
        let number = self.calls.len();
        let began = now;
        self.rule.begin(in_flight, now);
        self.calls.push(Call { began, in_flight });
        if self.busy.len() < self.model.workers {
            self.work(number, now);
        } else {
            self.queue.push_back(number);
        }
        true
    }

    fn work(&mut self, number: usize, now: Duration) {
        let takes = random::exponential(&self.rng, (self.model.takes)(now.as_secs()));
        let timeout = self.calls[number].began + TIMEOUT;
        let ends = (now + takes).min(timeout.max(now));
        self.busy.push(Reverse((ends, number)));
    }
}
