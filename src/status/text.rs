//! Text from users and peers, as a page and JSON show it.

use std::error::Error;
use std::fmt::{self, Write as _};

use serde::Serialize;

use crate::telemetry::{Paths, without_secrets, without_url_secrets};

/// Text from a user or a peer, without credentials and control characters. Its `Display` is HTML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub(super) struct Text(String);

const NAME_CHARS_MAX: usize = 200;
const MESSAGE_CHARS_MAX: usize = 500;
const CAUSES_MAX: usize = 16;

impl Text {
    /// Sanitizes a name. Secrets are removed first: a shortened URL may end before its `@`.
    pub(super) fn new(raw: &str) -> Self {
        Self::shortened(&without_url_secrets(raw, Paths::Keep), NAME_CHARS_MAX)
    }

    /// Sanitizes a message of this crate, which can quote a settings file.
    pub(super) fn of_message(raw: &str) -> Self {
        Self::shortened(&without_url_secrets(raw, Paths::Keep), MESSAGE_CHARS_MAX)
    }

    /// Sanitizes an error and its causes.
    pub(super) fn of_error(error: &(dyn Error + 'static)) -> Self {
        let causes = std::iter::successors(Some(error), |&error| error.source());
        let public = |cause: &dyn Error| public_text(&cause.to_string());
        let mut texts: Vec<_> = causes.take(CAUSES_MAX).map(public).collect();
        // A `CallError` has the text of its source.
        texts.dedup();
        Self::shortened(&texts.join(": "), MESSAGE_CHARS_MAX)
    }

    fn shortened(public: &str, chars_max: usize) -> Self {
        let mut chars = public.chars();
        let mut text = String::new();
        for character in chars.by_ref().take(chars_max) {
            if character.is_control() || is_bidi_control(character) {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        if chars.next().is_some() {
            text.push('…');
        } else if text.is_empty() {
            text.push_str("(empty)");
        }
        Self(text)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Removes the secrets of an error, but keeps the id in `saga "…"`. An operator needs it, and it
/// often looks like a token.
fn public_text(error: &str) -> String {
    let with_id = || {
        let (before, rest) = error.split_once(" saga \"")?;
        let (id, after) = rest.split_once('"')?;
        let after = without_secrets(format_args!("\"{after}"));
        (without_secrets(before) == before).then(|| format!("{before} saga \"{id}{after}"))
    };
    with_id().unwrap_or_else(|| without_secrets(error))
}

/// Returns true for the characters that change the direction of the text after them.
const fn is_bidi_control(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Wraps the text in `<bdi>`, so that its writing direction does not affect the text around it.
impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<bdi>{}</bdi>", Escaped(&self.0))
    }
}

/// Text for the content and the quoted attributes of HTML.
pub(super) struct Escaped<'a>(pub(super) &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                _ => f.write_char(character)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn displayed_text(raw: &str) -> String {
        Text::new(raw).0
    }

    #[test]
    fn markup_and_quotes_are_escaped() {
        let text = Text::new(r#"<b onclick="x('&')">"#);
        let html = "<bdi>&lt;b onclick=&quot;x(&#39;&amp;&#39;)&quot;&gt;</bdi>";
        assert_eq!(text.to_string(), html);
    }

    #[test]
    fn control_and_direction_characters_become_visible() {
        assert_eq!(displayed_text("a\0b\u{1b}[31m"), r"a\u{0}b\u{1b}[31m");
        assert_eq!(displayed_text("gpj.\u{202e}exe"), r"gpj.\u{202e}exe");
        assert_eq!(displayed_text("two\r\ndata: lines"), "two data: lines");
        assert_eq!(displayed_text("שלום हिन्दी"), "שלום हिन्दी");
        assert_eq!(displayed_text("\n"), "(empty)");
    }

    #[test]
    fn long_text_is_truncated_after_200_characters() {
        assert_eq!(displayed_text(&"ä".repeat(200)), "ä".repeat(200));
        assert_eq!(displayed_text(&"ä".repeat(201)), "ä".repeat(200) + "…");
        let url = format!("https://user:{}@db/", "x".repeat(300));
        assert_eq!(displayed_text(&url), "https://db/");
    }

    #[test]
    fn saga_id_is_kept_while_secrets_are_removed() {
        let token = "0123456789abcdef0123456789abcdef";
        let public = public_text(&format!("the oldest is saga \"{token}\" at pay: {token}"));
        assert_eq!(public, format!("the oldest is saga \"{token}\" at pay: …"));
        assert_eq!(public_text("password=my saga \"7\""), "password …");
    }

    #[derive(Debug)]
    struct Unreachable(std::io::Error);

    impl fmt::Display for Unreachable {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("cannot reach host=db password=x")
        }
    }

    impl Error for Unreachable {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn error_has_the_texts_of_its_causes() {
        let error = Unreachable(std::io::Error::other("connection refused"));
        let text = "cannot reach host=db password …: connection refused";
        assert_eq!(Text::of_error(&error).0, text);
    }
}
