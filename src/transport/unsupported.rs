//! Warns of a client whose errors cannot be classified, because of its feature or its version.

use std::cell::RefCell;
use std::error::Error as StdError;
use std::ptr;
use std::sync::LazyLock;

use crate::error::StackError;
use crate::guess::client_errors::Client;
use crate::sync::Lock;
use crate::telemetry::{Labels, warning};
use crate::value::Name;

use super::{clients, stack};

/// The number of names that get a warning. All have the same remedy, and a stack for each host
/// would otherwise flood the log.
const NAMES_MAX: usize = 32;

/// The layers of a stack have the same name, so a stack warns once.
static WARNED: LazyLock<Lock<Vec<Name>>> = LazyLock::new(Lock::default);

thread_local! {
    /// The types of boxed errors that need no warning. An error can be costly to format, so each
    /// type is read once. A `dyn Error` has no `TypeId`, so a null pointer's vtable identifies it.
    static OTHER_TYPES: RefCell<Vec<*const dyn StdError>> = const { RefCell::new(Vec::new()) };
}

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

fn unsupported_client<E: StackError + 'static>(error: &E) -> Option<&'static Client> {
    if error.rejection().is_some() {
        return None;
    }
    match stack::service_error(error) {
        Some(boxed) => client_without_feature(boxed),
        None => Client::of_type::<E>(),
    }
}

/// In a box, another version looks like a wrapper of the supported version. So only a missing
/// feature is certain.
fn client_without_feature(error: &(dyn StdError + 'static)) -> Option<&'static Client> {
    let error_type = ptr::from_ref(error).with_addr(0);
    let is_known = OTHER_TYPES.try_with(|types| types.borrow().contains(&error_type));
    if is_known.ok()? {
        return None;
    }
    let client = Client::of_value(&error, |client| !clients::is_enabled(client.name));
    if client.is_none() {
        OTHER_TYPES.with_borrow_mut(|types| types.push(error_type));
    }
    client
}
