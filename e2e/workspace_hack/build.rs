//! Only names the build dependency, because Cargo warns of one that no code uses.

use syn as _;

fn main() {}
