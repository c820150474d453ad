//! Decides how a log line quotes the error of a call:
//!
//! - `Display for Cause` quotes every error, without secrets. The text can still contain a row.
//! - [`Cause::without_data`] quotes only errors whose text cannot contain the user's data.
//!
//! Warnings about a store use [`Causes`] instead. They quote the whole error chain, without the
//! secrets of URLs. The fencing layer has its own rule, in its `explanation.rs`.

use std::any::type_name;
use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::iter::successors;
use std::num::NonZeroU16;
use std::sync::Arc;

use tower::BoxError;

use crate::classify::{Classify, Failure};
use crate::error::{Failed, Rejection, SOURCE_DEPTH_MAX, StackError};
use crate::guess::client_errors::is_dns_failure;

use super::{Causes, without_secrets};

/// The type of `transport::is_of_known_client`. Callers pass that function, because `transport`
/// uses this module.
type IsOfKnownClient = fn(&(dyn StdError + 'static)) -> bool;

const DNS_FAILURE: &str = "dns error";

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

    /// Describes the cause, and leaves out each error whose text can contain a row or a key.
    pub(crate) fn without_data(self, is_of_known_client: IsOfKnownClient) -> String {
        let Self::Error(error) = self else {
            return self.to_string();
        };
        let mut texts = Vec::new();
        let mut named_cause = None;
        for error in successors(Some(error), |&error| error.source()).take(SOURCE_DEPTH_MAX) {
            if error.is::<Rejection>() {
                // Without its source, which can be the error of an earlier attempt.
                texts.push(error.to_string());
                break;
            }
            texts.extend(text_without_data(error, is_of_known_client));
            named_cause = named_cause.or_else(|| cause_of_reqwest(error));
        }
        let is_new = |cause: &&str| texts.iter().all(|text| text != cause);
        texts.extend(named_cause.filter(is_new).map(str::to_owned));
        if texts.is_empty() {
            return "not logged, because it may contain private data".to_owned();
        }
        texts.dedup();
        texts.join(": ")
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Error(error) => f.write_str(&without_secrets(Causes(error))),
            Self::Response(Some(code)) => write!(f, "the service responded with {code}"),
            Self::Response(None) => f.write_str("the service responded with a failure"),
            Self::Unreadable(name) if name.contains(type_name::<Failed>()) => {
                f.write_str("the function returned an error")
            }
            Self::Unreadable(name) => write!(f, "an error of the type {name}"),
        }
    }
}

/// Describes one error without its sources. Returns `None` for an unknown error, even if a known
/// client wraps it, because its text can contain a row or a key.
fn text_without_data(
    error: &(dyn StdError + 'static),
    is_of_known_client: IsOfKnownClient,
) -> Option<String> {
    if is_of_known_client(error) {
        return Some(without_secrets(error));
    }
    match error.downcast_ref::<io::Error>() {
        Some(error) if error.raw_os_error().is_some() => Some(error.to_string()),
        Some(error) => Some(format!("an I/O error: {}", error.kind())),
        None => is_dns_failure(error).then(|| DNS_FAILURE.to_owned()),
    }
}

/// Names a cause that reqwest's error has only as a private source.
#[cfg(feature = "reqwest")]
fn cause_of_reqwest(error: &(dyn StdError + 'static)) -> Option<&'static str> {
    let error = error.downcast_ref::<reqwest::Error>()?;
    if error.is_dns() {
        return Some(DNS_FAILURE);
    }
    error.is_timeout().then_some("operation timed out")
}

#[cfg(not(feature = "reqwest"))]
fn cause_of_reqwest(_: &(dyn StdError + 'static)) -> Option<&'static str> {
    None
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
