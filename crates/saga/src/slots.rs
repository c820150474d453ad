//! Divides the concurrency of a runner, so that a backlog delays only itself.
//!
//! Each kind of work has a few reserved slots, and all kinds share the rest. A reserved slot is
//! never lent, because the borrower could keep it for a whole `step_timeout`.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::log::Lane;

/// A kind of work that has its own share of the slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Share {
    Lane(Lane),
    /// A caller of this runner waits for the saga.
    Awaited,
    /// The saga has been due longest, in any lane or in none. Retries have no other share.
    Oldest,
    /// The saga starts on this runner.
    Started,
}

/// Slots are reserved in this order, so a small runner has them only for the first shares.
const SHARES: [Share; 7] = [
    Share::Lane(Lane::Takeover),
    Share::Awaited,
    Share::Lane(Lane::Undo),
    Share::Oldest,
    Share::Started,
    Share::Lane(Lane::New),
    Share::Lane(Lane::FailingTakeover),
];

/// The number of slots that each share has in use.
pub(crate) type Used = BTreeMap<Share, usize>;

#[derive(Debug)]
pub(crate) struct Slots {
    reserved: Used,
    common: usize,
    used: watch::Sender<Used>,
}

/// A permit to work on one saga. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    share: Share,
    used: watch::Sender<Used>,
}

impl Slots {
    /// Reserves a quarter of the slots, or up to half if a share would otherwise get none.
    pub(crate) fn new(concurrency: usize) -> Self {
        let quarter = concurrency / 4;
        let count = quarter.saturating_mul(2).min(SHARES.len()).max(quarter);
        let mut reserved = Used::new();
        for share in SHARES.into_iter().cycle().take(count) {
            add(&mut reserved, share, 1);
        }
        Self {
            reserved,
            common: concurrency.saturating_sub(count),
            used: watch::Sender::default(),
        }
    }

    pub(crate) fn has_capacity(&self, share: Share) -> bool {
        self.available(&self.used.borrow(), share) > 0
    }

    /// Takes up to `most` slots. Half of the available ones stay free for sagas that start soon.
    pub(crate) fn take(&self, share: Share, most: usize) -> Vec<Slot> {
        let mut count = 0;
        self.used.send_if_modified(|used| {
            count = self.available(used, share).div_ceil(2).min(most);
            add(used, share, count);
            // Receivers wait only for freed slots.
            false
        });
        let slot = |_| Slot {
            share,
            used: self.used.clone(),
        };
        (0..count).map(slot).collect()
    }

    /// Returns a receiver that changes when a slot is freed.
    pub(crate) fn freed(&self) -> watch::Receiver<Used> {
        self.used.subscribe()
    }

    pub(crate) async fn all_free(&self) {
        let is_idle = |used: &Used| used.values().all(|count| *count == 0);
        self.freed().wait_for(is_idle).await.ok();
    }

    fn available(&self, used: &Used, share: Share) -> usize {
        let of = |counts: &Used, share| counts.get(&share).copied().unwrap_or_default();
        let beyond = |share| of(used, share).saturating_sub(of(&self.reserved, share));
        let taken = SHARES.into_iter().map(beyond).sum();
        let own = of(&self.reserved, share).saturating_sub(of(used, share));
        own.saturating_add(self.common.saturating_sub(taken))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.used.send_modify(|used| {
            let count = used.entry(self.share).or_default();
            *count = count.saturating_sub(1);
        });
    }
}

fn add(counts: &mut Used, share: Share, more: usize) {
    let count = counts.entry(share).or_default();
    *count = count.saturating_add(more);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(slots: &Slots, share: Share) -> Vec<Slot> {
        std::iter::from_fn(|| slots.take(share, 1).pop()).collect()
    }

    #[test]
    fn shares_add_up_to_the_concurrency_whichever_is_first() {
        for concurrency in (1..=40).chain([128, 1000]) {
            for first in SHARES {
                let slots = Slots::new(concurrency);
                let backlog = take_all(&slots, first);
                assert!(backlog.len() >= concurrency.div_ceil(2));
                let others = SHARES.into_iter().filter(|share| *share != first);
                let others: Vec<_> = others.map(|share| take_all(&slots, share)).collect();
                assert!(concurrency < 16 || others.iter().all(|slots| !slots.is_empty()));
                let taken = others.iter().map(Vec::len).sum::<usize>() + backlog.len();
                assert_eq!(taken, concurrency);
                drop(backlog);
                assert!(slots.has_capacity(first));
            }
        }
    }
}
