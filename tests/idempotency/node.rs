//! A node's connection to the shared store, with injected faults.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::idempotency::{Claim, Claimed, Fenced, Owner, Store, StoreKey, Stored};
use tokio::time::{Instant, sleep};
use tower::BoxError;

use crate::map_store::MapStore;

/// An operation of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Op {
    Claim,
    Renew,
    Finish,
    Release,
}

/// The fault of one operation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    None,
    /// The operation is not applied, and returns an error.
    Error,
    /// The operation is not applied, and never returns.
    Hang,
    /// The operation is applied at once, but returns an error.
    LoseReply,
    /// The operation is applied and returns after a delay.
    Delay(Duration),
    /// The operation is applied at once, but returns after a delay.
    SlowReply(Duration),
    /// The operation waits for a connection, and is then applied.
    Queued(Duration),
    /// The operation waits for a connection, and then never returns.
    QueuedToHang(Duration),
    /// The operation is applied twice.
    Twice,
    /// The operation returns an error at once, but is applied after a delay.
    Late(Duration),
    /// The operation is applied and returns after a delay. Dropping its future does not stop it.
    Apart(Duration),
    /// The operation is applied, and the store's client panics.
    Panic,
}

type Chooser = Box<dyn FnMut(Op) -> Fault + Send>;

/// A node's connection to the shared store.
#[derive(Clone, Default)]
pub(crate) struct Node {
    pub(crate) store: MapStore,
    faults: Arc<Faults>,
}

#[derive(Default)]
struct Faults {
    next: Mutex<VecDeque<(Op, Fault)>>,
    always: Mutex<HashMap<Op, Fault>>,
    chooser: Mutex<Option<Chooser>>,
    operations: Mutex<Vec<Op>>,
    /// The start and the length of the last wait for a connection of each owner.
    queue: Mutex<HashMap<Owner, (Instant, Duration)>>,
}

impl Node {
    pub(crate) fn to(store: &MapStore) -> Self {
        Self {
            store: store.clone(),
            faults: Arc::default(),
        }
    }

    /// Sets the fault of the next such operation. Several calls queue up.
    pub(crate) fn next(&self, op: Op, next_fault: Fault) {
        self.faults.next.lock().unwrap().push_back((op, next_fault));
    }

    /// Sets the fault of every such operation that has no fault from `next`.
    pub(crate) fn always(&self, op: Op, next_fault: Fault) {
        self.faults.always.lock().unwrap().insert(op, next_fault);
    }

    /// Sets the fault of every operation.
    pub(crate) fn is_down(&self, next_fault: Fault) {
        for op in [Op::Claim, Op::Renew, Op::Finish, Op::Release] {
            self.always(op, next_fault);
        }
    }

    pub(crate) fn choose(&self, chooser: impl FnMut(Op) -> Fault + Send + 'static) {
        *self.faults.chooser.lock().unwrap() = Some(Box::new(chooser));
    }

    pub(crate) fn operations(&self, op: Op) -> usize {
        let operations = self.faults.operations.lock().unwrap();
        operations
            .iter()
            .filter(|operations| **operations == op)
            .count()
    }

    fn next_fault(&self, op: Op) -> Fault {
        self.faults.operations.lock().unwrap().push(op);
        if let Some(chooser) = &mut *self.faults.chooser.lock().unwrap() {
            return chooser(op);
        }
        let mut next = self.faults.next.lock().unwrap();
        if let Some(at) = next.iter().position(|(of, _)| *of == op) {
            return next.remove(at).unwrap().1;
        }
        let always = self.faults.always.lock().unwrap();
        always.get(&op).copied().unwrap_or(Fault::None)
    }

    async fn call<R: Send + 'static>(
        &self,
        op: Op,
        owner: Owner,
        apply: impl Fn(&MapStore) -> R + Send + 'static,
    ) -> Result<R, BoxError> {
        let fault = self.next_fault(op);
        if let Fault::Queued(wait) | Fault::QueuedToHang(wait) = fault {
            let entry = (Instant::now(), wait);
            self.faults.queue.lock().unwrap().insert(owner, entry);
            sleep(wait).await;
        }
        match fault {
            Fault::None | Fault::Queued(_) => Ok(apply(&self.store)),
            Fault::Error => Err("the store is unavailable".into()),
            Fault::Hang | Fault::QueuedToHang(_) => std::future::pending().await,
            Fault::LoseReply => {
                apply(&self.store);
                Err("the reply was lost".into())
            }
            Fault::Delay(wait) => {
                sleep(wait).await;
                Ok(apply(&self.store))
            }
            Fault::SlowReply(wait) => {
                let result = apply(&self.store);
                sleep(wait).await;
                Ok(result)
            }
            Fault::Twice => {
                apply(&self.store);
                Ok(apply(&self.store))
            }
            Fault::Apart(wait) => {
                let later = self.store.clone();
                let done = tokio::spawn(async move {
                    sleep(wait).await;
                    apply(&later)
                });
                Ok(done.await?)
            }
            Fault::Panic => {
                apply(&self.store);
                panic!("scripted panic of the store's client")
            }
            Fault::Late(wait) => {
                let later = self.store.clone();
                tokio::spawn(async move {
                    sleep(wait).await;
                    drop(apply(&later));
                });
                Err("the request was lost on the way".into())
            }
        }
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Store for Node {
    type Error = BoxError;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, BoxError> {
        let claim = *claim;
        self.call(Op::Claim, claim.owner, move |store| store.claim(&claim))
            .await
    }

    fn time_queued(&self, claim: &Claim) -> Duration {
        let queue = self.faults.queue.lock().unwrap().get(&claim.owner).copied();
        queue.map_or(Duration::ZERO, |(since, wait)| since.elapsed().min(wait))
    }

    async fn renew(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        let claim = *claim;
        self.call(Op::Renew, claim.owner, move |store| store.renew(&claim))
            .await
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, BoxError> {
        let claim = *claim;
        let finish = move |store: &MapStore| store.finish(&claim, result.clone());
        self.call(Op::Finish, claim.owner, finish).await
    }

    async fn release(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        let claim = *claim;
        self.call(Op::Release, claim.owner, move |store| store.release(&claim))
            .await
    }

    async fn changed(&self, _key: &StoreKey, wait: Duration) {
        let _ = tokio::time::timeout(wait, self.store.changed.notified()).await;
    }

    async fn purge(&self, key: &StoreKey) -> Result<bool, BoxError> {
        Ok(self.store.purge(*key))
    }
}
