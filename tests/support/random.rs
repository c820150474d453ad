//! The seeds of random tests.

use std::ops::Range;

/// Returns all seeds, or only the one in `MAINSTAY_SEED`. If the test panics, the last seed is
/// printed.
pub fn seeds(all: Range<u64>) -> Seeds {
    let one = std::env::var("MAINSTAY_SEED").ok();
    let one = one.map(|seed| seed.parse().expect("MAINSTAY_SEED is a number"));
    Seeds {
        is_complete: one.is_none(),
        rest: one.map_or(all, |seed| seed..seed + 1),
        last: None,
    }
}

/// The result of [`seeds`].
#[derive(Debug)]
pub struct Seeds {
    rest: Range<u64>,
    last: Option<u64>,
    is_complete: bool,
}

impl Seeds {
    /// Returns false if `MAINSTAY_SEED` has chosen a single seed. A total over all seeds then means
    /// nothing.
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.last = self.rest.next();
        self.last
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        if let (Some(seed), true) = (self.last, std::thread::panicking()) {
            eprintln!("run it again with MAINSTAY_SEED={seed}");
        }
    }
}
