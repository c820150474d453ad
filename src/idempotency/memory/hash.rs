//! The hash of store keys for hash maps.

use std::hash::{BuildHasher, Hasher};

use crate::value::Rng;

/// Hashes a key by combining two of its 64-bit words with random seeds, and multiplying them.
///
/// A key is a SHA-256 hash, so its bytes are already spread evenly. But clients choose the hashed
/// text, and could search for keys that share the few bits by which a map chooses a bucket. XOR
/// with a seed would not help, because such keys would still collide.
///
/// The halves of a 128-bit product are combined, so each bit depends on both words and on the
/// secret seeds. This costs one multiplication, while `SipHash` of the standard library costs about
/// 20 ns.
#[derive(Clone, Debug)]
pub(super) struct KeyHashBuilder {
    seeds: [u64; 2],
}

impl KeyHashBuilder {
    pub(super) fn random(rng: &Rng) -> Self {
        Self {
            seeds: [rng.bits(), rng.bits()],
        }
    }

    fn fold(&self, words: [u64; 2]) -> u64 {
        let [a, b] = words;
        let [s, t] = self.seeds;
        let product = u128::from(a ^ s).wrapping_mul(u128::from(b ^ t));
        #[expect(clippy::cast_possible_truncation, reason = "the two halves")]
        let folded = (product >> 64u32) as u64 ^ product as u64;
        folded
    }
}

impl BuildHasher for KeyHashBuilder {
    type Hasher = KeyHasher;

    fn build_hasher(&self) -> KeyHasher {
        KeyHasher {
            builder: self.clone(),
            hash: 0,
        }
    }
}

/// Hashes the first 16 bytes of a key and ignores the rest.
#[derive(Debug)]
pub(super) struct KeyHasher {
    builder: KeyHashBuilder,
    hash: u64,
}

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        let Some((first, rest)) = bytes.split_first_chunk::<8>() else {
            return;
        };
        let second = rest.first_chunk::<8>().unwrap_or(first);
        let words = [u64::from_le_bytes(*first), u64::from_le_bytes(*second)];
        self.hash = self.builder.fold(words);
    }

    fn write_usize(&mut self, _length: usize) {}

    fn finish(&self) -> u64 {
        self.hash
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::idempotency::StoreKey;

    #[test]
    fn similar_keys_are_spread_evenly() {
        let builder = KeyHashBuilder::random(&Rng::thread());
        let mut buckets = [0_u32; 64];
        let mut shards = [0_u32; 16];
        for n in 0..6400_u64 {
            let mut bytes = [0; 32];
            bytes[4..8].copy_from_slice(&n.to_be_bytes()[4..]);
            let hash = builder.hash_one(StoreKey::from_bytes(bytes));
            buckets[usize::try_from(hash & 63).unwrap()] += 1;
            shards[usize::try_from(hash >> 40 & 15).unwrap()] += 1;
        }
        // An even spread gives 100 and 400 for each. A hash that kept similar keys together would
        // give thousands.
        assert!(buckets.iter().all(|count| *count < 1000), "{buckets:?}");
        assert!(shards.iter().all(|count| *count < 2000), "{shards:?}");
    }

    #[test]
    fn clones_hash_equally_and_other_seeds_differ() {
        let builder = KeyHashBuilder::random(&Rng::seeded(1));
        let key = StoreKey::from_bytes([9; 32]);
        assert_eq!(builder.hash_one(key), builder.clone().hash_one(key));
        let other = KeyHashBuilder::random(&Rng::seeded(2));
        assert_ne!(builder.hash_one(key), other.hash_one(key));
    }
}
