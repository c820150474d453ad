//! Finds the user of an HTTP or gRPC request.

use http::{HeaderName, Request};

use crate::value::Ratio;
use crate::value::hash::hash;

use super::layer::UserOf;
use super::{Switch, SwitchLayer};

/// Finds the user in a header; made by [`SwitchLayer::by_header`].
#[derive(Clone, Debug)]
pub struct UserHeader(HeaderName);

impl<U> SwitchLayer<U> {
    /// Takes the first value of this header as the user. If it is missing or empty, the request
    /// gets the feature by chance.
    ///
    /// A default header of reqwest's client counts only with `send_with` and `build_with`, and only
    /// if its value is plain text that is not marked as sensitive.
    #[must_use]
    pub fn by_header(self, name: HeaderName) -> SwitchLayer<UserHeader> {
        self.shared.user_headers.lock().insert(name.to_string());
        self.by_user(UserHeader(name))
    }
}

impl Switch {
    /// Returns the headers that identify the user. The list is empty if the switch is fully on or
    /// off, because the user then does not matter.
    pub(crate) fn user_headers(&self) -> Vec<HeaderName> {
        if matches!(self.config().effective_share(), Ratio::ZERO | Ratio::ONE) {
            return Vec::new();
        }
        let shared = self.layer().shared;
        let names = shared.user_headers.lock();
        names.iter().filter_map(|name| name.parse().ok()).collect()
    }
}

impl<B> UserOf<Request<B>> for UserHeader {
    fn user(&self, request: &Request<B>) -> Option<u64> {
        let user = request.headers().get(&self.0)?;
        (!user.is_empty()).then(|| hash(user.as_bytes()))
    }
}
