//! The other end of the page's SDK. It does not recognise a purchase that it has seen before.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use tokio::time::sleep;

use super::sdk::Error;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Hangs,
    IsUnavailable,
    FailsAfterTheEffect,
    /// Completes after this time, even if the caller has left.
    Takes(Duration),
}

thread_local! {
    /// The faults of the next attempts.
    pub(super) static READS: RefCell<VecDeque<Fault>> = RefCell::default();
    pub(super) static WRITES: RefCell<VecDeque<Fault>> = RefCell::default();
    pub(super) static LEDGER: RefCell<Vec<String>> = RefCell::default();
}

pub(super) async fn read() -> Result<(), Error> {
    apply(READS.with_borrow_mut(VecDeque::pop_front), || {}).await
}

pub(super) async fn buy(reference: &str) -> Result<(), Error> {
    let reference = reference.to_owned();
    let book = move || LEDGER.with_borrow_mut(|ledger| ledger.push(reference));
    apply(WRITES.with_borrow_mut(VecDeque::pop_front), book).await
}

/// Reads the ledger first, so a slow response is out of date.
pub(super) async fn has(reference: &str) -> Result<bool, Error> {
    let is_booked = LEDGER.with_borrow(|ledger| ledger.iter().any(|it| it == reference));
    read().await.map(|()| is_booked)
}

async fn apply(fault: Option<Fault>, effect: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    match fault {
        None => effect(),
        Some(Fault::Hangs) => pending().await,
        Some(Fault::IsUnavailable) => return Err(Error::Unavailable),
        Some(Fault::FailsAfterTheEffect) => {
            effect();
            return Err(Error::Unavailable);
        }
        Some(Fault::Takes(time)) => {
            let work = async move {
                sleep(time).await;
                effect();
            };
            tokio::spawn(work).await.unwrap();
        }
    }
    Ok(())
}
