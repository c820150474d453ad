//! Describes the client of a request to a cache and a switch, which cannot see its headers.

use std::time::Duration;

use http::{HeaderName, HeaderValue};
use reqwest::Client;

use crate::stack::{Part, StackHandle};

use super::call::Request;
#[cfg(feature = "cache")]
use super::client_text;

/// The client of one call, and the request's own timeout.
#[derive(Default)]
pub(super) struct Origin {
    client: Option<Client>,
    /// `None` if only its text identifies the client.
    id: Option<u64>,
    timeout: Option<Duration>,
}

impl Origin {
    /// For a request that any client may have made.
    pub(super) fn any(client: &Client, request: Option<&reqwest::Request>) -> Self {
        Self {
            client: Some(client.clone()),
            id: None,
            timeout: request.and_then(|request| request.timeout().copied()),
        }
    }

    /// For a request of the one client with this `id`.
    pub(super) fn known(id: u64, client: &Client, request: &reqwest::Request) -> Self {
        Self {
            client: Some(client.clone()),
            id: Some(id),
            timeout: request.timeout().copied(),
        }
    }

    /// Adds the default headers in which a switch finds its user. The client would add them later.
    pub(super) fn add_users(&self, stack: &StackHandle, request: &mut Request) {
        let names = stack.parts().iter().flat_map(|part| match part {
            Part::Switch(switch) => switch.user_headers(),
            _ => Vec::new(),
        });
        for name in names {
            if !request.headers().contains_key(&name) {
                add_default(&self.text(), name, request);
            }
        }
    }

    /// A client has no identity. Only its text shows its default headers and its proxies.
    fn text(&self) -> String {
        let text = self.client.as_ref().map(|client| format!("{client:?}"));
        text.unwrap_or_default()
    }

    /// Adds the description to `request`, if `stack` has a cache.
    #[cfg(feature = "cache")]
    pub(super) fn describe(&self, stack: &StackHandle, request: &mut Request) {
        if stack.parts().iter().any(|part| part.kind() == "cache") {
            let text = self.text();
            add_default(&text, http::header::CACHE_CONTROL, request);
            let is_ambiguous = !client_text::has_only_known_fields(&text)
                || (self.id.is_none() && !client_text::shows_all_headers(&text));
            let adds_credentials = self.id.is_some() || text.contains(r#""authorization": "#);
            request.extensions_mut().insert(crate::http::Sender {
                id: self.id.map_or(text, |id| id.to_string()).into(),
                is_ambiguous,
                adds_credentials,
                timeout: self.timeout,
            });
        }
    }

    #[cfg(not(feature = "cache"))]
    pub(super) const fn describe(&self, _: &StackHandle, _: &mut Request) {}
}

/// Adds a default header as the client would. Its `text` shows no sensitive or escaped value.
fn add_default(text: &str, name: HeaderName, request: &mut Request) -> Option<()> {
    let (_, headers) = text.split_once("default_headers: {")?;
    let (_, rest) = headers.split_once(&format!("\"{name}\": \""))?;
    let (value, _) = rest.split_once('"').filter(|it| !it.0.contains('\\'))?;
    let value = HeaderValue::from_str(value).ok()?;
    let place = request.headers_mut().try_entry(name).ok()?;
    place.or_try_insert(value).ok().map(drop)
}
