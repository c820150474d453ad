//! Runs a history through the workers of its relays. Only the tables are a model.

use std::collections::{BTreeSet, HashSet};
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay::Rng;
use tokio::time::{Instant, sleep, sleep_until};
use tower::{BoxError, service_fn};

use super::super::Worker;
use super::history::{History, Kind};
use crate::Database;
use crate::outbox::claims::{ClaimResult, Claimed, Content, QueueClaim};
use crate::outbox::policy::Decision;
use crate::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};

/// The time that a claim takes in the database.
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(2);

/// One attempt to deliver a message. Its times count from the start of the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    /// The index in [`History::messages`].
    pub(super) message: usize,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    pub(super) decision: Decision,
}

/// Runs the relays with the default settings. Returns their attempts, ordered by their end.
pub(super) async fn run(history: &History, rng: &Rng) -> Vec<Attempt> {
    let start = Instant::now();
    let broker = Arc::new(Mutex::new(Broker {
        history: history.clone(),
        rng: rng.clone(),
        have_failed: HashSet::new(),
    }));
    let service = service_fn(move |delivery: Delivery| {
        let message = delivery.id().parse().unwrap();
        let response = broker.lock().unwrap().respond(message, start.elapsed());
        response.send()
    });
    // The pool has no address, and is never used.
    let manager = Manager::new(tokio_postgres::Config::new(), tokio_postgres::NoTls);
    let outbox = Outbox::new(&Database::new(Pool::builder(manager).build().unwrap()));
    let config = RelayConfig::default();
    let concurrency = config.concurrency.get();
    let relay = Relay::new("test", outbox, service, config).unwrap();
    let mut workers: Vec<_> = (0..history.relays)
        .map(|_| Worker::new(relay.clone()))
        .collect();
    for worker in &mut workers {
        worker.rng = rng.clone();
    }

    let mut table = Table::new(history);
    while start.elapsed() < history.end {
        let has_room = workers.iter().any(|it| it.running.len() < concurrency);
        let due = table.next_due().filter(|_| has_room);
        let record_result = poll_fn(|cx| {
            for worker in &mut workers {
                if let Poll::Ready(Some(ended)) = worker.running.poll_join_next(cx) {
                    worker.record(ended);
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        });
        tokio::select! {
            biased;
            () = record_result => {}
            () = sleep_until(start + due.unwrap_or(history.end)) => {}
        }
        // Any relay may be the next one to poll.
        workers.rotate_left(usize::from(rng.bits().to_le_bytes()[0]) % history.relays);
        for worker in &mut workers {
            let began = Instant::now();
            for result in worker.results.drain(..) {
                table.store(&result, began - start);
            }
            for key in worker.health.overdue.drain(..) {
                table.end_backoff(&key, began - start);
            }
            let claims = table.claim(concurrency - worker.running.len(), began - start);
            if !claims.is_empty() {
                sleep(ROUND_TRIP).await;
            }
            for (claim, message) in claims {
                worker.start(claim, vec![message], began);
            }
        }
    }
    table.attempts
}

struct Broker {
    history: History,
    rng: Rng,
    /// The flaky messages that have had their failure.
    have_failed: HashSet<usize>,
}

struct Response {
    after: Duration,
    is_success: bool,
}

impl Broker {
    fn respond(&mut self, message: usize, now: Duration) -> Response {
        let history = &mut self.history;
        let kind = history.messages[message].1;
        let mut outages = history.outages.iter_mut();
        let failure = match outages.find(|outage| outage.affects(message, now)) {
            Some(outage) => {
                let is_stray = |at: &mut Duration| *at <= now && kind != Kind::Bad;
                let stray = outage.stray_success.take_if(is_stray);
                stray.is_none().then_some(outage.manner)
            }
            None => match kind {
                Kind::Healthy => None,
                Kind::Flaky => self.have_failed.insert(message).then_some(history.failures),
                Kind::Bad => Some(history.failures),
            },
        };
        let manner = failure.unwrap_or(history.successes);
        Response {
            after: self.rng.duration(manner.durations()),
            is_success: failure.is_none(),
        }
    }
}

impl Response {
    async fn send(self) -> Result<(), BoxError> {
        sleep(self.after).await;
        if self.is_success {
            Ok(())
        } else {
            Err("unavailable".into())
        }
    }
}

/// The tables of the outbox. Each message has a key of its own.
struct Table {
    rows: Vec<Row>,
    /// The messages that wait and are not claimed, each with the time at which it is due.
    waiting: BTreeSet<(Duration, usize)>,
    attempts: Vec<Attempt>,
}

struct Row {
    due: Duration,
    claimed_at: Duration,
    attempts: u32,
}

impl Table {
    fn new(history: &History) -> Self {
        let staged = history.messages.iter().map(|(at, _)| *at);
        let row = |due| Row {
            due,
            claimed_at: Duration::ZERO,
            attempts: 0,
        };
        Self {
            rows: staged.clone().map(row).collect(),
            waiting: staged.zip(0..).collect(),
            attempts: Vec::new(),
        }
    }

    fn next_due(&self) -> Option<Duration> {
        self.waiting.first().map(|(due, _)| *due)
    }

    fn claim(&mut self, limit: usize, now: Duration) -> Vec<(QueueClaim, Claimed)> {
        let mut claims = Vec::new();
        while claims.len() < limit && self.next_due().is_some_and(|due| due <= now) {
            let (_, message) = self.waiting.pop_first().unwrap();
            let row = &mut self.rows[message];
            row.claimed_at = now;
            row.attempts += 1;
            let delivery = Delivery {
                id: message.to_string(),
                attempt: row.attempts,
                message: Message::new("t", ""),
                trace: None,
            };
            let claim = QueueClaim::of_key(message.to_be_bytes().to_vec());
            let content = Content::Whole;
            claims.push((claim, Claimed { delivery, content }));
        }
        claims
    }

    fn store(&mut self, result: &ClaimResult, now: Duration) {
        let message = message_of(&result.claim.key);
        let failed = result.failed.as_ref();
        let decision = failed.map_or(Decision::Delivered, |failed| failed.decision);
        self.attempts.push(Attempt {
            message,
            began: self.rows[message].claimed_at,
            ended: now,
            decision,
        });
        if let Decision::Failed { delay } = decision {
            self.schedule(message, now + delay);
        }
    }

    fn end_backoff(&mut self, key: &[u8], now: Duration) {
        let message = message_of(key);
        let due = self.rows[message].due;
        if self.waiting.remove(&(due, message)) {
            self.schedule(message, due.min(now));
        }
    }

    fn schedule(&mut self, message: usize, due: Duration) {
        self.rows[message].due = due;
        self.waiting.insert((due, message));
    }
}

fn message_of(key: &[u8]) -> usize {
    usize::from_be_bytes(key.try_into().unwrap())
}
