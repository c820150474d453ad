//! Limits for the cost of this crate's layers, relative to other crates.

use crate::cases::OURS;
use crate::driver::Times;
use crate::measure::Sample;

/// The highest allowed ratio of two cases.
#[derive(Clone, Copy, Debug)]
pub struct Goal {
    pub row: &'static str,
    /// Names in the same row, or whole names of cases. The cheapest of them counts.
    pub theirs: &'static [&'static str],
    pub most: f64,
    pub threads: u8,
    /// The cost that both cases share. It is subtracted from both.
    pub floor: Option<&'static str>,
}

const fn goal(row: &'static str, theirs: &'static [&'static str], most: f64) -> Goal {
    Goal {
        row,
        theirs,
        most,
        threads: 1,
        floor: None,
    }
}

impl Goal {
    const fn on_two_threads(self) -> Self {
        Self { threads: 2, ..self }
    }

    const fn over(self, floor: &'static str) -> Self {
        Self {
            floor: Some(floor),
            ..self
        }
    }
}

/// No layer is slower than in the two other libraries, and no stack slower than the best single
/// crates.
pub const GOALS: &[Goal] = &[
    goal("timeout", &["tower-resilience"], 1.0),
    goal("timeout", &["seatbelt"], 1.0),
    goal("timeout-pends", &["tower-resilience"], 1.0),
    goal("timeout-pends", &["seatbelt"], 1.0),
    goal("retry", &["tower-resilience"], 1.0),
    goal("retry", &["seatbelt"], 1.0),
    goal("breaker-calls", &["tower-resilience"], 1.0),
    goal("breaker-row", &["tower-resilience"], 1.0),
    goal("breaker-time", &["tower-resilience-100us"], 1.0),
    goal("breaker-time", &["seatbelt"], 1.0),
    goal("breaker-open", &["tower-resilience"], 1.0),
    goal("breaker-open", &["seatbelt"], 1.0),
    goal("bulkhead", &["tower-resilience"], 1.0),
    goal("idempotency-hit", &["tower-resilience"], 1.0),
    goal("idempotency-miss", &["tower-resilience"], 1.0),
    goal("stack4", &["tower-resilience"], 1.0),
    goal("stack4", &["seatbelt"], 1.0),
    goal("stack4", &["best-of-peers"], 1.0),
    goal("stack4", &["best-of-peers"], 1.0).on_two_threads(),
    goal("stack5", &["tower-resilience"], 1.0).over("floor/http-call"),
];

/// The highest allowed ratio of the time on two threads to the time on one, if clones must not
/// contend for a cache line.
pub const FLAT: (&str, f64) = ("breaker-time", 1.3);

/// The allowed allocations of a call, beyond those of the floor.
pub const ALLOCATIONS: &[(&str, Option<&str>, f64)] = &[
    ("timeout", None, 0.0),
    ("timeout-pends", None, 0.0),
    ("retry", None, 0.0),
    ("breaker-calls", None, 0.0),
    ("breaker-row", None, 0.0),
    ("breaker-time", None, 0.0),
    ("breaker-open", None, 0.0),
    ("bulkhead", None, 0.0),
    ("stack4", None, 0.0),
    ("trace", Some("floor/http-call"), 1.0),
];

/// The allowed size of a call's future in bytes.
pub const FUTURE: (&str, f64) = ("stack4", 256.0);

/// The allowed number of crates, with one layer and with the default features.
pub const CRATES: [(&str, u32); 2] = [
    ("mainstay, one layer (timeout)", 16),
    ("mainstay, default", 35),
];

impl Goal {
    pub fn name(&self) -> String {
        let threads = if self.threads == 2 { ", 2 threads" } else { "" };
        let over = if self.floor.is_some() {
            ", over the floor"
        } else {
            ""
        };
        format!("{} / {}{threads}{over}", self.row, self.theirs.join(" or "))
    }

    fn figure(self) -> fn(&Sample) -> f64 {
        if self.threads == 2 {
            |sample| sample.median_of_two
        } else {
            |sample| sample.median
        }
    }

    /// Returns the ratio of each of this crate's cases to the cheapest of the others.
    pub fn ratios(&self, times: &Times) -> Option<[f64; 4]> {
        let figure = self.figure();
        let named = |name: &str| match name.contains('/') {
            true => name.to_owned(),
            false => format!("{}/{name}", self.row),
        };
        let theirs = self.theirs.iter().map(|name| named(name));
        let theirs = theirs.min_by(|one, other| {
            let of = |name: &str| times.median(name, figure).unwrap_or(f64::INFINITY);
            of(one).total_cmp(&of(other))
        })?;
        let mut ratios = [0.0; 4];
        for (ratio, ours) in ratios.iter_mut().zip(OURS) {
            *ratio = times.ratio(&named(ours), &theirs, self.floor, figure)?;
        }
        Some(ratios)
    }
}
