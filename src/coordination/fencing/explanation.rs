//! The log's text for a rejection of the fencing layer.

use std::error::Error as _;

use crate::coordination::StoreError;
use crate::error::Rejection;
use crate::telemetry::Cause;
use crate::transport::is_of_known_client;

/// Describes a rejection for the log. It leaves out the texts that a user's token store has
/// written, because they can contain a password or a row.
pub(super) fn describe(rejection: &Rejection) -> String {
    let source = rejection.source();
    let Some(error) = source.and_then(|source| source.downcast_ref::<StoreError>()) else {
        return rejection.to_string();
    };
    match error {
        StoreError::Io(io_error) => {
            let cause = Cause::Error(&**io_error).without_data(is_of_known_client);
            format!("{rejection}: {error}: {cause}")
        }
        StoreError::Corrupt(_) => format!("{rejection}: the token store is damaged"),
        StoreError::Name
        | StoreError::Missing
        | StoreError::Exists
        | StoreError::Locked
        | StoreError::Foreign
        | StoreError::Behind { .. }
        | StoreError::Failed => format!("{rejection}: {error}"),
    }
}
