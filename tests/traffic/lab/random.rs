//! Random numbers. Each part of a run has its own sequence, so a stack that sends more requests
//! does not change the random values of the other parts.

use std::time::Duration;

use mainstay::Rng;

pub(crate) fn rng(client: u64, part: u64) -> Rng {
    Rng::seeded((client << 8 | part).wrapping_mul(0x9E37_79B9_7F4A_7C15))
}

/// Returns a number that is uniform in `0 .. 1`.
pub(crate) fn uniform(rng: &Rng) -> f64 {
    let [a, b, c, d, ..] = rng.bits().to_le_bytes();
    f64::from(u32::from_le_bytes([a, b, c, d])) / 2_f64.powi(32)
}

/// Returns an exponentially distributed duration with this mean.
pub(crate) fn exponential(rng: &Rng, mean: Duration) -> Duration {
    mean.mul_f64(-(1.0 - uniform(rng)).ln())
}
