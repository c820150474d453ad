//! Figures that depend on the compiler and on its standard library.
//!
//! A new compiler may change the layout of a type, or the allocations inside `std`. So the figures
//! are exact only with `MAINSTAY_EXACT=1`, which `.ci/run` sets for the compiler that CI pins.

use std::env::var_os;

/// Returns true if the compiler is the one that CI pins.
pub fn is_exact() -> bool {
    var_os("MAINSTAY_EXACT").is_some()
}

/// Returns the limit for a number of bytes: `bytes` on CI's compiler, and otherwise twice that.
pub fn size_limit(bytes: usize) -> usize {
    if is_exact() { bytes } else { 2 * bytes }
}

/// Checks a number of allocations: `expected` on CI's compiler, and otherwise at most twice that.
#[track_caller]
pub fn assert_allocations(counted: u64, expected: u64, of: &str) {
    if is_exact() {
        assert_eq!(counted, expected, "allocations of {of}");
    } else {
        assert!(counted <= 2 * expected, "{counted} allocations of {of}");
    }
}
