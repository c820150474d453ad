//! Reads the header `Connection`.

use http::HeaderMap;
use http::header::CONNECTION;

/// Returns true if `Connection` lists the option, which is `close` or the name of a header.
pub(super) fn has_connection_option(headers: &HeaderMap, option: &str) -> bool {
    let lines = headers.get_all(CONNECTION).into_iter();
    let mut options = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    options.any(|it| it.trim_ascii().eq_ignore_ascii_case(option.as_bytes()))
}
