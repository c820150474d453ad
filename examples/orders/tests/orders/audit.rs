//! Compares the customers' receipts with the database and with the ledgers of the providers.

use std::collections::HashMap;

use crate::cluster::Cluster;
use crate::customers::Receipt;
use crate::providers::Entry;
use crate::until;

/// All traces of one order.
#[derive(Debug)]
pub(crate) struct Trail {
    pub(crate) receipt: Receipt,
    pub(crate) booked: usize,
    bookings: usize,
    stock: Vec<Entry>,
    charges: Vec<Entry>,
    messages: Vec<Entry>,
}

/// Waits until no saga runs and no message waits, and then collects the trails.
pub(crate) async fn trails(cluster: &Cluster, receipts: Vec<Receipt>) -> Vec<Trail> {
    let count = async |sql: &'static str| -> i64 {
        let count = sqlx::query_scalar(sql).fetch_one(&cluster.pool);
        count.await.unwrap()
    };
    let open = "SELECT (SELECT count(*) FROM mainstay.sagas WHERE status = 'running')
        + (SELECT count(*) FROM mainstay.named_outbox_messages WHERE state <> 1)";
    until("all work is done", async || count(open).await == 0).await;
    let left = count("SELECT count(*) FROM mainstay.sagas WHERE status = 'stuck'");
    assert_eq!(left.await, 0, "sagas are stuck");

    let rows = async |sql: &'static str| {
        let customers = sqlx::query_scalar(sql).fetch_all(&cluster.pool).await;
        let mut counts = HashMap::<String, usize>::new();
        for customer in customers.unwrap() {
            *counts.entry(customer).or_default() += 1;
        }
        counts
    };
    let orders = rows("SELECT customer FROM orders").await;
    let bookings = rows("SELECT customer FROM bookings").await;
    let mut entries = HashMap::<_, Vec<_>>::new();
    for ((provider, _), entry) in &cluster.providers.ledger().entries {
        let owner = (provider.clone(), entry.customer.clone());
        entries.entry(owner).or_default().push(entry.clone());
    }
    let trail = |receipt: Receipt| {
        let customer = &receipt.customer;
        let [stock, charges, messages] = ["stock", "charges", "messages"].map(|provider| {
            let own = entries.remove(&(provider.to_owned(), customer.clone()));
            own.unwrap_or_default()
        });
        Trail {
            booked: orders.get(customer).copied().unwrap_or(0),
            bookings: bookings.get(customer).copied().unwrap_or(0),
            stock,
            charges,
            messages,
            receipt,
        }
    };
    receipts.into_iter().map(trail).collect()
}

impl Trail {
    /// Returns true if the order has each effect once or none, and its customer was not misled.
    pub(crate) fn is_right(&self) -> bool {
        let all = [&self.stock, &self.charges, &self.messages];
        let is_whole = |entries: &&Vec<Entry>| {
            let lasting = entries.iter().filter(|it| it.was_applied && !it.is_closed);
            entries.len() <= 1 && lasting.count() == self.booked
        };
        let state = ["cancelled", "booked"].get(self.booked).copied();
        let seen = self.receipt.state.as_deref();
        all.iter().all(is_whole) && (seen.is_none() || seen == state)
    }

    pub(crate) fn was_refunded(&self) -> bool {
        self.charges.iter().any(|it| it.was_applied && it.is_closed)
    }

    pub(crate) fn has_repeated_a_step(&self) -> bool {
        let mut all = self.stock.iter().chain(&self.charges).chain(&self.messages);
        self.bookings > 1 || all.any(|entry| entry.requests > 1 || entry.undos > 1)
    }

    /// Returns true if a request failed, or if an order was cancelled without a reason.
    pub(crate) fn has_failed(&self) -> bool {
        let has_arrived = self.receipt.state.is_some() || !self.stock.is_empty();
        let is_due = has_arrived && ["tea", "piano"].contains(&self.receipt.item);
        !self.receipt.failures.is_empty() || (is_due && self.booked == 0)
    }
}

/// Returns the term of each election and of each run of the job, in the order of time.
pub(crate) fn terms(log: &str) -> Vec<(u64, &'static str)> {
    let term = |line: &str| {
        let event = ["elected", "summing up"];
        let event = event.into_iter().find(|event| line.contains(event))?;
        let (_, number) = line.rsplit_once("term").unwrap();
        let number = number.trim_matches(|letter: char| !letter.is_ascii_digit());
        Some((number.parse().unwrap(), event))
    };
    log.lines().filter_map(term).collect()
}
