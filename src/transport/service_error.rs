//! Finds the client's error inside a stack's error, and classifies it.

use std::any::Any;
use std::error::Error as StdError;
use std::io;

use tower::BoxError;

use crate::classify::{self, Classify, Declined, Failure, Outcome};
use crate::error::{Error, Executed, StackError};
use crate::guess::type_names::follows_redirects;
use crate::signal::RaisedStatus;

use super::tower_errors::is_shed;
use super::{clients, outcome, raised_status};

/// `load_shed` runs on the caller's side, like a bulkhead: the error is not a failure of the
/// service.
const SHED: Failure = Failure::overload()
    .with_executed(Executed::No)
    .with_counted(false);

/// Classifies rejections like [`classify::of_error`], and errors of clients by [`outcome()`].
pub(crate) fn of_error<E: StackError + 'static>(error: &E) -> Outcome {
    match service_error(error) {
        Some(_) if was_shed(error) => Outcome::Failure(SHED),
        Some(error) if clients::may_follow_redirects(error) => of_last_request(outcome(error)),
        Some(error) => outcome(error),
        None => classify::of_error(error),
    }
}

/// Classifies an error. Also returns the status that it has raised, as `error_for_status` does.
#[cold]
pub(crate) fn classify_with_status<T, E: StackError>(
    classify: &impl Classify<T, E>,
    error: &E,
) -> (Outcome, Option<u16>) {
    let (outcome, seen) = RaisedStatus::seen_by(|| classify.classify(Err(error)));
    let client_error = classify.read_client_error(error);
    let client_error = client_error.or_else(|| error.service_error());
    (outcome, seen.or_else(|| raised_status(client_error?)))
}

/// Adjusts the outcome for a client that follows redirects. The error is about the last request
/// only, and earlier requests may have run.
fn of_last_request(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Failure(failure) => {
            let declined =
                (failure.was_executed() == Executed::No).then_some(Declined::NoConnection);
            Outcome::Failure(
                failure
                    .with_executed(Executed::Unknown)
                    .with_declined(declined),
            )
        }
        other => other,
    }
}

/// Removes the proof that a request was not sent from an error of `S`, if `S` follows redirects.
pub(crate) fn behind_redirects<S, T, E: StackError>(
    failure: Failure,
    result: &Result<T, E>,
) -> Failure {
    match result {
        Err(error) if follows_redirects::<S>() && error.rejection().is_none() => {
            failure.with_executed(Executed::Unknown)
        }
        _ => failure,
    }
}

/// Returns true if tower's `load_shed` ended the call instead of calling the inner service.
///
/// A service that forwards such an error of its own client looks the same.
pub(crate) fn was_shed<E: StackError + 'static>(error: &E) -> bool {
    service_error(error).is_some_and(is_shed)
}

/// Returns the error of the client, if its type is known.
pub(crate) fn service_error<E: StackError + 'static>(
    error: &E,
) -> Option<&(dyn StdError + 'static)> {
    if error.rejection().is_some() {
        return None;
    }
    error.service_error().or_else(|| {
        boxed_inner(error)
            .or_else(|| inner::<io::Error>(error))
            .or_else(|| clients::inner(error))
    })
}

/// Returns the inner error if `error` is an [`Error<T>`]. `Error<E>` has no bound on `E`, so
/// callers try each possible type.
pub(super) fn inner<T: StdError + 'static>(error: &dyn Any) -> Option<&(dyn StdError + 'static)> {
    match error.downcast_ref()? {
        Error::<T>::Inner(error) => Some(error),
        Error::Rejected(_) => None,
    }
}

fn boxed_inner(error: &dyn Any) -> Option<&(dyn StdError + 'static)> {
    match error.downcast_ref()? {
        Error::<BoxError>::Inner(error) => Some(&**error),
        Error::Rejected(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use tower::load_shed::error::Overloaded;

    use super::*;
    use crate::error::{Kind, Rejection};

    fn refused() -> io::Error {
        io::ErrorKind::ConnectionRefused.into()
    }

    fn was_executed(outcome: Outcome) -> Option<Executed> {
        outcome.failure().map(Failure::was_executed)
    }

    #[test]
    fn client_error_is_found_in_each_error_of_a_stack() {
        let found = [
            of_error(&BoxError::from(refused())),
            of_error(&Error::Inner(BoxError::from(refused()))),
            of_error(&Error::Inner(refused())),
        ];
        for outcome in found {
            assert_eq!(was_executed(outcome), Some(Executed::No));
        }
    }

    #[test]
    fn open_circuit_rejection_is_ignored_in_any_error_type() {
        let open = || Rejection::new(Kind::CircuitOpen, Executed::No, "x".into());
        assert_eq!(of_error(&BoxError::from(open())), Outcome::Ignored);
        assert_eq!(
            of_error(&Error::<io::Error>::from(open())),
            Outcome::Ignored
        );
    }

    #[test]
    fn rejection_of_another_stack_may_have_run() {
        let open = Rejection::new(Kind::CircuitOpen, Executed::No, "x".into());
        let error = Error::Inner(BoxError::from(open));
        assert_eq!(was_executed(of_error(&error)), Some(Executed::Unknown));
    }

    #[test]
    fn unknown_error_is_a_failure_of_the_service() {
        let expected = Outcome::Failure(Failure::transient());
        assert_eq!(of_error(&Error::Inner("lost")), expected);
        assert_eq!(of_error(&BoxError::from("lost")), expected);
    }

    #[test]
    fn load_shed_error_is_an_overload_that_never_ran() {
        let shed = || BoxError::from(Overloaded::new());
        assert!(was_shed(&shed()) && was_shed(&Error::Inner(shed())));
        assert!(!was_shed(&BoxError::from("busy")));
        let failure = of_error(&shed()).failure().unwrap();
        assert!(failure.is_overload() && !failure.is_counted());
        assert_eq!(failure.was_executed(), Executed::No);
    }
}
