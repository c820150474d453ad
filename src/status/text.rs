//! Text from users and peers, as a page and JSON show it.

use std::fmt::{self, Write as _};

use serde::Serialize;

/// Text from a user or a peer, without credentials and control characters. Its `Display` is HTML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub(super) struct Text(String);

const LETTERS_MAX: usize = 200;

impl Text {
    pub(super) fn new(raw: &str) -> Self {
        // Credentials first: a shortened URL may end before the `@`.
        let public: Vec<_> = raw.split_whitespace().map(without_credentials).collect();
        let public = public.join(" ");
        let mut letters = public.chars();
        let mut text = String::new();
        for letter in letters.by_ref().take(LETTERS_MAX) {
            if letter.is_control() || turns_text(letter) {
                text.extend(letter.escape_default());
            } else {
                text.push(letter);
            }
        }
        if letters.next().is_some() {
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

/// Returns true for the characters that change the direction of the text after them.
const fn turns_text(letter: char) -> bool {
    matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Removes the user, the password and the query of a URL.
fn without_credentials(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else {
        return match word.rsplit_once('@') {
            Some((user, host)) if user.contains(':') => host.to_owned(),
            _ => word.to_owned(),
        };
    };
    let rest = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    match rest.split_once('?') {
        Some((path, _)) => format!("{scheme}://{path}?…"),
        None => format!("{scheme}://{rest}"),
    }
}

/// Isolated, so that the direction of its letters does not affect the text around it.
impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<bdi>{}</bdi>", Escaped(&self.0))
    }
}

/// Text for the content and the quoted attributes of HTML.
pub(super) struct Escaped<'a>(pub(super) &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for letter in self.0.chars() {
            match letter {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                _ => f.write_char(letter)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(raw: &str) -> String {
        Text::new(raw).0
    }

    #[test]
    fn markup_and_quotes_stay_text() {
        let text = Text::new(r#"<b onclick="x('&')">"#);
        let html = "<bdi>&lt;b onclick=&quot;x(&#39;&amp;&#39;)&quot;&gt;</bdi>";
        assert_eq!(text.to_string(), html);
    }

    #[test]
    fn control_and_direction_characters_become_visible() {
        assert_eq!(shown("a\0b\u{1b}[31m"), r"a\u{0}b\u{1b}[31m");
        assert_eq!(shown("gpj.\u{202e}exe"), r"gpj.\u{202e}exe");
        assert_eq!(shown("two\r\ndata: lines"), "two data: lines");
        assert_eq!(shown("שלום हिन्दी"), "שלום हिन्दी");
        assert_eq!(shown("\n"), "(empty)");
    }

    #[test]
    fn long_text_is_cut_after_200_letters() {
        assert_eq!(shown(&"ä".repeat(200)), "ä".repeat(200));
        assert_eq!(shown(&"ä".repeat(201)), "ä".repeat(200) + "…");
        let url = format!("https://user:{}@db/", "x".repeat(300));
        assert_eq!(shown(&url), "https://db/");
    }

    #[test]
    fn credentials_and_queries_of_urls_are_removed() {
        for (raw, public) in [
            (
                "postgres://app:secret@db:5432/orders",
                "postgres://db:5432/orders",
            ),
            ("postgres://app:p@ss/w?rd@db/orders", "postgres://db/orders"),
            (
                "cannot reach (https://api/v1?key=secret) now",
                "cannot reach (https://api/v1?… now",
            ),
            ("user:secret@host:80", "host:80"),
            ("mongodb://a:secret@h1,b://c:secret@h2", "mongodb://h2"),
            ("alice@example.com", "alice@example.com"),
            ("[::1]:8080", "[::1]:8080"),
        ] {
            assert_eq!(shown(raw), public, "{raw}");
        }
    }
}
