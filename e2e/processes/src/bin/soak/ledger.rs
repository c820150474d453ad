//! The requests of the load test, and their effects.

use std::sync::{Arc, Mutex, PoisonError};

/// The number of requests that are stored for each caller. Older requests have ended long ago.
const STORED: usize = 4096;

/// The number of a request: combines the caller and the caller's sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Nonce(pub(crate) u64);

impl Nonce {
    pub(crate) const fn new(caller: u64, sequence: u64) -> Self {
        Self(caller << 40 | sequence)
    }

    const fn caller(self) -> u64 {
        self.0 >> 40
    }

    const fn sequence(self) -> u64 {
        self.0 & ((1 << 40) - 1)
    }

    /// Returns random bits that determine the behaviour of the request.
    pub(crate) const fn bits(self) -> u64 {
        mix(self.0)
    }

    /// Returns the body of the request or of its response, with at most `max` bytes.
    pub(crate) fn bytes(self, max: u64) -> Vec<u8> {
        let wanted = usize::try_from(mix(self.0 ^ max) % (max + 1)).unwrap_or_default();
        let words = (0..wanted.div_ceil(8) as u64).map(|word| mix(self.0.wrapping_add(word << 32)));
        let mut bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
        bytes.truncate(wanted);
        bytes
    }
}

/// The mixing function of `SplitMix64`.
const fn mix(bits: u64) -> u64 {
    let bits = bits.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

/// Counts the effects of each request, in constant memory.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    callers: Arc<[Mutex<Vec<Entry>>]>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    sequence: u64,
    effects: u64,
}

/// The request is too old, so its effects can no longer be counted.
#[derive(Debug)]
pub(crate) struct Forgotten;

impl Ledger {
    pub(crate) fn new(callers: u64) -> Self {
        // No request has the number 0.
        let entry = Entry {
            sequence: 0,
            effects: 0,
        };
        let callers = (0..callers).map(|_| Mutex::new(vec![entry; STORED]));
        Self {
            callers: callers.collect(),
        }
    }

    /// Applies the effect of a request. Returns how often it was applied.
    pub(crate) fn act(&self, nonce: Nonce) -> Result<u64, Forgotten> {
        self.with(nonce, |entry| {
            let sequence = nonce.sequence();
            if entry.sequence > sequence {
                return Err(Forgotten);
            }
            if entry.sequence < sequence {
                *entry = Entry {
                    sequence,
                    effects: 0,
                };
            }
            entry.effects += 1;
            Ok(entry.effects)
        })
    }

    /// Returns how often the effect of a request was applied.
    pub(crate) fn effects(&self, nonce: Nonce) -> u64 {
        let found = self.with(nonce, |entry| {
            Ok(entry.effects * u64::from(entry.sequence == nonce.sequence()))
        });
        found.unwrap_or_default()
    }

    fn with<T>(
        &self,
        nonce: Nonce,
        act: impl FnOnce(&mut Entry) -> Result<T, Forgotten>,
    ) -> Result<T, Forgotten> {
        let caller = usize::try_from(nonce.caller()).map_err(|_| Forgotten)?;
        let slot = usize::try_from(nonce.sequence()).map_err(|_| Forgotten)? % STORED;
        let caller = self.callers.get(caller).ok_or(Forgotten)?;
        let mut entries = caller.lock().unwrap_or_else(PoisonError::into_inner);
        act(entries.get_mut(slot).ok_or(Forgotten)?)
    }
}
