//! Suggests the intended name for a misspelled one.

/// The longest name, in bytes, that is compared with others.
const MAX_NAME_BYTES: usize = 128;

/// Returns the known name that the user probably meant by `typed`.
pub(super) fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    nearest_within(
        typed.chars().count().div_ceil(3),
        typed,
        known.iter().copied(),
    )
}

/// As [`nearest`], but stricter, because an unknown stack name may belong to a stack that is built
/// later. The names must be closer and have the same digits: `shard-2` is not a typo of `shard-1`.
pub(super) fn nearest_stack_name<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let digits = |name: &str| name.matches(char::is_numeric).collect::<String>();
    let own = digits(typed);
    let known = known.iter().copied().filter(|name| digits(name) == own);
    nearest_within((typed.chars().count() / 3).min(2), typed, known)
}

fn nearest_within<'a>(
    max_edits: usize,
    typed: &str,
    known: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    if typed.len() > MAX_NAME_BYTES {
        return None;
    }
    let typed = typed.to_lowercase();
    let length = typed.chars().count();
    let (distance, nearest) = known
        .filter(|name| name.chars().count().abs_diff(length) <= max_edits)
        .map(|name| (strsim::levenshtein(&typed, &name.to_lowercase()), name))
        .min()?;
    (distance <= max_edits).then_some(nearest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_typos_have_a_nearest_name() {
        let known = ["attempts", "max_delay", "jitter"];
        assert_eq!(nearest("attemps", &known), Some("attempts"));
        assert_eq!(nearest("Max-Delay", &known), Some("max_delay"));
        assert_eq!(nearest("timeout", &known), None);
        assert_eq!(nearest("", &known), None);
        assert_eq!(nearest("a", &[]), None);
    }

    #[test]
    fn names_of_other_stacks_are_not_typos() {
        let known = ["orders", "shard-1", "Mail-API", "db"];
        for (typo, meant) in [("odrers", "orders"), ("mail_api", "Mail-API"), ("DB", "db")] {
            assert_eq!(nearest_stack_name(typo, &known), Some(meant));
        }
        for other in ["shard-2", "orders2", "export", "offers-eu", "s3"] {
            assert_eq!(nearest_stack_name(other, &known), None, "{other}");
        }
    }
}
