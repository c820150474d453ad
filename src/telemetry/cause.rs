//! The cause of a failed attempt, in a form that is safe to log.

use std::any::type_name;
use std::error::Error as StdError;
use std::iter::successors;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::{fmt, io};

use tower::BoxError;

use crate::classify::{Classify, Failure};
use crate::error::{SOURCE_DEPTH_MAX, StackError};

use super::{Causes, without_secrets};

/// The private type that stands for a function's error in the layers of a `FunctionStack`.
const FUNCTION_ERROR: &str = "mainstay::stack::function_stack::Failed";
const FUNCTION_FAILED: &str = "the function returned an error";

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
            Self::Unreadable(name) if name.contains(FUNCTION_ERROR) => f.write_str(FUNCTION_FAILED),
            Self::Unreadable(name) => write!(f, "an error of the type {name}"),
        }
    }
}

/// Describes a failure for a line that any failed call can cause.
///
/// It quotes only rejections and the errors of HTTP and gRPC clients. Any other error can contain
/// the call's data, such as a row.
pub(crate) fn failure_without_data<T, E: StackError>(
    result: &Result<T, E>,
    failure: Failure,
    classify: &impl Classify<T, E>,
) -> String {
    let cause = Cause::of(result, failure, classify);
    let (Err(error), Cause::Error(read)) = (result, cause) else {
        return cause.to_string();
    };
    if let Some(rejection) = error.rejection() {
        // Its source can be the error of an earlier attempt.
        return rejection.to_string();
    }
    if read.is::<DebugText>() {
        return FUNCTION_FAILED.to_owned();
    }
    if classify.read_client_error(error).is_some() {
        return cause.to_string();
    }
    let mut chain = successors(Some(read), |&error| error.source()).take(SOURCE_DEPTH_MAX);
    match chain.find_map(<dyn StdError>::downcast_ref::<io::Error>) {
        Some(error) => format!("the service returned an I/O error: {}", error.kind()),
        None => "the service returned an error".to_owned(),
    }
}

/// The `Debug` text of a function's error. It can contain a row, so it stays at debug level.
pub(crate) struct DebugText(pub(crate) String);

impl fmt::Debug for DebugText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for DebugText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl StdError for DebugText {}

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
