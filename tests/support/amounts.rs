//! The amounts of long tests. `MAINSTAY_THOROUGH=1` runs all their seeds and cases.
//!
//! A test of money, privacy or locks uses only `rounds`, so that each change runs all its cases.

/// Returns true in the thorough form.
pub fn is_thorough() -> bool {
    std::env::var_os("MAINSTAY_THOROUGH").is_some()
}

/// Returns `long` in the thorough form, and otherwise `short`.
pub fn short_or<T>(short: T, long: T) -> T {
    if is_thorough() { long } else { short }
}

/// Returns `all` in the thorough form, and otherwise a tenth of it.
pub fn rounds(all: u64) -> u64 {
    short_or(all / 10, all)
}

/// Returns all cases in the thorough form, and otherwise only the first.
pub fn few_of<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().take(short_or(1, usize::MAX))
}
