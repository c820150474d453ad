//! Marks a response that did not come from the service, but from a fallback or an injected fault.

use std::cell::RefCell;
use std::sync::Arc;

use crate::error::{Executed, Rejection};
use crate::value::Name;

tokio::task_local! {
    static REPORTED: RefCell<Substitutes>;
}

/// The substitutes for a real response that were reported inside a watched future.
#[derive(Default)]
pub(crate) struct Substitutes {
    /// The first fallback's mark.
    pub(crate) degraded: Option<Degraded>,
    pub(crate) is_injected: bool,
}

impl Substitutes {
    /// Runs `future`, and also returns its reports. As an `async fn`, it would store `future` once
    /// more.
    pub(crate) fn watch<F: Future>(future: F) -> impl Future<Output = (F::Output, Self)> {
        let watched = async { (future.await, REPORTED.with(RefCell::take)) };
        REPORTED.scope(RefCell::default(), watched)
    }

    /// Reports an injected response to the watch around the current poll, if there is one.
    pub(crate) fn report_injected() {
        let _ = REPORTED.try_with(|seen| seen.borrow_mut().is_injected = true);
    }
}

/// Marks a response that came from a fallback, and holds the reason. A cache never stores such a
/// response.
///
/// An HTTP or gRPC response has the mark in its extensions. For a value of any other type, use
/// [`watch`](Self::watch).
///
/// Its `Debug` text quotes the error, which can contain a URL with a secret in its query.
#[derive(Clone, Debug)]
pub struct Degraded {
    pub(crate) layer: Name,
    pub(crate) rejection: Option<Rejection>,
    pub(crate) code: Option<u16>,
    pub(crate) error: Option<Arc<str>>,
    pub(crate) path: Option<Arc<str>>,
    pub(crate) executed: Executed,
}

impl Degraded {
    /// Runs `future`, and also returns the mark of the first fallback that responded inside it.
    /// Tasks that `future` spawns are not watched.
    pub async fn watch<F: Future>(future: F) -> (F::Output, Option<Self>) {
        let (output, seen) = Substitutes::watch(future).await;
        if let Some(mark) = &seen.degraded {
            mark.report();
        }
        if seen.is_injected {
            Substitutes::report_injected();
        }
        (output, seen.degraded)
    }

    /// Returns the name of the fallback layer.
    pub fn layer(&self) -> &str {
        &self.layer
    }

    /// Returns the rejection that ended the call, or `None` if the service itself failed.
    pub const fn rejection(&self) -> Option<&Rejection> {
        self.rejection.as_ref()
    }

    /// Returns the HTTP status or the gRPC code of the response that was replaced.
    pub const fn code(&self) -> Option<u16> {
        self.code
    }

    /// Returns the error of the client or the function, in its `Debug` form with its causes. It is
    /// `None` for a rejection and for a response.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns the path of an HTTP request, or the method of a gRPC call: `/shop.Offers/List`.
    pub fn path(&self) -> Option<&str> {
        self.path.as_deref()
    }

    /// Returns whether the first service can have run the request, in any attempt of the call.
    pub const fn executed(&self) -> Executed {
        self.executed
    }

    /// Passes the mark to the [`watch`](Self::watch) around the current poll, if there is one.
    pub(crate) fn report(&self) {
        let _ = REPORTED.try_with(|seen| {
            seen.borrow_mut()
                .degraded
                .get_or_insert_with(|| self.clone());
        });
    }
}
