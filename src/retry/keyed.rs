//! The rules for a call with an idempotency key: a status can hide the result of an earlier
//! request with that key.

use std::sync::Arc;

use crate::classify::statuses::{hiding_response, hiding_status, is_conflict};
use crate::classify::{Classify, Failure, Outcome};
use crate::error::{Executed, Kind, StackError};
use crate::signal::{HidesOutcome, WriteKey};
use crate::telemetry::Metered as _;
use crate::transport::service_error::classify_with_status;

use super::layer::Shared;
use super::safety::Key;

/// The key of one call, and the status that its latest error has raised.
///
/// In each method, `may_have_run` is true if an earlier attempt of this call may have run.
pub(super) struct KeyedCall {
    /// The request's key. It is read only after a failure.
    pub(super) key: Key,
    /// True if that key was generated for this call.
    has_new_key: bool,
    /// The status that the latest error has raised, as `error_for_status` does.
    raised_status: Option<u16>,
}

impl KeyedCall {
    #[inline]
    pub(super) const fn new(has_new_key: bool) -> Self {
        Self {
            key: Key::Missing,
            has_new_key,
            raised_status: None,
        }
    }

    /// Records an attempt that has ended with an error. Such an error can have a `status`.
    pub(super) const fn record_error(&mut self, status: Option<u16>) {
        self.raised_status = status;
    }

    /// Returns true if the next result can be the response to a duplicate request.
    #[inline]
    pub(super) fn is_duplicate(&self, may_have_run: bool) -> bool {
        self.key == Key::Accepted && may_have_run
    }

    /// Marks a response that hides an earlier result. Returns a failure if the earlier request is
    /// still running, so that the call is retried.
    pub(super) fn check_duplicate<T, E>(
        &self,
        classify: &impl Classify<T, E>,
        result: &mut Result<T, E>,
        may_have_run: bool,
    ) -> Option<Failure> {
        let failure = match result {
            Ok(response) if self.is_duplicate(may_have_run) => {
                let failure = hiding_response(classify, response)?;
                classify.note(response, HidesOutcome);
                failure
            }
            Ok(_) => return None,
            Err(_) => self.hiding_error(may_have_run)?,
        };
        is_conflict(failure).then_some(failure)
    }

    /// Replaces the call's last error, if its status hides the result of an earlier request.
    pub(super) fn reveal_unknown_outcome<S, T, E: StackError>(
        &self,
        layer: &Shared<S>,
        classify: &impl Classify<T, E>,
        error: E,
        may_have_run: bool,
    ) -> E {
        match self.hiding_error(may_have_run) {
            Some(_) => into_unknown_outcome(layer, classify, error),
            None => error,
        }
    }

    /// Records a failed attempt of a write. Returns true if the write must stay in its tier of a
    /// balancer. A write with a new key may leave while each attempt `has_not_run`.
    pub(super) fn binds_to_tier(&self, write: Option<WriteKey>, has_not_run: bool) -> bool {
        write.is_some_and(|key| key.record_failure(!has_not_run || !self.has_new_key))
    }

    /// Returns the latest error's status as a failure, if it can hide an earlier result.
    fn hiding_error(&self, may_have_run: bool) -> Option<Failure> {
        let failure = hiding_status(self.raised_status)?;
        let has_earlier_request = if is_conflict(failure) && !self.has_new_key {
            // Only the headers show a duplicate of an earlier call, and the error has lost them.
            matches!(self.key, Key::Accepted | Key::Received)
        } else {
            self.is_duplicate(may_have_run)
        };
        has_earlier_request.then_some(failure)
    }
}

/// Marks a status that hides an earlier result, for a keyed write that an outer layer has retried.
/// The outer layer cannot see the key. Also returns the outcome of `result`.
#[cold]
pub(super) fn reveal_hidden_result<S, T, E: StackError>(
    layer: &Shared<S>,
    classify: &impl Classify<T, E>,
    result: Result<T, E>,
) -> (Result<T, E>, Outcome) {
    match result {
        Ok(mut response) => {
            let outcome = classify.classify(Ok(&response));
            if hiding_response(classify, &response).is_some() {
                classify.note(&mut response, HidesOutcome);
            }
            (Ok(response), outcome)
        }
        Err(error) => match classify_with_status(classify, &error) {
            (outcome, status) if hiding_status(status).is_some() => {
                (Err(into_unknown_outcome(layer, classify, error)), outcome)
            }
            (outcome, _) => (Err(error), outcome),
        },
    }
}

/// Replaces an error whose status hides an earlier result. An error cannot carry the mark
/// `HidesOutcome`, so it becomes a rejection.
fn into_unknown_outcome<S, T, E: StackError>(
    layer: &Shared<S>,
    classify: &impl Classify<T, E>,
    error: E,
) -> E {
    let calls = layer.calls();
    let rejection = calls.rejection(Kind::OutcomeUnknown, Executed::Unknown);
    match classify.box_client_error(error) {
        Ok(error) => rejection.with_source(Arc::from(error)).into(),
        Err(_) => rejection.into(),
    }
}
