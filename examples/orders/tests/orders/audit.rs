//! Compares the customers' receipts with the database and with the ledgers of the providers.

use crate::cluster::Cluster;
use crate::customers::Receipt;
use crate::providers::{Effect, Entry, Name};
use crate::until;

/// The number of running sagas, and of messages that are not delivered.
const OPEN_WORK: &str = "SELECT (SELECT count(*) FROM mainstay.sagas WHERE status = 'running')
    + (SELECT count(*) FROM mainstay.named_outbox_messages WHERE state <> 1)";
const STUCK_SAGAS: &str = "SELECT count(*) FROM mainstay.sagas WHERE status = 'stuck'";

/// All traces of one order.
#[derive(Debug)]
pub(crate) struct Trail {
    pub(crate) receipt: Receipt,
    /// The customer's rows in the table of orders.
    rows: usize,
    booking_attempts: usize,
    /// The customer's entries at all providers.
    entries: Vec<Entry>,
}

/// Waits until no saga runs and no message waits, and then collects the trails.
pub(crate) async fn trails(cluster: &Cluster, receipts: Vec<Receipt>) -> Vec<Trail> {
    until("all work is done", async || {
        count(cluster, OPEN_WORK).await == 0
    })
    .await;
    assert_eq!(count(cluster, STUCK_SAGAS).await, 0, "sagas are stuck");

    let rows = customers(cluster, "SELECT customer FROM orders").await;
    let attempts = customers(cluster, "SELECT customer FROM booking_attempts").await;
    let ledger = cluster.providers.ledger();
    let trail = |receipt: Receipt| {
        let customer = &receipt.customer;
        Trail {
            rows: rows.iter().filter(|name| *name == customer).count(),
            booking_attempts: attempts.iter().filter(|name| *name == customer).count(),
            entries: ledger
                .entries
                .values()
                .filter(|entry| entry.customer == *customer)
                .cloned()
                .collect(),
            receipt,
        }
    };
    receipts.into_iter().map(trail).collect()
}

pub(crate) async fn count(cluster: &Cluster, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql)
        .fetch_one(&cluster.pool)
        .await
        .unwrap()
}

async fn customers(cluster: &Cluster, sql: &'static str) -> Vec<String> {
    sqlx::query_scalar(sql)
        .fetch_all(&cluster.pool)
        .await
        .unwrap()
}

impl Trail {
    pub(crate) fn is_booked(&self) -> bool {
        self.rows > 0
    }

    /// Returns true unless the order has each effect once or none, and its customer has seen that.
    pub(crate) fn is_wrong(&self) -> bool {
        let state = match self.rows {
            0 => "cancelled",
            1 => "booked",
            _ => return true,
        };
        let was_misled = self.receipt.state().is_some_and(|seen| seen != state);
        was_misled
            || [Name::Stock, Name::Charges, Name::Messages]
                .into_iter()
                .any(|provider| !self.agrees_with(provider))
    }

    /// Returns true if the provider has an effect if and only if the order is booked.
    fn agrees_with(&self, provider: Name) -> bool {
        match self.effects_at(provider).as_slice() {
            [Effect::Applied] => self.is_booked(),
            [] | [Effect::Undone | Effect::NeverApplied] => !self.is_booked(),
            // The order has used two keys.
            _ => false,
        }
    }

    fn effects_at(&self, provider: Name) -> Vec<Effect> {
        self.entries
            .iter()
            .filter(|entry| entry.provider == provider)
            .map(|entry| entry.effect)
            .collect()
    }

    pub(crate) fn was_refunded(&self) -> bool {
        self.effects_at(Name::Charges).contains(&Effect::Undone)
    }

    pub(crate) fn was_abandoned(&self) -> bool {
        self.receipt.outcome.is_none()
    }

    pub(crate) fn has_repeated_a_step(&self) -> bool {
        let is_repeated = |entry: &Entry| entry.requests > 1 || entry.undos > 1;
        self.booking_attempts > 1 || self.entries.iter().any(is_repeated)
    }

    /// Returns true if a request failed, or if the order was cancelled without a reason.
    pub(crate) fn has_failed(&self) -> bool {
        let has_arrived = !self.was_abandoned() || !self.entries.is_empty();
        let is_for_sale = ["tea", "piano"].contains(&self.receipt.item);
        let was_lost = has_arrived && is_for_sale && !self.is_booked();
        was_lost || !self.receipt.failures.is_empty()
    }
}

#[track_caller]
pub(crate) fn assert_none(trails: &[Trail], fault: &str, has_fault: fn(&Trail) -> bool) {
    let found: Vec<&Trail> = trails.iter().filter(|trail| has_fault(trail)).collect();
    if let Some(first) = found.first() {
        panic!("{} orders {fault}: {first:#?}", found.len());
    }
}

pub(crate) fn report(part: &str, trails: &[Trail]) {
    let count = |is_so: fn(&Trail) -> bool| trails.iter().filter(|trail| is_so(trail)).count();
    println!(
        "{part}: {} orders, {} booked, {} refunded, {} left by their customers, \
         {} with a failure, {} with a repeated step",
        trails.len(),
        count(Trail::is_booked),
        count(Trail::was_refunded),
        count(Trail::was_abandoned),
        count(Trail::has_failed),
        count(Trail::has_repeated_a_step),
    );
}

/// Returns the term of each line of the log that contains `text`, in the order of time.
pub(crate) fn terms(log: &str, text: &str) -> Vec<u64> {
    log.lines()
        .filter(|line| line.contains(text))
        .filter_map(|line| line.rsplit_once(" term="))
        .map(|(_, number)| number.parse().unwrap())
        .collect()
}
