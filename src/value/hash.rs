//! The stable hash. Processes of different releases must agree on it, so it never changes.

use xxhash_rust::xxh3::xxh3_64;

/// Hashes a key or a name.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}

/// Hashes the hashes of a name and of a key, each as eight little-endian bytes.
pub(crate) fn mix(name: u64, key: u64) -> u64 {
    hash(&(u128::from(key) << 64 | u128::from(name)).to_le_bytes())
}

/// Converts a hash to a number between 0 and 1, excluding both.
pub(crate) fn fraction(hash: u64) -> f64 {
    (f64::from((hash >> 32) as u32) + 0.5) / 2_f64.powi(32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computed with the reference implementation of XXH3.
    #[test]
    fn hashes_are_those_of_earlier_releases() {
        for (name, key, expected) in [
            ("", "", 0x3927_3fe5_0536_541a),
            ("a", "b", 0x9377_b5b3_482b_f747),
            ("10.0.0.1:8080", "user-7", 0xf4fb_74c4_7f99_be30),
            ("eu.example", &"k".repeat(300), 0x6977_e11c_971d_d816),
        ] {
            assert_eq!(mix(hash(name.as_bytes()), hash(key.as_bytes())), expected);
        }
    }
}
