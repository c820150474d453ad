//! Removes secrets from text. If a secret's end is not certain, the text after it is removed too.

use std::fmt::Display;

/// The treatment of the paths of URLs. A path can hold a secret, as that of a webhook does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Paths {
    Keep,
    Remove,
}

/// Removes the user, the password, the query and the fragment of each URL.
pub(crate) fn without_url_secrets(text: &str, paths: Paths) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut segments = text.split("://");
    let mut public = redact_words(segments.next().unwrap_or_default().split(' '));
    for segment in segments {
        // A URL inside a query or a password is a part of that secret.
        let is_inside_secret = public.ends_with('…');
        let segment: Vec<_> = segment.split(' ').collect();
        let (url, length) = redact_url(&segment, is_inside_secret, paths);
        if !is_inside_secret {
            public = public + "://" + &url;
        }
        if let Some(rest @ [_, ..]) = segment.get(length..) {
            public = public + " " + &redact_words(rest.iter().copied());
        }
    }
    public
}

/// Returns the part of a URL that is safe to show, and the number of words that the URL spans.
/// `words` starts after the URL's scheme.
fn redact_url(words: &[&str], is_inside_secret: bool, paths: Paths) -> (String, usize) {
    let first = words.first().copied().unwrap_or_default();
    let (user, host) = first.rsplit_once('@').unwrap_or(("", first));
    let has_query = |text: &str| text.contains(['?', '#']);
    // A password or a query with a space continues in later words.
    let last_with = |mark| words.iter().rposition(|word| word.contains(mark));
    let may_be_user = first.contains(':') || !first.contains('/');
    let mut last = last_with('@').filter(|_| may_be_user).unwrap_or(0);
    let is_split = last > 0;
    let mut so_far = words.iter().take(last.saturating_add(1));
    if is_inside_secret || so_far.any(|word| has_query(word)) {
        let from = last.max(last_with('&').unwrap_or(0));
        let is_closed = |word: &&str| word.ends_with([')', ':', ',', '"', '\'', '>']);
        let more = words.iter().skip(from).position(is_closed);
        last = more.map_or(words.len(), |more| from.saturating_add(more));
    }
    // With a `?` before the `@`, the text after the `@` is a host or a part of the query.
    let public = if is_split || has_query(user) || is_cut_password(host) {
        "…".to_owned()
    } else if let Some(public) = without_path(first, host).filter(|_| paths == Paths::Remove) {
        public
    } else if let Some((path, _)) = host.split_once(['?', '#']) {
        format!("{path}?…")
    } else {
        host.to_owned()
    };
    (public, last.saturating_add(1))
}

/// Returns the host of a URL that has a path. `rest` is the part of `url` after its last `@`.
fn without_path(url: &str, rest: &str) -> Option<String> {
    let (authority, path) = url.split_once('/')?;
    let closing = path.trim_end_matches([')', ':', ',', '"', '\'', '>']);
    let (path, closing) = path.split_at(closing.len());
    if path.contains('@') {
        // The `@` ends a password with a slash, or is a part of the path.
        return Some("…".to_owned());
    }
    let (host, _) = rest.split_once('/')?;
    (!path.is_empty() && !authority.contains(['?', '#'])).then(|| format!("{host}/…{closing}"))
}

/// Returns true for `user:password` of a URL that was cut before its `@`.
fn is_cut_password(url: &str) -> bool {
    let hosts = url.split(['/', '?', '#', ';']).next().unwrap_or_default();
    let hosts = hosts.split(',').filter(|host| !host.starts_with('['));
    let mut ports = hosts.filter_map(|host| Some(host.split_once(':')?.1));
    ports.any(|port| {
        let port = port.trim_end_matches(|letter: char| letter.is_ascii_punctuation());
        !port.is_empty() && port.parse::<u16>().is_err()
    })
}

/// Removes `user:password@`, `user/password@` and queries from words without a scheme.
fn redact_words<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let public = |word: &str| {
        let (word, query) = match word.split_once('?') {
            Some((_, query)) if query.contains('=') && query.contains('@') => {
                return "…".to_owned();
            }
            Some((path, query)) if query.contains('=') => (path, "?…"),
            _ => (word, ""),
        };
        match word.rsplit_once('@') {
            Some((user, host)) if user.contains([':', '/']) => format!("{host}{query}"),
            _ => format!("{word}{query}"),
        }
    };
    words.map(public).collect::<Vec<_>>().join(" ")
}

/// Returns the text of an error as a log, a response or a page may show it.
///
/// Of a URL, only the scheme, the host and the port stay. The values of fields such as `password`,
/// and words that look like tokens, are removed too. The result is one line of at most 4 KiB.
///
/// ```
/// use mainstay::telemetry::without_secrets;
///
/// let error = "no response from https://chat.example/bot17/send?to=ops";
/// assert_eq!(without_secrets(error), "no response from https://chat.example/…");
/// ```
pub fn without_secrets(error: impl Display) -> String {
    // Fields first: with `password=a@b`, the name of the field would be mistaken for the user of a
    // URL. JSON may escape the slashes of a URL.
    let text = first_words(&error.to_string()).replace("\\/", "/");
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-');
    let (mut public, mut rest) = (String::new(), text.as_str());
    while !rest.is_empty() {
        let (name, after) = rest.split_at(rest.find(|it| !is_name(it)).unwrap_or(rest.len()));
        let (marks, next) = after.split_at(after.find(is_name).unwrap_or(after.len()));
        public += if is_token(name) { "…" } else { name };
        if introduces_secret(name, marks, next) && !ends_in_query(&public) {
            // Quotes, spaces and semicolons end a value in some formats, and not in others.
            public += " …";
            break;
        }
        public += marks;
        rest = next;
    }
    without_url_secrets(&public, Paths::Remove)
}

/// Returns the whole words in the first 4 KiB. The work on a word grows with the square of its
/// length, and an error can quote a response.
fn first_words(text: &str) -> String {
    let mut bytes_left = Some(4096_usize);
    let fits = |word: &&str| {
        bytes_left =
            bytes_left.and_then(|bytes_left| bytes_left.checked_sub(word.len().saturating_add(1)));
        bytes_left.is_some()
    };
    let mut words: Vec<_> = text.split_whitespace().take_while(fits).collect();
    words.extend(bytes_left.is_none().then_some("…"));
    words.join(" ")
}

/// Returns true if the last word is a URL with a query, which is removed as a whole.
fn ends_in_query(text: &str) -> bool {
    let word = text.rsplit(' ').next().unwrap_or_default();
    word.split_once("://")
        .is_some_and(|(_, url)| url.contains('?'))
}

/// Returns true if `next` starts with the secret value of the field `name`.
fn introduces_secret(name: &str, marks: &str, next: &str) -> bool {
    const PASSWORD_FIELDS: [&str; 5] = ["password", "passwd", "pwd", "passphrase", "secret"];
    const SECRET_FIELDS: [&str; 12] = [
        "pass",
        "token",
        "apikey",
        "accesskey",
        "secretkey",
        "privatekey",
        "authorization",
        "credential",
        "credentials",
        "signature",
        "cookie",
        "sessionid",
    ];
    let is_option = name.starts_with("--");
    let name = name.replace(['_', '-'], "").to_ascii_lowercase();
    let is_one_of = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    let is_field = is_one_of(&PASSWORD_FIELDS) || is_one_of(&SECRET_FIELDS);
    let word = next.split(' ').next().unwrap_or_default();
    let is_prose = marks == " " && word.chars().all(|it| it.is_lowercase() || it == ':');
    let separator = marks.trim_start_matches([' ', '"', '\'', '\\']);
    match separator.chars().next() {
        Some('=') => is_field || is_one_of(&["key", "auth", "sig"]),
        Some(':') => is_field,
        None | Some('(') if !word.is_empty() => {
            let is_value = is_option || !is_prose;
            name == "bearer" || (is_value && (is_field || name == "basic"))
        }
        _ => false,
    }
}

/// Returns true for a long word that mixes letters and digits, as keys and tokens do.
fn is_token(word: &str) -> bool {
    let has = |word: &str, kind: fn(&u8) -> bool| word.as_bytes().iter().any(kind);
    let has_digit = |word: &str| has(word, u8::is_ascii_digit);
    let is_mixed = has(word, u8::is_ascii_uppercase) && has(word, u8::is_ascii_lowercase);
    // The names of hosts are long too, but they consist of short parts in lower case.
    let mut parts = word.split(['-', '_']);
    let has_long_part = parts.any(|part| part.len() >= 20 && has_digit(part));
    has_long_part || (word.len() >= 20 && is_mixed && has_digit(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_keep_only_scheme_and_host() {
        for (raw, public) in [
            ("pg://app:secret@db:5432/orders", "pg://db:5432/…"),
            ("pg://app:p@ss/word@db/orders", "pg://…"),
            ("at (https://api/v1?key=x) now", "at (https://api/…) now"),
            (
                "at (https://api/bot7:x/send): refused",
                "at (https://api/…): refused",
            ),
            ("https://api/users/a@b.example/x", "https://…"),
            ("https://api?next=/x", "https://api?…"),
            ("https://proxy/https://api/x", "https://proxy/…"),
            ("http://a/x or http://b/y", "http://a/… or http://b/…"),
            ("user:secret@host:80", "host:80"),
            ("mongo://a:x@h1:1,b://c:x@h2", "mongo://h1:1,b://h2"),
            ("pg://app:p@ss/w?rd@db/orders", "pg://…"),
        ] {
            assert_eq!(without_secrets(raw), public, "{raw}");
        }
    }

    #[test]
    fn long_error_is_cut_between_words() {
        let raw = format!("no reply from pg://app:{}@db", "hunter/".repeat(100_000));
        assert_eq!(without_secrets(&raw), "no reply from …");
    }

    #[test]
    fn text_without_secrets_stays() {
        for text in [
            "alice@example.com",
            "[::1]:8080",
            "http://[::1]:8080/ and (http://auth:80): refused",
            "password authentication failed for user \"app\"",
            "the token has expired, is the key right?",
            "no host orders-db-7.cluster-c9akciq32.eu-west-1.example",
            "cannot reach token.example: connection refused (os error 111)",
            "ä ö",
        ] {
            assert_eq!(without_secrets(text), text);
        }
    }

    #[test]
    fn no_part_of_a_password_stays_in_any_format() {
        let forms = [
            "invalid URL redis://app:{}@cache.example/0 now",
            "(https://api/v1?user=ops@example.com&token={})",
            "https://api/v1?next=https://b/c&x={}&y=1",
            "https://api/v1?q={}&page=2",
            "host=db user=app password={} dbname=x",
            "host=db password = '{}'",
            "Server=db;User Id=app;PWD={};Encrypt=yes",
            "jdbc:sqlserver://db:1433;user=app;password={}",
            "Endpoint=sb://bus/;SharedAccessKey={}",
            r#"{"user":"app","client_secret":"{}"}"#,
            r#"Config { db_password: Some("{}") }"#,
            "PGPASSWORD={}",
            "X-Api-Key: {}",
            "Authorization: Basic {}",
            "sent Bearer {}",
            "psql --password {}",
            "wrong password '{}'",
        ];
        for mark in [
            "", " ", "@", "?", "/", ";", "#", ":", "'", "&", "=", "\n", "ä", "@ ",
        ] {
            for form in forms {
                let raw = form.replace("{}", &format!("hunter{mark}hunter"));
                let public = without_secrets(&raw);
                assert!(!public.contains("hunter"), "{raw} became {public}");
            }
        }
    }

    #[test]
    fn tokens_and_urls_in_other_forms_are_removed() {
        for raw in [
            "GET /v1/charge?id=hunter failed",
            "https://app/cb#access=hunter",
            "postgres://app:hunter",
            r#"{"url":"https:\/\/hooks.example\/hunter"}"#,
            "app:hunter@tcp(db:3306)/orders",
            "scott/hunter@db",
            "https://hooks.example/T01/B02/hunter0123456789abcdefgh",
            "rejected sk_live_hunterAb12Cd34Ef",
        ] {
            let public = without_secrets(raw);
            assert!(!public.contains("hunter"), "{raw} became {public}");
        }
    }
}
