//! Reads a settings file in UTF-8 or UTF-16, with or without a byte-order mark.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

use super::SettingsError;

/// The largest file, in bytes. A larger one is not a file of settings.
const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// The bytes of a settings file, or the reason why it cannot be read.
pub(super) type Contents = Result<Vec<u8>, String>;

/// Reads a file of up to 1 MiB.
pub(super) fn read(path: &Path) -> Contents {
    let read = || -> io::Result<Contents> {
        let kind = fs::metadata(path)?;
        if kind.is_dir() {
            return Ok(Err("this is a folder, not a file".to_owned()));
        }
        // Another kind, such as a pipe, could block.
        if !kind.is_file() {
            return Ok(Err("this is not a regular file".to_owned()));
        }
        let mut bytes = Vec::new();
        let file = File::open(path)?;
        file.take(MAX_FILE_BYTES.saturating_add(1))
            .read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Ok(Err("the file is larger than 1 MiB".to_owned()));
        }
        Ok(Ok(bytes))
    };
    read().unwrap_or_else(|error| match error.kind() {
        ErrorKind::NotFound => Err("the file does not exist".to_owned()),
        _ => Err(format!("the file cannot be read: {error}")),
    })
}

/// Copies a text of up to 1 MiB.
pub(super) fn copy_within_limit(text: Result<&[u8], &str>) -> Contents {
    match text? {
        bytes if bytes.len() as u64 > MAX_FILE_BYTES => {
            Err("the text is larger than 1 MiB".to_owned())
        }
        bytes => Ok(bytes.to_vec()),
    }
}

/// Returns the text of a file.
///
/// # Errors
/// If the encoding is not known, or if the file was probably not written completely.
pub(super) fn decode(contents: &Contents) -> Result<String, SettingsError> {
    let bytes = contents.as_deref().map_err(SettingsError::unreadable)?;
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        return Err(decoding_error(&text, encoding));
    }
    if let Some((before, _)) = text.split_once('\0') {
        let why = "there is a NUL character: the file was not written completely, or it is UTF-16 \
                   without a byte-order mark; save it again as UTF-8";
        return Err(SettingsError::unreadable(why).with_position(before));
    }
    if text.trim().is_empty() {
        let why = "the file is empty, as after a write that failed; \
                   if it shall have no settings, write a comment";
        return Err(SettingsError::unreadable(why));
    }
    // Some editors end each line with CR alone.
    let has_only_cr = !text.contains('\n') && text.trim_end().contains('\r');
    Ok(if has_only_cr {
        text.replace('\r', "\n")
    } else {
        text.into_owned()
    })
}

/// Checks that a watched file was not truncated within a line. `last` is the file's text that
/// currently applies.
///
/// If `last` has no final line break, the new text is rejected only if it is a prefix of `last` and
/// has none either.
pub(super) fn check_end(text: &str, last: &str) -> Result<(), SettingsError> {
    let has_end = |text: &str| text.trim_end_matches([' ', '\t']).ends_with('\n');
    let is_start_of_last = last.strip_prefix(text).is_some_and(|rest| !rest.is_empty());
    let is_truncated =
        (has_end(last) && !has_end(text)) || (is_start_of_last && !text.ends_with('\n'));
    if is_truncated {
        let why = "the file ends within a line, as after a write that stopped; \
                   if it is complete, add a line break at its end";
        return Err(SettingsError::unreadable(why).with_position(text));
    }
    Ok(())
}

/// `text` has a replacement character in place of each invalid sequence of bytes.
fn decoding_error(text: &str, encoding: &'static Encoding) -> SettingsError {
    if encoding != UTF_8 {
        let why = "the file is UTF-16, but was not written completely; save it again as UTF-8";
        return SettingsError::unreadable(why);
    }
    let why = "this character is not UTF-8, perhaps because the file has a Windows code page; \
               save it as UTF-8";
    let (before, _) = text
        .split_once(char::REPLACEMENT_CHARACTER)
        .unwrap_or_default();
    SettingsError::unreadable(why).with_position(before)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_error(bytes: &[u8]) -> String {
        let error = decode(&Ok(bytes.to_vec()))
            .unwrap_err()
            .in_file(Path::new("f"));
        error.to_string()
    }

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let marked = "\u{FEFF}".encode_utf16().chain(text.encode_utf16());
        marked.flat_map(bytes).collect()
    }

    #[test]
    fn all_supported_encodings_give_the_same_text() {
        let text = "# größer 🦀\r\n[payments]\r\n";
        for bytes in [
            text.as_bytes().to_vec(),
            ["\u{FEFF}", text].concat().into_bytes(),
            utf16_of(text, u16::to_le_bytes),
            utf16_of(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&Ok(bytes)).as_deref(), Ok(text));
        }
    }

    #[test]
    fn decoding_error_has_its_line_and_column() {
        let code_page = b"[payments]\n# gr\xF6\xDFer\n";
        assert!(decode_error(code_page).starts_with("f:2:5: this character is not UTF-8"));
        let unmarked: Vec<u8> = "ab".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(decode_error(&unmarked).starts_with("f:1:2: there is a NUL character"));
    }

    #[test]
    fn unfinished_files_are_rejected() {
        assert!(decode_error(b"[a]\nb = 1\0\0\0").starts_with("f:2:6: there is a NUL character"));
        let mut cut = utf16_of("[payments]", u16::to_le_bytes);
        cut.pop();
        assert!(decode_error(&cut).starts_with("f: the file is UTF-16, but was not written"));
        for empty in [&b""[..], b" \r\n", b"\xEF\xBB\xBF"] {
            assert!(decode_error(empty).starts_with("f: the file is empty"));
        }
    }
}
