//! Claims the sagas that are due. The kinds of work, each a [`Share`] of the slots, take turns.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::log::{Lane, Record, SagaLog};
use crate::slots::Share;
use crate::telemetry;
use crate::worker::{Phase, Worker, after, jitter};

/// The most sagas of one claim.
const BATCH: usize = 32;
/// The most ids that are passed to one claim.
pub(crate) const CLAIM_IDS_MAX: usize = 256;
/// The most ids in an [`Overflow`]. Further sagas wait in the log until a poll claims them.
const OVERFLOW: usize = 4096;
/// The longest pause after a claim in an outage of the log.
const OUTAGE_PAUSE: Duration = Duration::from_secs(2);

/// The claims of one poll. Without a backlog, the first claim takes all sagas, and ends the poll.
const POLL: [Share; 5] = [
    Share::Oldest,
    Share::Lane(Lane::Takeover),
    Share::Lane(Lane::Undo),
    Share::Lane(Lane::New),
    Share::Lane(Lane::FailingTakeover),
];

/// The sagas that started on this runner and found no slot, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    ids: Mutex<VecDeque<String>>,
    added: Notify,
}

impl Overflow {
    pub(crate) fn add(&self, id: String) {
        let mut ids = self.ids.lock();
        if ids.len() < OVERFLOW && !ids.contains(&id) {
            ids.push_back(id);
            self.added.notify_one();
        }
    }

    /// Removes the ids that a claim has examined. Those that it did not take have another runner.
    fn remove(&self, offered: &[String], claimed: &[Record], is_full: bool) {
        let is_claimed = |id: &String| claimed.iter().any(|record| record.id == *id);
        let last = offered.iter().rposition(is_claimed).filter(|_| is_full);
        let seen = last.map_or(offered.len(), |last| last.saturating_add(1));
        self.ids.lock().drain(..seen);
    }
}

impl<L: SagaLog> Worker<L> {
    /// Claims until the shutdown. A claim is never dropped: its sagas would wait for their leases.
    pub(crate) async fn claims(self: &Arc<Self>) {
        let (mut phase, mut freed) = (self.phase.subscribe(), self.slots.freed());
        // The shares that may have due sagas, in the order of their turns.
        let mut turns = VecDeque::new();
        let mut next_poll = Instant::now();
        while self.is_working() {
            if Instant::now() >= next_poll {
                next_poll = after(jitter(self.policy.config.poll_interval));
                for share in POLL {
                    enqueue(&mut turns, share);
                }
            }
            if self.waiters.has_unclaimed() {
                enqueue(&mut turns, Share::Awaited);
            }
            if !self.overflow.ids.lock().is_empty() {
                enqueue(&mut turns, Share::Started);
            }
            freed.mark_unchanged();
            let next = turns
                .iter()
                .position(|share| self.slots.has_capacity(*share));
            if let Some(share) = next.and_then(|index| turns.remove(index)) {
                if self.claim(share).await {
                    turns.push_back(share);
                } else if share == Share::Oldest {
                    turns.clear();
                }
                if self.is_in_outage("claim") {
                    let stops = phase.wait_for(|phase| *phase != Phase::Working);
                    timeout(jitter(OUTAGE_PAUSE), stops).await.ok();
                }
                // A log that responds at once must not keep the claimed sagas from running.
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                () = sleep_until(next_poll) => {}
                () = self.due.notified() => next_poll = Instant::now(),
                () = self.waiters.found_unclaimed() => {}
                () = self.overflow.added.notified() => {}
                _ = freed.changed(), if !turns.is_empty() => {}
                _ = phase.changed() => {}
            }
        }
    }

    /// Claims due sagas for the free slots of a share. Returns true if more may be due.
    async fn claim(self: &Arc<Self>, share: Share) -> bool {
        let slots = self.slots.take(share, BATCH);
        if slots.is_empty() {
            return true;
        }
        let limit = u32::try_from(slots.len()).unwrap_or(1);
        let (sent, lease) = (Instant::now(), self.policy.config.lease);
        let (log, name, version) = (&self.log, &self.name, self.version);
        let ids = match share {
            Share::Awaited => self.waiters.unclaimed(),
            Share::Started => self
                .overflow
                .ids
                .lock()
                .iter()
                .take(CLAIM_IDS_MAX)
                .cloned()
                .collect(),
            Share::Oldest | Share::Lane(_) => Vec::new(),
        };
        let claim = async {
            match share {
                Share::Oldest => log.claim(name, version, lease, limit).await,
                Share::Lane(lane) => log.claim_lane(name, version, lease, limit, lane).await,
                Share::Awaited | Share::Started => {
                    log.claim_ids(name, version, lease, limit, &ids).await
                }
            }
        };
        let records = self.call("claim", claim).await.unwrap_or_default();
        let is_full = records.len() >= slots.len();
        if share == Share::Started {
            self.overflow.remove(&ids, &records, is_full);
        }
        let not_due = ids.iter().filter(|_| !is_full);
        let claimed = records.iter().map(|record| &record.id);
        self.waiters.skip(not_due.chain(claimed));
        for (record, slot) in records.into_iter().zip(slots) {
            telemetry::claimed(&record);
            tokio::spawn(Arc::clone(self).execute(record, sent, slot));
        }
        is_full
    }
}

fn enqueue(turns: &mut VecDeque<Share>, share: Share) {
    if !turns.contains(&share) {
        turns.push_back(share);
    }
}
