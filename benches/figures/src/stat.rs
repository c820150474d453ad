//! Means and their range over the seeds.

use std::fmt;

/// The results of several runs: mean, minimum and maximum.
#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub mean: f64,
    pub low: f64,
    pub high: f64,
}

impl Stat {
    /// Computes the statistics of all finite values. Returns `None` if there is none.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let values: Vec<f64> = values
            .into_iter()
            .filter(|value| value.is_finite())
            .collect();
        let mean = values.iter().sum::<f64>() / values.len() as f64;
        let low = values.iter().copied().reduce(f64::min)?;
        let high = values.iter().copied().reduce(f64::max)?;
        Some(Self { mean, low, high })
    }
}

/// Shows the mean, and the range in brackets if its ends differ at this precision.
impl fmt::Display for Stat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = f.precision().unwrap_or(0);
        let values = [self.mean, self.low, self.high];
        let [mean, low, high] = values.map(|value| format!("{value:.decimals$}"));
        if low == high {
            f.write_str(&mean)
        } else {
            write!(f, "{mean} ({low} to {high})")
        }
    }
}

/// Returns the value below which `share` of the sorted values are.
pub fn percentile(sorted: &[f64], share: f64) -> Option<f64> {
    let last = sorted.len().checked_sub(1)?;
    sorted.get((last as f64 * share).round() as usize).copied()
}
