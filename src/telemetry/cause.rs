//! The cause of a failed attempt, in a form that is safe to log.

use std::any::type_name;
use std::error::Error as StdError;
use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

use tower::BoxError;

use crate::classify::{Classify, Failure};
use crate::error::StackError;

use super::{Causes, without_secrets};

/// The private type that stands for a function's error in the layers of a `FunctionStack`.
const FUNCTION_ERROR: &str = "mainstay::stack::function_stack::Failed";

/// The reason why an attempt failed. It prints on one line, without secrets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause<'a> {
    Error(&'a (dyn StdError + 'static)),
    /// A response that is a failure, with its HTTP status or gRPC code.
    Response(Option<u16>),
    /// The name of an error's type. Without a trait bound, the error itself cannot be printed.
    Unreadable(&'static str),
}

impl<'a> Cause<'a> {
    /// Returns the cause of a result that `classify` has classified as `failure`.
    pub(crate) fn of<T, E: StackError>(
        result: &'a Result<T, E>,
        failure: Failure,
        classify: &impl Classify<T, E>,
    ) -> Self {
        let Err(error) = result else {
            return Self::Response(failure.code().map(NonZeroU16::get));
        };
        let rejection = error.rejection().map(|rejection| rejection as _);
        let read = rejection.or_else(|| classify.read_client_error(error));
        let read = read.or_else(|| error.service_error());
        read.map_or(Self::Unreadable(type_name::<E>()), Self::Error)
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Error(error) => f.write_str(&without_secrets(Causes(error))),
            Self::Response(Some(code)) => write!(f, "the service responded with {code}"),
            Self::Response(None) => f.write_str("the service responded with a failure"),
            Self::Unreadable(name) if name.contains(FUNCTION_ERROR) => {
                f.write_str("the function returned an error")
            }
            Self::Unreadable(name) => write!(f, "an error of the type {name}"),
        }
    }
}

/// Returns the `source()` for the rejection of a cancelled attempt, if an earlier attempt had
/// failed.
///
/// It has only the text of `failed`. A caller that found a refused connection in the chain of
/// sources would conclude that its request has not run.
pub(crate) fn earlier_failure(
    failed: &(dyn StdError + 'static),
) -> Arc<dyn StdError + Send + Sync> {
    let text = format!("an earlier attempt failed: {}", Cause::Error(failed));
    BoxError::from(text).into()
}
