//! A log in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::BoxError;

use super::{Backlog, Lane, Record, SagaLog, Status};

/// The most sagas of one name, with the ended ones.
const CAPACITY: usize = 100_000;

/// A log for tests. **Its sagas end with the process, half done.** Clones are the same log.
///
/// It holds 100,000 sagas of each name, with the ended ones, and rejects further ones.
#[derive(Clone, Debug)]
pub struct MemoryLog {
    origin: Instant,
    tables: Arc<Mutex<BTreeMap<String, Table>>>,
}

impl MemoryLog {
    /// Creates an empty log.
    pub fn new() -> Self {
        Self {
            origin: Instant::now(),
            tables: Arc::default(),
        }
    }

    fn with<T>(&self, name: &str, operation: impl FnOnce(&mut Table, Duration) -> T) -> T {
        let now = self.origin.elapsed();
        let mut tables = self.tables.lock();
        operation(tables.entry(name.to_owned()).or_default(), now)
    }
}

impl Default for MemoryLog {
    fn default() -> Self {
        Self::new()
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl SagaLog for MemoryLog {
    type Error = BoxError;

    async fn create(&self, record: &Record, due_in: Duration) -> Result<Record, BoxError> {
        self.with(&record.name, |table, now| {
            table.create(record, now.saturating_add(due_in))
        })
    }

    async fn save(&self, record: &Record, due_in: Duration) -> Result<bool, BoxError> {
        self.with(&record.name, |table, now| {
            Ok(table.save(record, now.saturating_add(due_in)))
        })
    }

    async fn renew(&self, record: &Record, due_in: Duration) -> Result<bool, BoxError> {
        self.with(&record.name, |table, now| {
            let held = table.get(&record.id);
            let held = held.filter(|held| held.revision == record.revision);
            let due = now.saturating_add(due_in);
            Ok(held.cloned().map(|held| table.put(held, due)).is_some())
        })
    }

    async fn claim(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
    ) -> Result<Vec<Record>, BoxError> {
        Ok(self.with(name, |table, now| table.claim(version, lease, limit, now)))
    }

    async fn get(&self, name: &str, id: &str) -> Result<Option<Record>, BoxError> {
        Ok(self.with(name, |table, _| table.get(id).cloned()))
    }

    async fn stuck(&self, name: &str, limit: u32) -> Result<Vec<Record>, BoxError> {
        self.with(name, |table, now| {
            let stuck = table.due(Queue::Stuck, now, limit).into_iter();
            let without_data = |(record, _)| Record {
                data: Vec::new(),
                ..record
            };
            Ok(stuck.map(without_data).collect())
        })
    }

    async fn backlog(&self, name: &str) -> Result<Backlog, BoxError> {
        let mut backlog = Backlog::default();
        self.with(name, |table, now| {
            for (queue, waiting) in &table.queues {
                match (queue, waiting.first()) {
                    (Queue::Running(_), Some((due, _))) => {
                        backlog.overdue = backlog.overdue.max(now.saturating_sub(*due));
                    }
                    (Queue::Stuck, _) => backlog.stuck = waiting.len() as u64,
                    _ => {}
                }
            }
        });
        Ok(backlog)
    }

    async fn clean_up(
        &self,
        name: &str,
        retention: Duration,
        limit: u32,
    ) -> Result<usize, BoxError> {
        self.with(name, |table, now| {
            let latest = now.checked_sub(retention);
            let old = latest.map_or_else(Vec::new, |at| table.due(Queue::Ended, at, limit));
            for (record, _) in &old {
                table.remove(&record.id);
            }
            Ok(old.len())
        })
    }

    async fn claim_lane(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        lane: Lane,
    ) -> Result<Vec<Record>, BoxError> {
        self.with(name, |table, now| {
            let due = table.due(Queue::Lane(version, lane), now, limit);
            Ok(table.lease(due, lease, now))
        })
    }

    async fn claim_ids(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        ids: &[String],
    ) -> Result<Vec<Record>, BoxError> {
        self.with(name, |table, now| {
            let found = ids.iter().filter_map(|id| table.records.get(id));
            let due = found.filter(|(record, due)| {
                record.status == Status::Running && record.version == version && *due <= now
            });
            let due = due.take(limit as usize).cloned().collect();
            Ok(table.lease(due, lease, now))
        })
    }

    async fn replace(&self, record: &Record) -> Result<bool, BoxError> {
        Ok(self.with(&record.name, |table, now| table.replace(record, now)))
    }

    async fn list(
        &self,
        name: &str,
        status: Status,
        after: &str,
        limit: u32,
    ) -> Result<Vec<Record>, BoxError> {
        self.with(name, |table, _| {
            let later = table.records.range::<str, _>((Excluded(after), Unbounded));
            let records = later.map(|(_, (record, _))| record);
            let listed = records.filter(|record| record.status == status);
            Ok(listed.take(limit as usize).cloned().collect())
        })
    }
}

/// The records of one name, each with its due time. The simulator uses it too.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    records: BTreeMap<String, (Record, Duration)>,
    queues: BTreeMap<Queue, BTreeSet<(Duration, String)>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    /// The running sagas of one version.
    Running(u32),
    Lane(u32, Lane),
    Stuck,
    Ended,
}

impl Table {
    pub(crate) fn get(&self, id: &str) -> Option<&Record> {
        self.records.get(id).map(|(record, _)| record)
    }

    pub(crate) fn create(&mut self, record: &Record, due: Duration) -> Result<Record, BoxError> {
        if let Some(known) = self.get(&record.id) {
            return Ok(known.clone());
        } else if self.records.len() >= CAPACITY {
            return Err(format!("the log in memory is full with {CAPACITY} sagas").into());
        }
        self.put(record.clone(), due);
        Ok(record.clone())
    }

    pub(crate) fn save(&mut self, record: &Record, due: Duration) -> bool {
        let revision = record.revision.saturating_add(1);
        let stored = self.get(&record.id).map(|stored| stored.revision);
        let is_held = stored == Some(record.revision) || stored == Some(revision);
        if is_held {
            let mut record = record.clone();
            (record.revision, record.overdue) = (revision, Duration::ZERO);
            self.put(record, due);
        }
        is_held
    }

    pub(crate) fn replace(&mut self, record: &Record, now: Duration) -> bool {
        let is_current =
            self.get(&record.id).map(|stored| stored.revision) == Some(record.revision);
        if is_current {
            let mut record = record.clone();
            record.revision = record.revision.saturating_add(2);
            self.put(record, now);
        }
        is_current
    }

    pub(crate) fn claim(
        &mut self,
        version: u32,
        lease: Duration,
        limit: u32,
        now: Duration,
    ) -> Vec<Record> {
        let due = self.due(Queue::Running(version), now, limit);
        self.lease(due, lease, now)
    }

    fn lease(
        &mut self,
        due: Vec<(Record, Duration)>,
        lease: Duration,
        now: Duration,
    ) -> Vec<Record> {
        let claim = |(mut record, due): (Record, Duration)| {
            record.revision = record.revision.saturating_add(2);
            record.claims = record.claims.saturating_add(1);
            self.put(record.clone(), now.saturating_add(lease));
            record.overdue = now.saturating_sub(due);
            record
        };
        due.into_iter().map(claim).collect()
    }

    fn due(&self, queue: Queue, latest: Duration, limit: u32) -> Vec<(Record, Duration)> {
        let waiting = self.queues.get(&queue).into_iter().flatten();
        let due = waiting.take_while(|(due, _)| *due <= latest);
        let records = due.filter_map(|(_, id)| self.records.get(id));
        records.take(limit as usize).cloned().collect()
    }

    fn put(&mut self, record: Record, due: Duration) {
        self.remove(&record.id);
        for queue in queues(&record) {
            let waiting = self.queues.entry(queue).or_default();
            waiting.insert((due, record.id.clone()));
        }
        self.records.insert(record.id.clone(), (record, due));
    }

    fn remove(&mut self, id: &str) {
        if let Some((record, due)) = self.records.remove(id) {
            for queue in queues(&record) {
                let waiting = self.queues.entry(queue).or_default();
                waiting.remove(&(due, record.id.clone()));
            }
        }
    }
}

fn queues(record: &Record) -> impl Iterator<Item = Queue> + use<> {
    let (queue, lane) = match record.status {
        Status::Running => (Queue::Running(record.version), record.lane()),
        Status::Stuck => (Queue::Stuck, None),
        Status::Done | Status::Undone => (Queue::Ended, None),
    };
    let lane = lane.map(|lane| Queue::Lane(record.version, lane));
    lane.into_iter().chain([queue])
}
