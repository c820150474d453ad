//! Describes traffic and the endpoints that serve it. All times are in seconds.

use std::ops::Range;

/// A seeded source of random numbers (`SplitMix64`).
#[derive(Clone, Debug)]
pub(crate) struct SplitMix(pub(crate) u64);

impl SplitMix {
    pub(crate) fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    pub(crate) fn between(&mut self, low: f64, high: f64) -> f64 {
        let fraction = (f64::from((self.bits() >> 32) as u32) + 0.5) / 2_f64.powi(32);
        low + fraction * (high - low)
    }

    /// Returns a number in this range. Each order of magnitude is equally likely.
    pub(crate) fn scale(&mut self, low: f64, high: f64) -> f64 {
        self.between(low.ln(), high.ln()).exp()
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.between(0.0, 1.0) < probability
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.bits() >> 32).unwrap() % end
    }

    pub(crate) fn exponential(&mut self, mean: f64) -> f64 {
        -mean * self.between(0.0, 1.0).ln()
    }

    pub(crate) fn lognormal(&mut self, mean: f64, sigma: f64) -> f64 {
        let radius = self.exponential(2.0).sqrt();
        let normal = radius * self.between(0.0, std::f64::consts::TAU).cos();
        mean * (sigma * normal - sigma * sigma / 2.0).exp()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    /// This share of the calls fails at once.
    Fails(f64),
    Hangs,
    /// Calls take this many times as long.
    Slow(f64),
}

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) endpoints: u32,
    /// The calls that an endpoint runs at once. Further calls wait in its queue.
    pub(crate) workers: u32,
    /// An endpoint rejects calls beyond this number in its queue.
    pub(crate) queue: u32,
    /// Whether an endpoint drops a call that its caller has dropped.
    pub(crate) cancels: bool,
    /// The mean and the spread of the time that a call takes.
    pub(crate) latency: f64,
    pub(crate) sigma: f64,
    /// The share of the calls that fail at once on every endpoint.
    pub(crate) background: f64,
    /// The first `faulty` endpoints have the fault during this time.
    pub(crate) fault: Fault,
    pub(crate) faulty: u32,
    pub(crate) during: Range<f64>,
    /// Calls per second. They come in bursts of this size.
    pub(crate) rate: f64,
    pub(crate) burst: u32,
    pub(crate) duration: f64,
    pub(crate) timeout: f64,
    pub(crate) attempts: u32,
}

impl Scenario {
    /// Ten healthy endpoints with calls of 10 ms, at 60 % of their capacity. Faults begin at 1 s.
    pub(crate) fn usual() -> Self {
        Self {
            endpoints: 10,
            workers: 4,
            queue: u32::MAX,
            cancels: false,
            latency: 0.01,
            sigma: 0.5,
            background: 0.0,
            fault: Fault::Hangs,
            faulty: 0,
            during: 1.0..f64::MAX,
            rate: 2400.0,
            burst: 1,
            duration: 61.0,
            timeout: 1.0,
            attempts: 1,
        }
    }

    /// The seven fixed scenarios.
    pub(crate) fn table() -> [Self; 7] {
        let one = |fault| Self {
            fault,
            faulty: 1,
            ..Self::usual()
        };
        [
            Self::usual(),
            one(Fault::Fails(1.0)),
            one(Fault::Hangs),
            one(Fault::Slow(10.0)),
            one(Fault::Fails(0.5)),
            Self {
                rate: 3400.0,
                background: 0.0002,
                ..Self::usual()
            },
            Self {
                endpoints: 3,
                rate: 10.0,
                attempts: 2,
                ..one(Fault::Fails(1.0))
            },
        ]
    }

    /// Generates a scenario with about 4,000 calls.
    pub(crate) fn generate(seed: u64) -> Self {
        let rng = &mut SplitMix(seed);
        let mut count = |low: u32, high: u32| {
            let drawn = rng.scale(low.into(), f64::from(high) + 1.0);
            (low..high)
                .find(|it| f64::from(it + 1) > drawn)
                .unwrap_or(high)
        };
        let (endpoints, workers) = (count(2, 50), count(1, 8));
        let (queue, burst, faulty) = (count(1, 64), count(2, 40), count(1, endpoints));
        let latency = rng.scale(0.002, 300.0);
        let load = if rng.chance(0.25) {
            rng.scale(0.001, 0.1)
        } else {
            rng.between(0.1, 0.95)
        };
        let rate = load * f64::from(endpoints * workers) / latency;
        let duration = 4000.0 / rate;
        let begin = duration * rng.between(-0.2, 0.5);
        Self {
            endpoints,
            workers,
            queue: [u32::MAX, queue * workers][rng.below(2)],
            cancels: rng.chance(0.5),
            latency,
            sigma: rng.between(0.1, 1.2),
            background: [0.0, rng.scale(0.001, 0.5)][rng.below(2)],
            fault: match rng.below(4) {
                0 => Fault::Fails(1.0),
                1 => Fault::Fails(rng.between(0.05, 0.9)),
                2 => Fault::Hangs,
                _ => Fault::Slow(rng.scale(2.0, 20.0)),
            },
            faulty: if rng.chance(0.15) { 0 } else { faulty },
            during: begin..begin + duration * rng.between(0.1, 1.2),
            rate,
            burst: if rng.chance(0.25) { burst } else { 1 },
            duration,
            timeout: latency * rng.scale(4.0, 100.0),
            attempts: [1, 3][rng.below(2)],
        }
    }

    /// Returns the fault that an endpoint has at this time.
    pub(crate) fn fault_of(&self, endpoint: u32, time: f64) -> Option<Fault> {
        (endpoint < self.faulty && self.during.contains(&time)).then_some(self.fault)
    }
}
