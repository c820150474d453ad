//! The callers that wait for outcomes. One task reads the log for all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::claims::CLAIM_IDS_MAX;
use crate::log::{Record, SagaLog, Status};
use crate::worker::{Worker, after};

/// The shortest pause between two reads.
const PAUSE: Duration = Duration::from_millis(10);
/// The most ids of one read.
const READ_BATCH: usize = 2000;

/// The id of the saga, and the number of the caller.
type Key = (String, u64);

#[derive(Debug, Default)]
pub(crate) struct Waiters {
    state: Mutex<State>,
    /// Notified if a read is due earlier than planned.
    reschedule: Notify,
    unclaimed: Notify,
}

#[derive(Debug, Default)]
struct State {
    waiting: BTreeMap<Key, Waiter>,
    /// The awaited sagas that had no runner at the last read. Retries of steps are last.
    unclaimed: BTreeMap<(bool, u64), String>,
    callers: u64,
    has_reader: bool,
}

#[derive(Debug)]
struct Waiter {
    /// Gets the record that has ended or is stuck, or `None` if the log has no such saga.
    sender: oneshot::Sender<Option<Record>>,
    next_read: Instant,
    /// Doubles with each read, up to `poll_interval`.
    pause: Duration,
}

impl<L: SagaLog> Worker<L> {
    /// Waits until a saga has ended or is stuck. Returns `None` if the log has no such saga.
    pub(crate) async fn wait(self: &Arc<Self>, id: &str) -> Option<Record> {
        loop {
            let (sender, receiver) = oneshot::channel();
            let (key, needs_reader) = self.waiters.join(id, sender);
            let _guard = WaiterGuard(&self.waiters, key);
            if needs_reader {
                tokio::spawn(Reader(Some(Arc::clone(self))).run());
            }
            if let Ok(found) = receiver.await {
                return found;
            }
            // The reader's runtime has ended, or the log has panicked.
            sleep(self.policy.config.poll_interval).await;
        }
    }

    /// Reads the sagas of these callers. After an error, their next read is already planned.
    async fn read(&self, keys: &[Key]) {
        let mut ids: Vec<_> = keys.iter().map(|(id, _)| id.clone()).collect();
        ids.dedup();
        if let Ok(found) = self.call("get", self.log.get_many(&self.name, &ids)).await {
            self.waiters.deliver(keys, &found, self.version);
        }
    }
}

impl Waiters {
    /// Passes on a record that this runner has saved.
    pub(crate) fn saved(&self, record: &Record) {
        if record.status == Status::Running {
            return;
        }
        let (mut state, now) = (self.state.lock(), Instant::now());
        for key in state.keys_of(&record.id) {
            if record.status != Status::Stuck {
                state.end(&key, Some(record));
            } else if let Some(waiter) = state.waiting.get_mut(&key) {
                // An operator may have retried the saga before this caller came.
                waiter.next_read = now;
                self.reschedule.notify_one();
            }
        }
    }

    pub(crate) fn has_unclaimed(&self) -> bool {
        !self.state.lock().unclaimed.is_empty()
    }

    pub(crate) async fn found_unclaimed(&self) {
        self.unclaimed.notified().await;
    }

    /// Returns the ids for the next claim.
    pub(crate) fn unclaimed(&self) -> Vec<String> {
        let (state, mut seen) = (self.state.lock(), BTreeSet::new());
        let ids = state.unclaimed.values().filter(|id| seen.insert(*id));
        ids.take(CLAIM_IDS_MAX).cloned().collect()
    }

    /// Leaves these sagas out of claims until they are read again.
    pub(crate) fn skip<'a>(&self, ids: impl Iterator<Item = &'a String>) {
        let mut state = self.state.lock();
        for id in ids {
            for (_, caller) in state.keys_of(id) {
                state.skip(caller);
            }
        }
    }

    /// Adds a caller. Returns its key, and true if it must start the reader.
    fn join(&self, id: &str, sender: oneshot::Sender<Option<Record>>) -> (Key, bool) {
        let waiter = Waiter {
            sender,
            next_read: Instant::now(),
            pause: PAUSE,
        };
        let mut state = self.state.lock();
        state.callers = state.callers.wrapping_add(1);
        let key = (id.to_owned(), state.callers);
        state.waiting.insert(key.clone(), waiter);
        self.reschedule.notify_one();
        (key, !std::mem::replace(&mut state.has_reader, true))
    }

    /// Returns the callers that are due for a read, and schedules their next one. Callers in the
    /// second half of their pause are included, so that soon all share the same reads.
    fn take_due(&self, longest: Duration) -> Vec<Key> {
        let (now, mut due) = (Instant::now(), Vec::new());
        for (key, waiter) in &mut self.state.lock().waiting {
            if waiter.next_read.saturating_duration_since(now) <= waiter.pause.div_f64(2.0) {
                waiter.pause = waiter.pause.saturating_mul(2).min(longest);
                waiter.next_read = now.checked_add(waiter.pause).unwrap_or(now);
                due.push(key.clone());
            }
        }
        due
    }

    /// Returns the time of the next read. Without callers, the reader must end.
    fn next_read(&self) -> Option<Instant> {
        let mut state = self.state.lock();
        let next = state.waiting.values().map(|waiter| waiter.next_read).min();
        state.has_reader = next.is_some();
        next
    }

    fn deliver(&self, keys: &[Key], found: &[Record], version: u32) {
        let found: BTreeMap<_, _> = found.iter().map(|record| (&record.id, record)).collect();
        let mut state = self.state.lock();
        for key @ (id, caller) in keys {
            match found.get(id).copied() {
                Some(record) if record.status == Status::Running => {
                    state.skip(*caller);
                    let is_free = record.claims == 0 && record.version == version;
                    if is_free && state.waiting.contains_key(key) {
                        let rank = (record.lane().is_none(), *caller);
                        state.unclaimed.insert(rank, id.clone());
                        self.unclaimed.notify_one();
                    }
                }
                ended => state.end(key, ended),
            }
        }
    }
}

impl State {
    fn keys_of(&self, id: &str) -> Vec<Key> {
        let callers = (id.to_owned(), 0)..=(id.to_owned(), u64::MAX);
        let waiting = self.waiting.range(callers);
        waiting.map(|(key, _)| key.clone()).collect()
    }

    fn end(&mut self, key: &Key, found: Option<&Record>) {
        self.skip(key.1);
        if let Some(waiter) = self.waiting.remove(key) {
            waiter.sender.send(found.cloned()).ok();
        }
    }

    fn skip(&mut self, caller: u64) {
        self.unclaimed.remove(&(false, caller));
        self.unclaimed.remove(&(true, caller));
    }
}

/// Removes a caller that stops waiting.
struct WaiterGuard<'a>(&'a Waiters, Key);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.end(&self.1, None);
        if state.waiting.is_empty() {
            // The reader ends now, and not at its next read.
            self.0.reschedule.notify_one();
        }
    }
}

/// The task that reads for all callers. If it is dropped early, they start another.
struct Reader<L>(Option<Arc<Worker<L>>>);

impl<L: SagaLog> Reader<L> {
    async fn run(mut self) {
        let Some(worker) = self.0.clone() else {
            return;
        };
        let (waiters, longest) = (&worker.waiters, worker.policy.config.poll_interval);
        loop {
            let began = Instant::now();
            for keys in waiters.take_due(longest).chunks(READ_BATCH) {
                worker.read(keys).await;
            }
            let Some(next) = waiters.next_read() else {
                self.0 = None;
                return;
            };
            // Callers that come during this pause share the next read.
            let shortest = if worker.is_in_outage("get") {
                longest
            } else {
                PAUSE
            };
            let earliest = after(began.elapsed().max(shortest).min(longest));
            timeout_at(next, waiters.reschedule.notified()).await.ok();
            sleep_until(earliest).await;
        }
    }
}

impl<L> Drop for Reader<L> {
    fn drop(&mut self) {
        if let Some(worker) = &self.0 {
            let mut state = worker.waiters.state.lock();
            state.has_reader = false;
            state.waiting.clear();
        }
    }
}
