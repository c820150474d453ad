//! Finds the rejection of an [`Error`](super::Error) that was boxed, as tower's `buffer`, `timeout`
//! and `load_shed` box the errors of their inner service.
//!
//! A box can be downcast only to a concrete type, and the `E` of `Error<E>` is unknown. The only
//! other access to a boxed error is `source()`. A rejection there would be ambiguous, because any
//! other error can have one as its source too. So `Error::source` returns the rejection itself only
//! while [`boxed_rejection`] has set a flag, and otherwise the rejection's cause.

use std::cell::Cell;
use std::error::Error as StdError;

use super::{Rejection, StackError};

thread_local! {
    /// Set by [`boxed_rejection`] to make the next `Error::source` return its rejection. That call
    /// clears it.
    static WANTS_REJECTION: Cell<bool> = const { Cell::new(false) };
}

/// Returns the rejection if `error` is a boxed `Error::Rejected`.
///
/// A handler's `?` boxes the error of its own client in the same way. So `Executed::No` of the
/// result does not prove that nothing ran.
pub(crate) fn boxed_rejection<E: StackError>(error: &E) -> Option<&Rejection> {
    rejection_in_box(error.service_error()?)
}

/// The same as [`boxed_rejection`], for the content of the box.
pub(crate) fn rejection_in_box<'e>(boxed: &'e (dyn StdError + 'static)) -> Option<&'e Rejection> {
    WANTS_REJECTION.set(true);
    let source = boxed.source();
    // An error of any other type leaves the flag set, and returns its ordinary source.
    let is_flag_still_set = take_wants_rejection();
    source.filter(|_| !is_flag_still_set)?.downcast_ref()
}

/// Returns true if [`boxed_rejection`] has set the flag, and clears the flag.
pub(super) fn take_wants_rejection() -> bool {
    WANTS_REJECTION.replace(false)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::{fmt, io};

    use tower::BoxError;

    use super::*;
    use crate::error::{Error, Executed, Kind};

    fn circuit_open() -> Rejection {
        Rejection::new(Kind::CircuitOpen, Executed::No, "db".into())
    }

    #[test]
    fn boxed_rejection_is_found_and_keeps_its_source() {
        let rejection = circuit_open().with_source(Arc::new(fmt::Error));
        let boxed = BoxError::from(Error::<io::Error>::Rejected(rejection));
        assert_eq!(boxed_rejection(&boxed).unwrap().kind(), Kind::CircuitOpen);
        assert!(boxed.source().unwrap().is::<fmt::Error>());
    }

    #[test]
    fn rejection_inside_another_error_is_not_found() {
        let of_handler = Error::Inner(Error::<io::Error>::Rejected(circuit_open()));
        let as_source = circuit_open().with_source(Arc::new(circuit_open()));
        let errors: [BoxError; 3] = [
            of_handler.into(),
            Error::Inner(as_source).into(),
            fmt::Error.into(),
        ];
        for error in errors {
            assert!(boxed_rejection(&error).is_none(), "{error:?}");
            assert!(!take_wants_rejection());
        }
    }
}
