//! Each mistake in a settings file has a message that names it.

use std::fs;
use std::time::Duration;

use mainstay::stack::{Registry, Stack, StackHandle};

use crate::file::Folder;

/// A registry with a client and a server. The handles keep them listed.
fn registry() -> (Registry, [StackHandle; 2]) {
    let registry = Registry::new();
    let payments = Stack::client("payments").deadline(Duration::MAX);
    let payments = payments.timeout(Duration::from_secs(30));
    let payments = payments.registry(&registry).build().unwrap();
    let orders = Stack::server("orders").registry(&registry).build().unwrap();
    let stacks = [payments.handle().clone(), orders.handle().clone()];
    (registry, stacks)
}

/// Returns the error for a file, without the path.
fn error(text: impl AsRef<[u8]>) -> String {
    let ((registry, _stacks), folder) = (registry(), Folder::new());
    let path = folder.write(text);
    let error = registry.load(&path).unwrap_err().to_string();
    let path = path.display().to_string();
    error.strip_prefix(&path).expect("the path").to_owned()
}

#[test]
fn unknown_names_are_compared_with_known_ones() {
    for (text, message) in [
        (
            "[paymnts]",
            ":1:2: paymnts: there is no stack with this name; did you mean `payments`? \
             (if it is built later, add `optional = true`)",
        ),
        (
            "[payments]\nretries.attempts = 4",
            ":2:1: payments.retries: this stack has no such part; did you mean `retry`?",
        ),
        (
            "[orders.retry]",
            ":1:9: orders.retry: this stack has no such part; known: bulkhead, deadline_server, \
             preset, timeout",
        ),
        (
            "[payments.retry]\nattemps = 4",
            ":2:1: payments.retry.attemps: there is no such setting; did you mean `attempts`?",
        ),
        (
            "[payments.timeout]\nafter = '4s'",
            ":2:1: payments.timeout.after: there is no such setting; known: enabled, limit",
        ),
        (
            "[payments]\nbreaker.window.time = { length = '1s', bucket = 3 }",
            ":2:40: payments.breaker.window.time.bucket: there is no such setting; \
             did you mean `buckets`?",
        ),
        (
            "[payments]\npreset = 'fast'",
            ":2:10: payments.preset is 'fast', but must be one of `interactive`, `critical`, \
             `batch`, `language_model`",
        ),
        (
            "[payments]\nretry.jitter = 'ful'",
            ":2:16: payments.retry.jitter is 'ful', but must be one of `full`, `equal`, \
             `decorrelated`, `none`",
        ),
    ] {
        assert_eq!(error(text), message);
    }
}

#[test]
fn invalid_values_are_named_with_the_allowed_ones() {
    let duration = "but must be a duration such as \"250ms\", \"1m 30s\" or \"never\"";
    for (text, message) in [
        (
            "timeout.limit = 800",
            &*format!(":2:17: payments.timeout.limit is 800, {duration}"),
        ),
        (
            "timeout.limit = '5 parsecs'",
            &format!(":2:17: payments.timeout.limit is '5 parsecs', {duration}"),
        ),
        (
            "timeout.limit = '5M'",
            ":2:17: payments.timeout.limit is '5M', but must be a duration with `min` or `months`, \
             because `M` can mean both",
        ),
        (
            "timeout.limit = '0s'",
            ":2:17: payments.timeout.limit is '0s', but must be above zero",
        ),
        (
            "timeout = '5'",
            &format!(":2:11: payments.timeout is '5', {duration}"),
        ),
        (
            "retry.attempts = 'IV'",
            ":2:18: payments.retry.attempts is 'IV', but must be a whole number from 0 to 4294967295",
        ),
        (
            "retry.attempts = 0",
            ":2:18: payments.retry.attempts is 0, but must be at least 1",
        ),
        (
            "retry.jitter = 4",
            ":2:16: payments.retry.jitter is 4, but must be one of `full`, `equal`, \
             `decorrelated`, `none`",
        ),
        (
            "retry = { base = '1s', base_delay = '2s' }",
            ":2:18: payments.retry.base is '1s', but must be left out, because `base_delay` is the \
             same setting",
        ),
        (
            "breaker.slow_ratio = 20",
            ":2:22: payments.breaker.slow_ratio is 20, but must be a number from 0 to 1 or a \
             percentage such as \"20%\"",
        ),
        (
            "breaker.window.time = { length = '1s' }",
            ":2:23: payments.breaker.window.time is { length = '1s' }, but must be a table with \
             `buckets`",
        ),
        (
            "breaker.window.time = { length = '1s', buckets = 121 }",
            ":2:50: payments.breaker.window.time.buckets is 121, but must be 1 ..= 120",
        ),
        (
            "breaker.window = 'time'",
            ":2:18: payments.breaker.window is 'time', but must be a table such as \
             { time = { length = .., buckets = .. } }",
        ),
        (
            "bulkhead.max_wait = '0s'",
            ":2:21: payments.bulkhead.max_wait is '0s', but must be above zero (to reject calls \
             immediately, set `queue` to 0)",
        ),
    ] {
        assert_eq!(error(format!("[payments]\n{text}")), message);
    }
}

#[test]
fn contradicting_layers_are_found_across_file_and_code() {
    assert_eq!(
        error("[payments]\ndeadline.total = '1s'"),
        ":1:2: payments.timeout.limit is 30s, but must be at most `deadline.total`, or an attempt \
         could outlast the whole call; `deadline.total` is 1s"
    );
    assert_eq!(
        error("[payments]\ndeadline.total = '1s'\ntimeout.limit = '2s'"),
        ":3:17: payments.timeout.limit is '2s', but must be at most `deadline.total`, or an attempt \
         could outlast the whole call; `deadline.total` is 1s"
    );
}

#[test]
fn damaged_files_are_named_with_the_cause() {
    let null = "there is a NUL character: the file was not written completely, or it is UTF-16 \
                without a byte-order mark; save it again as UTF-8";
    for (bytes, message) in [
        (
            &b"# gr\xF6\xDFer\n[payments]"[..],
            ":1:5: this character is not UTF-8, perhaps because the file has a Windows code page; \
             save it as UTF-8",
        ),
        (
            b"[payments]\nretry.attempts = 4\0\0",
            &format!(":2:19: {null}"),
        ),
        (b"[\0p\0a\0y\0]\0", &format!(":1:2: {null}")),
        (
            b"",
            ": the file is empty, as after a write that failed; if it shall have no settings, write \
             a comment",
        ),
        (
            b"\xFF\xFE[\0p",
            ": the file is UTF-16, but was not written completely; save it again as UTF-8",
        ),
        (
            b"[payments]\ntimeout.limit = \"80",
            ":2:20: invalid basic string, expected `\"`; perhaps the file was not written completely",
        ),
        (
            b"[payments]\ntimeout.limit = 800ms\n",
            ":2:17: string values must be quoted, expected literal string",
        ),
        (
            b"[payments.retry]\nfactor = 2\n\n[payments.retry]\n",
            ":4:11: duplicate key",
        ),
        (
            "[payments]\ntimeout.limit = “1s”\n".as_bytes(),
            ":2:17: string values must be quoted, expected literal string; this line has a \
             typographic space or quote, which must be a plain one",
        ),
    ] {
        assert_eq!(error(bytes), message);
    }
}

#[test]
fn files_that_cannot_be_read_are_named() {
    let ((registry, _stacks), folder) = (registry(), Folder::new());
    let error = |name: &str| {
        let path = folder.path(name);
        let error = registry.load(&path).unwrap_err().to_string();
        let why = error.strip_prefix(&path.display().to_string());
        why.expect("the path").to_owned()
    };
    assert_eq!(error("missing.toml"), ": the file does not exist");
    fs::create_dir(folder.path("config.d")).unwrap();
    assert_eq!(error("config.d"), ": this is a folder, not a file");

    let comment = |bytes: usize| vec![b'#'; bytes];
    fs::write(folder.path("large"), comment(1024 * 1024 + 1)).unwrap();
    assert_eq!(error("large"), ": the file is larger than 1 MiB");
    fs::write(folder.path("largest"), comment(1024 * 1024)).unwrap();
    registry.load(folder.path("largest")).unwrap();
}

#[test]
fn error_has_its_details_as_values() {
    let ((registry, _stacks), folder) = (registry(), Folder::new());
    let path = folder.write("[payments.retry]\nattempts = 0");
    let error = registry.load(&path).unwrap_err();
    assert_eq!(error.path(), Some(&*path));
    assert_eq!((error.line(), error.column()), (Some(2), Some(12)));
    assert_eq!(error.field(), Some("payments.retry.attempts"));
    assert_eq!(error.value(), Some("0"));
    assert_eq!(error.allowed(), Some("at least 1"));
}

#[test]
fn errors_of_other_formats_have_no_line() {
    let (registry, _stacks) = registry();
    let error = |json: serde_json::Value| registry.apply(json).unwrap_err();
    let attempts = error(serde_json::json!({ "payments": { "retry": { "attempts": "IV" } } }));
    assert_eq!(
        attempts.to_string(),
        "payments.retry.attempts is \"IV\", but must be a whole number from 0 to 4294967295"
    );
    assert_eq!((attempts.path(), attempts.line()), (None, None));
    let null = error(serde_json::json!({ "payments": { "breaker": { "ramp": null } } }));
    assert_eq!(
        null.to_string(),
        "these settings have no form in TOML; write \"off\" instead of null: unsupported unit type"
    );
}
