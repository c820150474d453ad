//! The trace context of the current task.

use std::cell::RefCell;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project::pin_project;

use crate::value::Rng;

use super::{Baggage, TraceContext, recorded};

thread_local! {
    /// Borrowed only while it is copied or swapped. No user code runs during a borrow.
    static CURRENT: RefCell<Option<Current>> = const { RefCell::new(None) };
}

/// The trace context and the baggage of the running code.
#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) context: TraceContext,
    /// Empty if no baggage is carried.
    pub(crate) baggage: Baggage,
}

impl Current {
    /// Copies the current context and baggage.
    pub(crate) fn take() -> Option<Self> {
        let Some(context) = recorded() else {
            return read(Self::clone);
        };
        let baggage = Baggage::current();
        Some(Self { context, baggage })
    }
}

pub(crate) fn current() -> Option<TraceContext> {
    recorded().or_else(|| read(|current| current.context.clone()))
}

/// Returns a child of the current context.
pub(crate) fn child(rng: &Rng) -> Option<TraceContext> {
    read(|current| current.context.child(rng))
}

impl Baggage {
    /// Returns the baggage of the running code, which belongs to the current [`TraceContext`]. It
    /// is empty if there is none.
    pub fn current() -> Self {
        read(|current| current.baggage.clone()).unwrap_or_default()
    }
}

/// Also returns `None` if the thread is shutting down and its thread-local is already destroyed.
#[inline]
fn read<T>(part: impl FnOnce(&Current) -> T) -> Option<T> {
    let read = CURRENT.try_with(|slot| slot.try_borrow().ok()?.as_ref().map(part));
    read.ok().flatten()
}

/// A future that is polled in a trace context; made by [`TraceContext::in_scope`].
///
/// The context is current only while this future is polled. It is not current:
///
/// - in tasks that the future spawns
/// - while other futures are polled on the same thread
/// - while the future is dropped
/// - while the body of the returned response is polled
///
/// After a panic, the previous context is restored. The baggage that was current when the scope was
/// created is carried along.
#[pin_project]
#[derive(Debug)]
pub struct InScope<F> {
    /// The context of this future. During a poll it holds the outer context instead.
    held: Option<Current>,
    /// False if the future is polled in the outer context.
    is_scope: bool,
    #[pin]
    inner: F,
}

impl<F> InScope<F> {
    pub(crate) fn new(context: TraceContext, inner: F) -> Self {
        let baggage = Baggage::current();
        let held = Some(Current { context, baggage });
        Self::with_held(held, inner)
    }

    /// Creates a scope with `held` as its context.
    pub(crate) const fn with_held(held: Option<Current>, inner: F) -> Self {
        Self {
            held,
            is_scope: true,
            inner,
        }
    }

    /// Polls `inner` in the outer context, as without a scope.
    pub(crate) const fn transparent(inner: F) -> Self {
        Self {
            held: None,
            is_scope: false,
            inner,
        }
    }
}

impl<F: Future> Future for InScope<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _guard = this.is_scope.then(|| TraceGuard::new(this.held));
        this.inner.poll(cx)
    }
}

/// Swaps the held and the current context until dropped, also after a panic. A poll therefore moves
/// the context and clones nothing.
pub(crate) struct TraceGuard<'a>(&'a mut Option<Current>);

impl<'a> TraceGuard<'a> {
    #[inline]
    pub(crate) fn new(held: &'a mut Option<Current>) -> Self {
        swap(held);
        Self(held)
    }
}

impl Drop for TraceGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        swap(self.0);
    }
}

/// Does nothing if the thread is shutting down, because there is no current context any more.
#[inline]
fn swap(held: &mut Option<Current>) {
    let _ = CURRENT.try_with(|slot| {
        if let Ok(mut slot) = slot.try_borrow_mut() {
            mem::swap(held, &mut slot);
        }
    });
}
