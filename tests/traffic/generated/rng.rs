//! Random values for scenarios and their calls.

/// A `SplitMix64` sequence. It is cheap to start, so each request can have its own.
pub(crate) struct SplitMix(u64);

impl SplitMix {
    /// Starts the sequence that belongs to these numbers.
    pub(crate) fn of(keys: [u64; 3]) -> Self {
        let mut rng = Self(0);
        for key in keys {
            rng.0 = rng.bits() ^ key;
        }
        rng
    }

    pub(crate) const fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn uniform(&mut self, from: f64, to: f64) -> f64 {
        let fraction = f64::from((self.bits() >> 32) as u32) / 4_294_967_296.0;
        from + (to - from) * fraction
    }

    /// Returns a number in this range. Each order of magnitude is equally likely.
    pub(crate) fn magnitude(&mut self, from: f64, to: f64) -> f64 {
        self.uniform(from.ln(), to.ln()).exp()
    }

    pub(crate) fn exponential(&mut self, mean: f64) -> f64 {
        -mean * (1.0 - self.uniform(0.0, 1.0)).ln()
    }

    pub(crate) fn chance(&mut self, share: f64) -> bool {
        self.uniform(0.0, 1.0) < share
    }

    pub(crate) fn pick<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[(self.bits() >> 32) as usize % N]
    }
}

/// Rounds up to a count of at least 1.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it saturates"
)]
pub(crate) fn count(number: f64) -> u32 {
    (number.ceil() as u32).max(1)
}
