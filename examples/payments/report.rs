//! The counters and the result of a run.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use super::Payment;
use super::ledger::Charge;

/// Counts events by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    counts: Arc<Mutex<BTreeMap<&'static str, u64>>>,
}

impl Counters {
    pub(crate) const REPLAYED: &'static str = "client: replayed responses";

    pub(crate) fn count(&self, name: &'static str) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(name).or_default() += 1;
    }

    pub(crate) fn replayed(&self) -> u64 {
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.get(Self::REPLAYED).copied().unwrap_or(0)
    }

    pub(crate) fn print(&self) {
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, count) in counts.iter() {
            println!("{name:40} {count:6}");
        }
    }
}

/// The comparison of the ledger with the payments of the clients.
#[derive(Debug)]
pub(crate) struct Audit {
    intended: usize,
    intended_cents: u64,
    charged: usize,
    charged_cents: u64,
    double: usize,
    lost: usize,
}

impl Audit {
    /// Compares the ledger with the receipts.
    ///
    /// - `double`: charges of a payment after its first one.
    /// - `lost`: payments without a charge that matches the receipt and the amount.
    pub(crate) fn of(charges: &[Charge], receipts: &[(Payment, u64)]) -> Self {
        let mut by_payment: HashMap<u64, Vec<Charge>> = HashMap::new();
        for charge in charges {
            by_payment
                .entry(charge.payment.id)
                .or_default()
                .push(*charge);
        }
        let is_lost = |(payment, receipt): &&(Payment, u64)| {
            let mut charges = by_payment.get(&payment.id).into_iter().flatten();
            !charges
                .any(|charge| charge.receipt == *receipt && charge.payment.cents == payment.cents)
        };
        Self {
            intended: receipts.len(),
            intended_cents: receipts.iter().map(|(payment, _)| payment.cents).sum(),
            charged: charges.len(),
            charged_cents: charges.iter().map(|charge| charge.payment.cents).sum(),
            double: by_payment.values().map(|charges| charges.len() - 1).sum(),
            lost: receipts.iter().filter(is_lost).count(),
        }
    }

    pub(crate) fn print(&self) {
        let line = |name, count, cents| {
            println!("{name:40} {count:6} {:10}.{:02}", cents / 100, cents % 100);
        };
        line("charges intended", self.intended, self.intended_cents);
        line("charges made", self.charged, self.charged_cents);
        println!("{:40} {:6}", "charged again", self.double);
        println!("{:40} {:6}", "not charged", self.lost);
    }

    pub(crate) fn json(&self, replayed: u64) -> String {
        // Written without serde, so that the order of the members is fixed.
        let Self {
            intended,
            charged,
            double,
            lost,
            ..
        } = self;
        format!(
            r#"{{"intended": {intended}, "charged": {charged}, "double": {double}, "lost": {lost}, "replayed": {replayed}}}"#
        )
    }

    /// Checks the result. With the layer, charges and payments must be equal. Without it, the same
    /// load must cause double charges.
    pub(crate) fn check(&self, without: bool) -> Result<(), &'static str> {
        if without {
            if self.double == 0 {
                return Err("no payment was charged twice, so the load proves nothing");
            }
            return Ok(());
        }
        let is_equal = self.charged == self.intended && self.charged_cents == self.intended_cents;
        if self.double > 0 || self.lost > 0 || !is_equal {
            return Err("the charges differ from the payments");
        }
        Ok(())
    }
}
