//! The fencing gate and its permits.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use crate::coordination::{FencingToken, TokenStore};

use super::shared::Shared;
use super::state::GateState;
use super::{GateError, GateSnapshot};

/// Protects one resource from leaders whose term is over.
///
/// A leader cannot notice that its lease ended while its process was suspended. A message that it
/// sent can arrive at any later time. So the resource checks the token itself:
///
/// - Each access calls [`enter`](Self::enter) with the token of the leader that requests it. It
///   keeps the permit until the access is complete.
/// - A new leader first calls [`seal`](Self::seal). After that, no older token is admitted and no
///   older permit is held. Data that the leader reads next stays unchanged until it writes.
///
/// ```
/// use mainstay::coordination::{FencingGate, FencingToken};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let gate = FencingGate::in_memory(None);
/// let (old, new) = (FencingToken::FIRST, FencingToken::from_number(2).unwrap());
///
/// let permit = gate.enter(old).await?;
/// // ... the old leader writes ...
/// drop(permit);
///
/// gate.seal(new).await?;
/// let error = gate.enter(old).await.unwrap_err();
/// assert_eq!(error.high(), Some(new));
/// # Ok(())
/// # }
/// ```
///
/// The *floor* is the highest token that the gate has seen. The gate checks a token and counts its
/// permit under one lock. So no older permit is granted after the floor was raised, and a seal does
/// not return while one is held.
///
/// The gate protects the resource only from accesses that go through it, in this process.
///
/// The gate trusts every token. A client that can send any token can lock out all leaders with the
/// largest one.
///
/// Clones share one gate.
#[derive(Clone, Debug)]
pub struct FencingGate {
    shared: Arc<Shared>,
}

impl FencingGate {
    /// Creates a gate that keeps its floor, the highest token seen, in memory. Use it if the
    /// resource ends with the process. If the resource stores the highest token itself, pass that
    /// token as `high`.
    pub fn in_memory(high: Option<FencingToken>) -> Self {
        Self::from_state(GateState::new(high, false), None)
    }

    /// Creates a gate that keeps its floor, the highest token seen, in `store`. After a restart,
    /// the floor is at least as high as any token that was admitted before.
    pub fn durable(store: impl TokenStore) -> Self {
        let high = store.load().map(|record| record.token);
        Self::from_state(GateState::new(high, true), Some(Arc::new(store)))
    }

    fn from_state(state: GateState, store: Option<Arc<dyn TokenStore>>) -> Self {
        Self {
            shared: Arc::new(Shared::new(state, store)),
        }
    }

    /// Returns a permit if `token` is the highest token seen, or a higher one. A higher token
    /// raises the floor.
    ///
    /// With a durable gate, the first access of a term waits until the term is recorded. The write
    /// runs on a blocking thread, or on the current thread outside of a tokio runtime. Later
    /// accesses of that term do not wait.
    ///
    /// # Errors
    /// [`GateError::Stale`] if a later term has begun, [`GateError::Store`] if the term could not
    /// be recorded.
    ///
    /// # Cancel safety
    /// If the future is dropped, it holds no permit and stops waiting. The floor may have been
    /// raised.
    pub async fn enter(&self, token: FencingToken) -> Result<Permit, GateError> {
        match self.try_enter(token) {
            Err(GateError::Unrecorded) => {}
            now => return now,
        }
        self.wait_for_permit(token, Overlap::Allowed).await
    }

    /// Returns a permit like [`enter`](Self::enter), but never waits.
    ///
    /// # Errors
    /// [`GateError::Stale`] if a later term has begun. [`GateError::Unrecorded`] if the gate is
    /// durable and no earlier call has recorded this term. The floor then stays unchanged.
    pub fn try_enter(&self, token: FencingToken) -> Result<Permit, GateError> {
        self.try_enter_with(token, Overlap::Allowed)
    }

    /// Raises the floor (the highest token seen) at the first poll, so that older tokens are
    /// rejected. Returns when the term is recorded and every older permit has been released.
    ///
    /// Waits as long as an older permit is held. There is no safe way to shorten this wait. A
    /// caller that stops waiting must not use the resource.
    ///
    /// # Errors
    /// [`GateError::Stale`] if a later term has begun, before the call or during it.
    /// [`GateError::Store`] if the term could not be recorded.
    ///
    /// # Cancel safety
    /// If the future is dropped, it stops waiting. The floor stays raised, and sealing again is
    /// harmless.
    pub async fn seal(&self, token: FencingToken) -> Result<(), GateError> {
        let drained = |state: &mut GateState| state.is_drained().then_some(());
        self.shared.wait(token, drained).await
    }

    /// Returns the current state of the gate.
    pub fn snapshot(&self) -> GateSnapshot {
        self.shared.state.lock().snapshot()
    }

    /// Returns a permit like [`try_enter`](Self::try_enter), for use by a layer. Also returns
    /// [`GateError::Unrecorded`] if older permits are held and `overlap` is `Forbidden`.
    pub(in crate::coordination) fn try_enter_with(
        &self,
        token: FencingToken,
        overlap: Overlap,
    ) -> Result<Permit, GateError> {
        let mut state = self.shared.state.lock();
        if overlap == Overlap::Forbidden && !state.has_no_older_permits(token) {
            state.check(token)?;
            return Err(GateError::Unrecorded);
        }
        let is_raised = state.admit(token)?;
        drop(state);
        if is_raised {
            self.shared.wake_all();
        }
        Ok(Permit::new(Arc::clone(&self.shared), token))
    }

    /// Raises the highest token seen to `token`, and returns a permit when the gate allows it.
    async fn wait_for_permit(
        &self,
        token: FencingToken,
        overlap: Overlap,
    ) -> Result<Permit, GateError> {
        let try_add_permit = |state: &mut GateState| {
            let may_enter = overlap == Overlap::Allowed || state.is_drained();
            may_enter.then(|| state.add_permit(token))
        };
        self.shared.wait(token, try_add_permit).await?;
        Ok(Permit::new(Arc::clone(&self.shared), token))
    }

    /// Returns a boxed future that raises the highest token seen to `token`, and waits for a
    /// permit.
    pub(in crate::coordination) fn pending_entry(
        &self,
        token: FencingToken,
        overlap: Overlap,
    ) -> PendingEntry {
        let gate = self.clone();
        Box::pin(async move { gate.wait_for_permit(token, overlap).await })
    }
}

/// Whether a new term may enter while permits of older terms are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::coordination) enum Overlap {
    /// Older permits may still be held.
    Allowed,
    /// No older permit may be held. Entering then has the same effect as sealing.
    Forbidden,
}

/// A future that returns a permit when the gate allows it. Dropping it stops the wait.
pub(in crate::coordination) type PendingEntry =
    Pin<Box<dyn Future<Output = Result<Permit, GateError>> + Send + Sync>>;

/// The right to use the resource in one term. Released when it is dropped.
///
/// Keep the permit until the effect is complete, not only sent. The
/// [`seal`](FencingGate::seal) of a later term waits for the permit, and the new leader
/// starts to read after that.
///
/// A clone is a further permit of the same term, even if that term is over. The gate waits for all
/// of them. Pass a clone to work that continues after its caller has left, for example on another
/// thread.
#[must_use = "the resource is protected only while the permit is held"]
pub struct Permit {
    shared: Arc<Shared>,
    token: FencingToken,
}

impl Permit {
    /// Creates a permit that the gate has already counted.
    #[inline]
    const fn new(shared: Arc<Shared>, token: FencingToken) -> Self {
        Self { shared, token }
    }

    /// Returns the token of the permit's term.
    pub const fn token(&self) -> FencingToken {
        self.token
    }
}

impl Clone for Permit {
    #[inline]
    fn clone(&self) -> Self {
        self.shared.state.lock().clone_permit(self.token);
        Self::new(Arc::clone(&self.shared), self.token)
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        let is_drained = self.shared.state.lock().remove_permit(self.token);
        if is_drained {
            self.shared.wake_all();
        }
    }
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit")
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod entry_tests;
#[cfg(all(test, not(mainstay_loom)))]
mod tests;

#[cfg(all(test, mainstay_loom))]
mod loom_tests;
