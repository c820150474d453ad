//! Fingerprints multipart bodies without their boundary.
//!
//! A client generates a new boundary for each attempt. Two attempts of one upload therefore differ
//! only in their boundary.

use crate::idempotency::Hasher;

/// The maximum length of a boundary (RFC 2046 §5.1.1).
const BOUNDARY_MAX: usize = 70;

/// The `Content-Type` of a multipart body.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Multipart {
    boundary: Vec<u8>,
    /// The header value without its boundary.
    kind: Vec<u8>,
}

impl Multipart {
    /// Returns `None` for any other type, and if the boundary cannot be parsed.
    pub(super) fn read(content_type: &[u8]) -> Option<Self> {
        const MULTIPART: &[u8] = b"multipart/";
        let is_multipart = content_type
            .trim_ascii_start()
            .get(..MULTIPART.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(MULTIPART));
        if !is_multipart {
            return None;
        }
        let mut parameters = Parameters(content_type);
        let mut kind = parameters.next()?.to_vec();
        let mut boundary = None;
        for parameter in parameters {
            let (name, value) = split_once(parameter, b'=').unwrap_or((parameter, b""));
            if name.trim_ascii().eq_ignore_ascii_case(b"boundary") {
                // With two boundaries, it is undefined which one applies.
                if boundary.replace(unquoted(value.trim_ascii())).is_some() {
                    return None;
                }
            } else {
                kind.push(b';');
                kind.extend_from_slice(parameter);
            }
        }
        let boundary = boundary?;
        (1..=BOUNDARY_MAX)
            .contains(&boundary.len())
            .then_some(Self { boundary, kind })
    }

    /// Adds the type and the body to `hash`, both without the boundary. Returns `None` if the body
    /// does not contain the boundary, because it is then not a valid multipart body.
    pub(super) fn hash(&self, mut hash: Hasher, body: &[u8]) -> Option<Hasher> {
        hash = hash.part(&self.kind);
        let delimiter = [b"--", &*self.boundary].concat();
        let (mut line, mut part) = (body, body);
        let mut is_delimited = false;
        loop {
            let after = line.strip_prefix(&*delimiter);
            if let Some(after) = after.filter(|after| ends_delimiter(after)) {
                let (before, _) = part.split_at(part.len().saturating_sub(line.len()));
                hash = hash.part(before);
                (line, part) = (after, after);
                is_delimited = true;
            }
            match line.iter().position(|byte| *byte == b'\n') {
                Some(end) => line = line.split_at(end).1.split_first()?.1,
                None => break,
            }
        }
        is_delimited.then(|| hash.part(part))
    }
}

/// Returns true if `after` can follow a boundary in its line: the two hyphens of the last boundary,
/// white space, or the end.
fn ends_delimiter(after: &[u8]) -> bool {
    after.is_empty()
        || after.starts_with(b"--")
        || matches!(after, [b'\r' | b'\n' | b' ' | b'\t', ..])
}

fn split_once(text: &[u8], at: u8) -> Option<(&[u8], &[u8])> {
    let (before, rest) = text.split_at(text.iter().position(|byte| *byte == at)?);
    Some((before, rest.split_first()?.1))
}

/// Returns a token, or the content of a quoted string (RFC 9110 §5.6.4).
fn unquoted(value: &[u8]) -> Vec<u8> {
    let Some(quoted) = value
        .strip_prefix(b"\"")
        .and_then(|text| text.strip_suffix(b"\""))
    else {
        return value.to_vec();
    };
    let mut is_escaped = false;
    let kept = quoted.iter().filter(|byte| {
        is_escaped = !is_escaped && **byte == b'\\';
        !is_escaped
    });
    kept.copied().collect()
}

/// Iterates over the parts between semicolons. Semicolons in quotes do not count.
struct Parameters<'a>(&'a [u8]);

impl<'a> Iterator for Parameters<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.0.is_empty() {
            return None;
        }
        let (mut is_quoted, mut is_escaped) = (false, false);
        let end = self.0.iter().position(|byte| {
            let was_escaped = std::mem::take(&mut is_escaped);
            match byte {
                _ if was_escaped => {}
                b'"' => is_quoted = !is_quoted,
                b'\\' if is_quoted => is_escaped = true,
                b';' => return !is_quoted,
                _ => {}
            }
            false
        });
        let (parameter, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest.split_first().map_or(&[], |(_, rest)| rest);
        Some(parameter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::idempotency::Fingerprint;
    use proptest::prelude::*;

    fn boundary(content_type: &str) -> Option<String> {
        let read = Multipart::read(content_type.as_bytes())?;
        Some(String::from_utf8(read.boundary).unwrap())
    }

    fn fingerprint(content_type: &str, body: &str) -> Option<Fingerprint> {
        let multipart = Multipart::read(content_type.as_bytes())?;
        let hash = multipart.hash(Hasher::new("t"), body.as_bytes())?;
        Some(Fingerprint::hashed(hash))
    }

    /// Returns a multipart form body, as a client would send it.
    fn form(boundary: &str, fields: &[(&str, &str)]) -> String {
        let part = |(name, value): &(&str, &str)| {
            let disposition = format!("content-disposition: form-data; name=\"{name}\"");
            format!("--{boundary}\r\n{disposition}\r\n\r\n{value}\r\n")
        };
        let parts: String = fields.iter().map(part).collect();
        format!("{parts}--{boundary}--\r\n")
    }

    #[test]
    fn boundary_is_parsed_in_all_its_forms() {
        for (field, expected) in [
            ("multipart/form-data; boundary=abc", "abc"),
            ("Multipart/Mixed;BOUNDARY=\"a b\"", "a b"),
            (
                "multipart/form-data; boundary=\"a;b\\\"c\"; charset=x",
                "a;b\"c",
            ),
            (" multipart/x; a=\"boundary=no\"; boundary = abc ", "abc"),
        ] {
            assert_eq!(boundary(field).as_deref(), Some(expected), "{field}");
        }
        let of_length = |length| format!("multipart/form-data; boundary={}", "x".repeat(length));
        for field in [
            "",
            "text/plain; boundary=abc",
            "multipart/form-data",
            "multipart/form-data; boundary=",
            "multipart/form-data; boundary=a; boundary=b",
            &of_length(71),
        ] {
            assert_eq!(boundary(field), None, "{field}");
        }
        assert!(boundary(&of_length(70)).is_some());
    }

    #[test]
    fn boundary_does_not_change_the_fingerprint() {
        let fields = [("a", "1"), ("file", "line\r\n--other\r\nline")];
        let of = |boundary: &str, fields: &[(&str, &str)]| {
            let kind = format!("multipart/form-data; boundary={boundary}");
            fingerprint(&kind, &form(boundary, fields)).unwrap()
        };
        assert_eq!(of("x1", &fields), of("another-2", &fields));
        assert_ne!(of("x1", &fields), of("x1", &fields[..1]));
        assert_ne!(of("x1", &fields), of("x1", &[fields[1], fields[0]]));
        assert_ne!(of("x1", &[("a", "1")]), of("x2", &[("a", "2")]));
        let body = form("b", &fields);
        let mixed = fingerprint("multipart/mixed; boundary=b", &body);
        assert_ne!(mixed, fingerprint("multipart/form-data; boundary=b", &body));
    }

    #[test]
    fn text_that_resembles_a_boundary_changes_the_fingerprint() {
        let kind = |boundary: &str| format!("multipart/form-data; boundary={boundary}");
        let of = |boundary: &str, text: &str| {
            fingerprint(&kind(boundary), &form(boundary, &[("a", text)]))
        };
        // A longer line, and a boundary in the middle of a line.
        assert_ne!(of("x1", "\r\n--x12"), of("x3", "\r\n--x32"));
        assert_ne!(of("x1", "a--x1"), of("x3", "a--x3"));
        assert_eq!(fingerprint(&kind("b"), "no boundary"), None);
        assert_eq!(fingerprint(&kind("b"), ""), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_without_a_panic(
            field in "multipart/x;[ -~]{0,40}",
            body in "(--|\r\n|a|b|\n|--a){0,30}",
        ) {
            fingerprint(&field, &body);
            fingerprint("multipart/x; boundary=a", &body);
        }
    }
}
