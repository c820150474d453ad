//! Puts the messages of the parser and of serde into plain words.

use crate::value::present_name as present;

/// Returns the probable cause of an error in the syntax, if it is one that people cannot see.
pub(super) fn hint(before: &str, after: &str) -> &'static str {
    let is_end = |letter| matches!(letter, '\r' | '\n');
    let line = before.rsplit(is_end).next().into_iter();
    let mut line = line.chain(after.split(is_end).next());
    let is_typographic = |letter| "\u{A0}\u{202F}\u{3000}“”„‘’".contains(letter);
    if line.any(|part| part.contains(is_typographic)) {
        "; this line has a typographic space or quote, which must be a plain one"
    } else if after.contains(is_end) {
        ""
    } else {
        "; perhaps the file was not written completely"
    }
}

/// Returns the names that serde expected, if its message is about an unknown name.
pub(super) fn known_settings(message: &str) -> Option<Vec<&str>> {
    if let Some(unknown) = message.strip_prefix("unexpected keys in table") {
        let (_, known) = unknown.rsplit_once(", available keys: ")?;
        return Some(known.split(", ").collect());
    }
    // "unknown field `x`, expected one of `a`, `b`", with former names
    let unknown = message.strip_prefix("unknown field")?;
    let (_, known) = unknown.rsplit_once(", expected ")?;
    let names = known.split('`').skip(1).step_by(2);
    Some(names.filter(|name| present(name) == *name).collect())
}

/// Returns the form that serde expected, in plain words.
pub(super) fn allowed(message: &str) -> String {
    if let Some(field) = message.strip_prefix("missing field ") {
        return format!("a table with {field}");
    }
    let expected = message.rsplit_once(", expected ");
    match expected.map(|(_, expected)| expected) {
        Some("u8") => "a whole number from 0 to 255".to_owned(),
        Some("u32") => "a whole number from 0 to 4294967295".to_owned(),
        Some("a nonzero u32") => "a whole number from 1 to 4294967295".to_owned(),
        Some("newtype variant" | "struct variant") => {
            "a table with the settings of this choice".to_owned()
        }
        Some(expected) => expected.to_owned(),
        None if message == "wanted string or table" => "a name or a table".to_owned(),
        None => format!("valid: {message}"),
    }
}
