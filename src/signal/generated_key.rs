//! Marks a request whose idempotency key the client has just generated.

use std::sync::Arc;

use crate::sync::{Lock, Toggle};

/// The idempotency key of a write. It decides which tiers of a balancer may get that write.
pub(crate) enum WriteKey {
    /// The user's own key. Any earlier call or process may have sent it.
    Given,
    Generated(GeneratedKey),
}

impl WriteKey {
    /// Records a failed attempt. Returns true if the next attempt must stay in the tier that a
    /// generated key is bound to. The write may leave it while no attempt `may_have_run`.
    pub(crate) fn record_failure(&self, may_have_run: bool) -> bool {
        let Self::Generated(key) = self else {
            return false;
        };
        let mut binding = key.uses.binding.lock();
        binding.may_have_run |= may_have_run;
        if !binding.may_have_run {
            binding.tiers.clear();
        }
        !binding.tiers.is_empty()
    }
}

/// Proves that no earlier call has used a request's idempotency key.
///
/// It contains the key, because a later layer may replace the header. It is valid for only one
/// call, because a worker may keep a clone of the request, and resend it a day later.
#[derive(Clone, Debug)]
pub(crate) struct GeneratedKey {
    key: [u8; Self::LENGTH],
    /// Shared by all clones of the request.
    uses: Arc<Uses>,
}

#[derive(Debug)]
struct Uses {
    /// A retry layer has begun a call with the key.
    has_begun: Toggle,
    /// A breaker has sent a request with the key.
    was_sent: Toggle,
    binding: Lock<Binding>,
}

/// The tiers that the write must stay in.
#[derive(Debug, Default)]
struct Binding {
    /// The id of each balancer that has sent the write, with the tier that it has chosen.
    tiers: Vec<(u32, u8)>,
    may_have_run: bool,
}

impl GeneratedKey {
    /// The length of a key: a quote, 32 hexadecimal digits, a quote.
    pub(crate) const LENGTH: usize = 34;

    pub(crate) fn new(key: [u8; Self::LENGTH]) -> Self {
        let uses = Arc::new(Uses {
            has_begun: Toggle::new(false),
            was_sent: Toggle::new(false),
            binding: Lock::default(),
        });
        Self { key, uses }
    }

    pub(crate) fn is_for(&self, key: &[u8]) -> bool {
        key == self.key
    }

    /// Records that a call begins. Returns false if the request or a clone of it began one before.
    pub(crate) fn begin_call(&self) -> bool {
        is_first_use(&self.uses.has_begun)
    }

    /// Records that the request is sent. Returns false if it or a clone of it was sent before.
    pub(crate) fn send(&self) -> bool {
        is_first_use(&self.uses.was_sent)
    }

    /// Returns the tier of this balancer that the write must stay in.
    pub(crate) fn tier(&self, balancer: u32) -> Option<u8> {
        let binding = self.uses.binding.lock();
        let bound = binding.tiers.iter().find(|(id, _)| *id == balancer);
        bound.map(|(_, tier)| *tier)
    }

    /// Keeps the write in this tier, until a retry layer finds that it has not run.
    pub(crate) fn bind(&self, balancer: u32, tier: u8) {
        let tiers = &mut self.uses.binding.lock().tiers;
        if !tiers.contains(&(balancer, tier)) {
            tiers.push((balancer, tier));
        }
    }
}

fn is_first_use(was_used: &Toggle) -> bool {
    let is_first = !was_used.is_on();
    was_used.turn(true);
    is_first
}
