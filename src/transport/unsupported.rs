//! Warns of a client whose errors cannot be classified, because of its feature or its version.

use std::sync::LazyLock;

use crate::error::StackError;
use crate::guess::client_errors::Client;
use crate::sync::Lock;
use crate::telemetry::{Labels, warning};
use crate::value::Name;

use super::service_error;

/// The number of names that get a warning. All have the same remedy, and a stack for each host
/// would otherwise flood the log.
const NAMES_MAX: usize = 32;

/// The layers of a stack have the same name, so a stack warns once.
static WARNED: LazyLock<Lock<Vec<Name>>> = LazyLock::new(Lock::default);

/// Warns once for the layers called `name`, if `error` is that of an unsupported client.
pub(crate) fn warn_of_unsupported_client<E: StackError + 'static>(error: &E, name: &Name) {
    let Some(client) = unsupported_client(error) else {
        return;
    };
    let mut warned = WARNED.lock();
    if warned.len() >= NAMES_MAX || warned.contains(name) {
        return;
    }
    warned.push(name.clone());
    drop(warned);
    warning(
        &Labels::new("transport", name.clone()),
        "a client's errors cannot be classified, because its feature is off or its version differs",
        format_args!(
            "each error counts as a failure of the service, even an invalid URL; use {client} \
             {version} with mainstay's feature `{client}`, or set `classify`",
            client = client.name,
            version = client.version,
        ),
    );
}

/// Reads only the type. The text of a user's error can be costly to format, and its code can panic.
fn unsupported_client<E: StackError + 'static>(error: &E) -> Option<&'static Client> {
    if error.rejection().is_some() || service_error::service_error(error).is_some() {
        return None;
    }
    Client::of_type::<E>()
}
