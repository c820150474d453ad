//! Parses the text of an idempotency key.

use std::borrow::Cow;
use std::error::Error as StdError;
use std::fmt;

/// The maximum length of a key.
const LEN_MAX: usize = 255;

/// The reason why a header is not a valid key. Messages never contain the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyError {
    /// The request has several headers with this name.
    Repeated,
    /// A key without quotes has a character that is allowed only in quotes.
    NeedsQuotes,
    /// The quoted string is malformed, or is followed by something other than parameters.
    MalformedQuotes,
    /// The key has a character that is never allowed.
    InvalidCharacter,
    Empty,
    TooLong,
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Repeated => "the request has several key headers; send exactly one",
            Self::NeedsQuotes => {
                "a key with a space, comma, semicolon, quote or backslash must be in quotes"
            }
            Self::MalformedQuotes => "the quoted string is malformed",
            Self::InvalidCharacter => {
                "the key has a character that is neither visible ASCII nor a space"
            }
            Self::Empty => "the key is empty",
            Self::TooLong => "the key has more than 255 characters",
        })
    }
}

impl StdError for KeyError {}

/// Parses the value of the only header: a string item of RFC 9651 §3.3, with or without quotes.
///
/// Parameters after a quoted string (§3.1.2) are ignored, because none has a meaning. A string
/// without quotes cannot have parameters, because they could not be told apart from the key.
pub(super) fn parse(value: &[u8]) -> Result<Cow<'_, [u8]>, KeyError> {
    let value = value.trim_ascii();
    let is_text = |key: &[u8]| key.iter().all(|byte| matches!(byte, b' '..=b'~'));
    let needs_quotes = |byte: &u8| matches!(byte, b' ' | b'"' | b',' | b';' | b'\\');
    let key = match value.strip_prefix(b"\"") {
        Some(quoted) => {
            let (key, rest) = unquote(quoted).ok_or(KeyError::MalformedQuotes)?;
            if !are_parameters(rest) {
                return Err(KeyError::MalformedQuotes);
            }
            Cow::Owned(key)
        }
        None if !is_text(value) => return Err(KeyError::InvalidCharacter),
        None if value.iter().any(needs_quotes) => return Err(KeyError::NeedsQuotes),
        None => Cow::Borrowed(value),
    };
    if !is_text(&key) {
        return Err(KeyError::InvalidCharacter);
    }
    match key.len() {
        0 => Err(KeyError::Empty),
        1..=LEN_MAX => Ok(key),
        _ => Err(KeyError::TooLong),
    }
}

/// Parses a string after its opening quote (§4.2.5). Returns the string and the rest after the
/// closing quote.
fn unquote(quoted: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut text = Vec::new();
    let mut rest = quoted;
    loop {
        match rest {
            [b'"', after @ ..] => return Some((text, after)),
            [b'\\', escaped @ (b'"' | b'\\'), after @ ..] => {
                text.push(*escaped);
                rest = after;
            }
            [b'\\', ..] | [] => return None,
            [byte, after @ ..] => {
                text.push(*byte);
                rest = after;
            }
        }
    }
}

/// Returns true if `rest` is `*( ";" *SP key [ "=" bare-item ] )`.
///
/// Numbers, dates, tokens, booleans and bytes are only checked for allowed characters, because
/// their values are never used.
fn are_parameters(mut rest: &[u8]) -> bool {
    while let Some(parameter) = rest.strip_prefix(b";") {
        let spaces = parameter.iter().take_while(|byte| **byte == b' ').count();
        let (_, name) = parameter.split_at(spaces);
        if !matches!(name, [b'a'..=b'z' | b'*', ..]) {
            return false;
        }
        rest = skip_while(
            name,
            |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'.' | b'*'),
        );
        match rest {
            // A display string, which has no escapes.
            [b'=', b'%', b'"', text @ ..] => match skip_while(text, |byte| byte != b'"') {
                [_, after @ ..] => rest = after,
                [] => return false,
            },
            [b'=', b'"', quoted @ ..] => match unquote(quoted) {
                Some((_, after)) => rest = after,
                None => return false,
            },
            [b'=', item @ ..] => {
                rest = skip_while(item, |byte| {
                    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~:/?=@".contains(&byte)
                });
                if rest.len() == item.len() {
                    return false;
                }
            }
            _ => {}
        }
    }
    rest.is_empty()
}

/// Returns the rest after the leading bytes for which `skips` is true.
fn skip_while(text: &[u8], skips: impl Fn(u8) -> bool) -> &[u8] {
    let len = text.iter().take_while(|byte| skips(**byte)).count();
    text.split_at(len).1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(value: &[u8]) -> Result<String, KeyError> {
        parse(value).map(|key| String::from_utf8(key.into_owned()).unwrap())
    }

    #[test]
    fn quoted_and_unquoted_forms_are_the_same_key() {
        let uuid = "8e03978e-40d5-43dd-bc93-6894a57f9324";
        assert_eq!(read(uuid.as_bytes()).unwrap(), uuid);
        assert_eq!(read(format!("\"{uuid}\"").as_bytes()).unwrap(), uuid);
        assert_eq!(read(b" \t\"k\" \t"), read(b"k"));
        assert_ne!(read(b"K"), read(b"k"), "keys are case-sensitive");
        assert_eq!(read(br#""a\"b\\c""#).unwrap(), r#"a"b\c"#);
        assert_eq!(read(b"\"a,b;c\"").unwrap(), "a,b;c");
        assert_eq!(read(b"!#$%&'()*+-./:<=>?@[]^_`{|}~").unwrap().len(), 28);
    }

    #[test]
    fn length_limit_excludes_quotes_and_escapes() {
        for len in [0, 1, 2, 254, 255, 256, 257, 60_000] {
            let key = "k".repeat(len);
            let fits = (1..=255).contains(&len);
            assert_eq!(read(key.as_bytes()).is_ok(), fits, "{len}");
            assert_eq!(read(format!("\"{key}\"").as_bytes()).is_ok(), fits);
            let escaped = format!("\"{}\"", "\\\"".repeat(len));
            assert_eq!(read(escaped.as_bytes()).is_ok(), fits, "{len} escaped");
            if !fits {
                let error = if len == 0 {
                    KeyError::Empty
                } else {
                    KeyError::TooLong
                };
                assert_eq!(read(key.as_bytes()), Err(error));
            }
        }
    }

    #[test]
    fn invalid_characters_are_rejected() {
        for byte in 0..=u8::MAX {
            let fits = matches!(byte, b' '..=b'~');
            let quoted: &[u8] = &[b'"', b'a', byte, b'a', b'"'];
            let bare: &[u8] = &[b'a', byte, b'a'];
            let is_special = b"\"\\".contains(&byte);
            assert_eq!(
                read(quoted).is_ok(),
                fits && !is_special,
                "{byte:#x} quoted"
            );
            let ends = is_special || b" ,;".contains(&byte);
            assert_eq!(read(bare).is_ok(), fits && !ends, "{byte:#x} unquoted");
        }
        assert_eq!(read("\"é\"".as_bytes()), Err(KeyError::InvalidCharacter));
        assert_eq!(read("é".as_bytes()), Err(KeyError::InvalidCharacter));
        assert_eq!(read(b"a\tb"), Err(KeyError::InvalidCharacter));
    }

    #[test]
    fn lists_and_malformed_quotes_are_rejected() {
        let cases: &[(KeyError, &[&[u8]])] = &[
            (
                KeyError::NeedsQuotes,
                &[b"a,b", b"a b", b"k;a=1", b"a\\b", b"a\"", b"{\"order\":7}"],
            ),
            (
                KeyError::MalformedQuotes,
                &[
                    b"\"a\", \"b\"",
                    b"\"a\",",
                    b"\"",
                    b"\"a",
                    b"\"a\"b",
                    b"\"a\" b",
                    b"\"a\\\"",
                    b"\"a\\b\"",
                    b"\"a\\",
                    b"\"a\"\"b\"",
                ],
            ),
            (KeyError::Empty, &[b"\"\"", b"", b"  "]),
        ];
        for (error, cases) in cases {
            for case in *cases {
                assert_eq!(read(case), Err(*error), "{}", case.escape_ascii());
            }
        }
    }

    #[test]
    fn valid_parameters_are_ignored_and_invalid_ones_rejected() {
        let valid = [
            ";a",
            ";a=1",
            ";a;b",
            "; a=?0",
            ";*a=-1.5",
            ";a_-.*=t/o:k",
            ";a=\"x;,y\\\"\"",
            ";a=:aGk=:",
            ";t=@1700000000",
            ";a=%\"f%c3%bc\\\";b",
        ];
        for parameters in valid {
            let value = format!("\"k\"{parameters}");
            assert_eq!(read(value.as_bytes()).as_deref(), Ok("k"), "{value}");
        }
        let broken = [
            ";",
            ";A",
            ";1",
            ";a=",
            ";a=\"x",
            ";a ;b",
            " ;a",
            ";a,b",
            ";a=é",
            ";a=\"\\x\"",
            ";a=%\"x",
        ];
        for parameters in broken {
            let value = format!("\"k\"{parameters}");
            assert_eq!(
                read(value.as_bytes()),
                Err(KeyError::MalformedQuotes),
                "{value}"
            );
        }
    }

    proptest! {
        #[test]
        fn every_key_survives_quoting(key in "[ -~]{1,255}") {
            let quoted = format!("\"{}\"", key.replace('\\', r"\\").replace('"', "\\\""));
            prop_assert_eq!(read(quoted.as_bytes()), Ok(key));
        }

        #[test]
        fn any_bytes_give_a_valid_key_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            if let Ok(key) = parse(&bytes) {
                prop_assert!((1..=255).contains(&key.len()));
                prop_assert!(key.iter().all(|byte| matches!(byte, b' '..=b'~')));
            }
        }
    }
}
