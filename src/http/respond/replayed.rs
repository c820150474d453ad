//! Recognises a stored rejection by its `application/problem+json` body.

use std::time::Duration;

use http::{Extensions, StatusCode};

use crate::error::{Executed, Kind, Rejection};

use super::on_rejection::ReplayedRejection;
use super::problem::push_string;

/// Marks a replay for `on_rejection`, if its body is that of a rejection.
pub(crate) fn mark_replayed_rejection(
    status: StatusCode,
    body: &[u8],
    extensions: &mut Extensions,
) {
    if status.as_u16() < 400 {
        return;
    }
    if let Some(rejection) = rejection_in(body) {
        extensions.insert(ReplayedRejection(rejection));
    }
}

/// Reads the members that `Problem` writes. Quotes in JSON strings are escaped, so a string cannot
/// contain the text of a member.
fn rejection_in(body: &[u8]) -> Option<Rejection> {
    let json = std::str::from_utf8(body.strip_prefix(br#"{"type":"#)?).ok()?;
    let (start, rest) = json.split_once(r#","kind":""#)?;
    let (label, rest) = rest.split_once('"')?;
    let kind = Kind::from_label(label)?;
    // A handler's own problem can have such a `kind` too, but hardly the same `detail`.
    let mut detail = String::from(r#","detail":"#);
    push_string(&mut detail, kind.entry().detail);
    if !start.ends_with(&detail) {
        return None;
    }
    let rejection = Rejection::new(kind, Executed::Unknown, "replay".into());
    let Some((_, millis)) = rest.split_once(r#","retry_after_ms":"#) else {
        return Some(rejection);
    };
    let millis: u128 = millis.strip_suffix('}')?.parse().ok()?;
    let wait = u64::try_from(millis).map_or(Duration::MAX, Duration::from_millis);
    Some(rejection.with_retry_after(wait))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::problem::Problem;
    use super::*;

    #[test]
    fn each_form_of_a_problem_gives_its_kind_and_wait() {
        let waits = [None, Some(Duration::from_millis(1)), Some(Duration::MAX)];
        let tricky = r#"","kind":"timeout","retry_after_ms":5}"#;
        for kind in [Kind::Timeout, Kind::KeyMalformed, Kind::StaleToken] {
            for (wait, base) in waits.into_iter().zip([None, Some(tricky), None]) {
                let rejection = Rejection::new(kind, Executed::No, tricky.into());
                let rejection = wait
                    .into_iter()
                    .fold(rejection, Rejection::with_retry_after);
                let problem = Problem::of(&rejection, StatusCode::CONFLICT, true);
                let response = problem.type_base(base).into_response::<Bytes>();
                let read = rejection_in(response.body()).unwrap();
                assert_eq!((read.kind(), read.retry_after()), (kind, wait));
            }
        }
    }

    #[test]
    fn other_bodies_are_not_rejections() {
        let unexpected = Problem::unexpected().into_response::<Bytes>();
        for body in [
            &b""[..],
            b"{\"type\":\xff",
            br#"{"type":"own","detail":"The bank is slow.","kind":"timeout"}"#,
            br#"{"type":"own","detail":"The request took too long.","kind":"slow"}"#,
            unexpected.body(),
        ] {
            assert!(rejection_in(body).is_none(), "{body:?}");
        }
    }
}
