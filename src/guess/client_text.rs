//! Reads the `Debug` text of reqwest's client, the only view of the credentials that it adds.
//!
//! That text can change with any release. If a function does not recognise the text, it returns
//! false, and the request bypasses the cache.

use http::{HeaderName, HeaderValue};

/// The fields in the `Debug` text of reqwest's client that hold no changing credential.
/// `cookie_store` is not one of them.
const FIELDS: [&str; 7] = [
    "accepts",
    "default_headers",
    "proxies",
    "read_timeout",
    "redirect_policy",
    "referer",
    "reqwest::config::TotalTimeout",
];

/// The `Debug` text of a client. A client has no id, and only this text shows its default headers
/// and its proxies.
#[derive(Debug, Default)]
pub(crate) struct ClientText(pub(crate) String);

impl ClientText {
    pub(crate) fn of(client: &reqwest::Client) -> Self {
        Self(format!("{client:?}"))
    }

    /// Returns a default header, unless its value is sensitive or escaped.
    pub(crate) fn default_header(&self, name: &HeaderName) -> Option<HeaderValue> {
        let (_, headers) = self.0.split_once("default_headers: {")?;
        let (_, rest) = headers.split_once(&format!("\"{name}\": \""))?;
        let (value, _) = rest.split_once('"').filter(|it| !it.0.contains('\\'))?;
        HeaderValue::from_str(value).ok()
    }

    pub(crate) fn has_cookie_store(&self) -> bool {
        self.0.contains("cookie_store: ")
    }

    /// Returns true if the text omits the value of a default header.
    pub(crate) fn has_sensitive_header(&self) -> bool {
        self.0.contains(r#"": Sensitive"#)
    }

    pub(crate) fn has_authorization(&self) -> bool {
        self.0.contains(r#""authorization": "#)
    }

    /// Returns true if every field of the client is in [`FIELDS`]. Any other field, such as a
    /// cookie store, may add credentials that change between requests.
    pub(crate) fn has_only_known_fields(&self) -> bool {
        let is_known = |field: &str| {
            let name = field.trim_start().split_once(": ");
            name.is_some_and(|(name, _)| FIELDS.contains(&name))
        };
        let mut depth = 0_usize;
        let ends_field = |letter| {
            match letter {
                '{' | '[' | '(' => depth = depth.saturating_add(1),
                '}' | ']' | ')' => depth = depth.saturating_sub(1),
                _ => {}
            }
            letter == ',' && depth == 0
        };
        self.fields()
            .is_some_and(|fields| fields.split(ends_field).all(is_known))
            && depth == 0
    }

    /// Returns the text of the client's fields, with all quoted strings removed.
    fn fields(&self) -> Option<String> {
        let fields = self.0.strip_prefix("Client { ")?.strip_suffix(" }")?;
        // A header's text escapes a quote but not a backslash, so the end of such a value is
        // unclear.
        (!fields.contains("\\\"")).then(|| fields.split('"').step_by(2).collect())
    }
}

#[cfg(test)]
mod tests {
    use http::header::{AUTHORIZATION, FROM};

    use super::*;

    fn has_only_known_fields(text: &str) -> bool {
        ClientText(text.to_owned()).has_only_known_fields()
    }

    const PLAIN_CLIENT_TEXT: &str = concat!(
        "Client { accepts: Accepts, proxies: [Matcher { a: 1, b: 2 }], referer: true, ",
        r#"default_headers: {"accept": "*/*", "a": "}, b: {"} }"#
    );

    #[test]
    fn real_client_shows_its_default_headers() {
        let plain = ClientText::of(&reqwest::Client::new());
        assert!(plain.has_only_known_fields() && !plain.has_cookie_store());
        assert!(!plain.has_authorization() && !plain.has_sensitive_header());

        let (user, mut secret) = (HeaderValue::from(7), HeaderValue::from(8));
        secret.set_sensitive(true);
        let headers = [(FROM, user.clone()), (AUTHORIZATION, secret)];
        let client = reqwest::Client::builder().default_headers(headers.into_iter().collect());
        let text = ClientText::of(&client.build().unwrap());
        assert_eq!(text.default_header(&FROM), Some(user));
        assert!(text.has_authorization() && text.has_sensitive_header());
    }

    #[test]
    fn debug_text_of_a_plain_client_has_only_known_fields() {
        assert!(has_only_known_fields(PLAIN_CLIENT_TEXT));
    }

    #[test]
    fn cookie_store_or_an_unknown_field_is_not_recognised() {
        for field in ["cookie_store: true", "jar: Jar", ".."] {
            for next in ["accepts", "referer"] {
                let text = PLAIN_CLIENT_TEXT.replace(next, &format!("{field}, {next}"));
                assert!(!has_only_known_fields(&text), "{text}");
            }
        }
    }

    #[test]
    fn debug_text_of_another_form_is_not_recognised() {
        for text in ["", "Client", "Client { .. }", "Client { accepts: [, a: 1 }"] {
            assert!(!has_only_known_fields(text));
        }
    }
}
