//! The amounts of long tests.
//!
//! | Variable | Form of the tests |
//! |---|---|
//! | none | short, so that a first `cargo test` ends soon |
//! | `MAINSTAY_LONG=1` | long, as CI runs them on every change |
//! | `MAINSTAY_THOROUGH=1` | thorough, as CI runs them every week |

use std::env::var_os;

/// Returns true in the thorough form.
pub fn is_thorough() -> bool {
    var_os("MAINSTAY_THOROUGH").is_some()
}

/// Returns `short` in the short form, and otherwise `long`.
pub fn short_or<T>(short: T, long: T) -> T {
    if is_thorough() || var_os("MAINSTAY_LONG").is_some() {
        long
    } else {
        short
    }
}

/// Returns `all` in the thorough form, and otherwise a tenth of it.
pub fn rounds(all: u64) -> u64 {
    if is_thorough() { all } else { all / 10 }
}

/// Returns only the first case in the short form, and otherwise all cases.
pub fn few_of<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().take(short_or(1, usize::MAX))
}
