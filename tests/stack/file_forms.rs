//! Settings are read as people type them, and a message stays one short line.

use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use mainstay::deadline::DeadlineServerConfig;
use mainstay::retry::{Resend, RetryConfig};
use mainstay::stack::{Part, PartConfig, Registry, Stack, StackHandle};
use test_support::Events;

use crate::defaults::value;
use crate::file::Folder;
use crate::file_late::warnings;
use crate::file_sample::stacks;
use crate::file_sources::client;

const SECOND: Duration = Duration::from_secs(1);

/// Returns all settings of the sample's stacks after a file, or the error without its path.
fn load(text: &str) -> Result<Vec<PartConfig>, String> {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (stacks, _dotted) = (stacks(&registry), client("search.example", &registry));
    let path = folder.write(text);
    let without_path = |error: String| error.replace(&path.display().to_string(), "");
    registry
        .load(&path)
        .map_err(|error| without_path(error.to_string()))?;
    let parts = stacks.iter().flat_map(StackHandle::parts);
    Ok(parts.map(Part::config).collect())
}

#[test]
fn typed_forms_mean_the_same_as_the_full_ones() {
    for (typed, full) in [
        ("timeout = '5s'", "timeout.limit = '5s'"),
        ("deadline = '1 min'", "deadline.total = '60s'"),
        ("retry = 5", "retry.attempts = 5"),
        ("bulkhead = '250'", "bulkhead.concurrency = 250"),
        (
            "quota = '100/min'",
            "quota.requests = [{ count = 100, period = '1m' }]",
        ),
        (
            "quota.tokens = ['100 per second']",
            "quota.tokens = [{ count = 100, period = '1s' }]",
        ),
        ("hedge = '2%'", "hedge.share = 0.02"),
        ("breaker = 'OFF'", "breaker.enabled = false"),
        ("retry = false", "retry.enabled = false"),
        ("retry.enabled = 'False'", "retry.enabled = false"),
        ("preset = 'CRITICAL'", "preset = 'critical'"),
        ("preset = 'LanguageModel'", "preset = 'language_model'"),
        ("retry.resend = ' Not-Run'", "retry.resend = 'not_run'"),
        (
            "bulkhead.concurrency = ' 2_500 '",
            "bulkhead.concurrency = 2500",
        ),
        ("breaker.probes = '3'", "breaker.probes = 3"),
        (
            "breaker.consecutive_failures = '7'",
            "breaker.consecutive_failures = 7",
        ),
        ("breaker.slow_ratio = '0.5'", "breaker.slow_ratio = '50%'"),
        (
            "breaker.window.COUNT.calls = '50'",
            "breaker.window.count.calls = 50",
        ),
        ("retry.factor = '1.5'", "retry.factor = 1.5"),
        ("retry.factor = 3.0", "retry.factor = 3"),
        (
            "quota.tokens = { count = '5', period = '1s' }",
            "quota.tokens = [{ count = 5, period = '1s' }]",
        ),
    ] {
        let full = load(&format!("[payments]\n{full}\n")).expect(full);
        assert_eq!(load(&format!("[payments]\r{typed}\r")).as_ref(), Ok(&full));
        assert_ne!(Ok(full), load("# no settings"), "{typed}");
    }
    let factor = RetryConfig::default().factor_f64(1.5).into();
    assert!(
        load("payments.retry.factor = 1.5")
            .unwrap()
            .contains(&factor)
    );
}

#[test]
fn error_for_an_invalid_form_shows_a_valid_one() {
    for (text, end) in [
        (
            "payments.timeout = 5",
            "is 5, but must be a duration such as \"250ms\", \"1m 30s\" or \"never\"",
        ),
        (
            "payments.breaker = 5",
            "must be \"off\", or a table of settings: [payments.breaker]",
        ),
        (
            "payments = 5",
            "must be a table, such as [payments.timeout]",
        ),
        (
            "payments.retry = '1.000'",
            "must be a whole number from 0 to 4294967295",
        ),
        (
            "payments.retry = '-1'",
            "must be a whole number from 0 to 4294967295",
        ),
        (
            "payments.retry = '${LIMIT}'",
            "; for environment variables, see `Registry::load_env`",
        ),
        (
            "payments.retry.factor = '1,5'",
            "must be a number such as 2 or 1.5",
        ),
        (
            "payments.retry.factor = 0.5",
            "is 0.5, but must be at least 1",
        ),
        (
            "payments.retry.enabled = 1",
            "is 1, but must be true or false",
        ),
        (
            "payments.breaker.cancelled = 'failure_after'",
            "a table such as { failure_after = .. }",
        ),
        (
            "payments.quota.tokens = { count = 0, period = '1s' }",
            "tokens.count is 0, but must be at least 1",
        ),
        (
            "payments.keys.a.retry = 3",
            "left out, because this stack is not a `PerKeyLayer`",
        ),
        (
            "[search.example.timeout]",
            "(a name with dots needs quotes: \"search.example\")",
        ),
        (
            "```toml\n[payments]\n```\n",
            "this line is a fence of Markdown, so remove it",
        ),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.ends_with(end), "{error}");
    }
}

#[test]
fn invalid_rate_is_named_with_its_setting() {
    for limits in ["100", "[100]", "'often'", "['0/min']", "'off'"] {
        let error = load(&format!("orders.rate.limits = {limits}")).unwrap_err();
        assert!(error.contains(": orders.rate.limits is "), "{error}");
        assert!(
            !error.contains("struct") && !error.contains("valid:"),
            "{error}"
        );
    }
}

#[test]
fn missing_layer_is_not_taken_for_a_typo_of_another() {
    for table in ["trace", "trac"] {
        let error = load(&format!("[orders.{table}]")).unwrap_err();
        assert!(error.contains("no such part; known: bulkhead, "), "{error}");
    }
}

#[test]
fn message_quotes_little_and_no_control_character() {
    let (huge, escapes) = ("x".repeat(200_000), r"\u001B[31m\n\u202E");
    let raw = "\u{202E}\u{9B}\t";
    for text in [&*huge, escapes, raw].into_iter().flat_map(|odd| {
        [
            format!("\"{odd}\" = 1"),
            format!("\"{odd}\".\"{odd}\" = {{}}"),
            format!("payments.\"{odd}\" = 1"),
            format!("payments.retry.\"{odd}\" = 1"),
            format!("payments.retry.jitter = \"{odd}\""),
            format!("payments.preset.\"{odd}\" = 1"),
            format!("payments.quota.tokens = [\"{odd}\"]"),
            format!("\"{odd}\" = 1\n\"{odd}\" = 2"),
        ]
    }) {
        let error = load(&text).unwrap_err();
        assert!(error.len() < 600, "{} bytes", error.len());
        assert!(
            error
                .chars()
                .all(|letter| letter == ' ' || letter.is_ascii_graphic()),
            "{error:?}"
        );
    }
}

#[test]
fn limit_from_the_code_is_shown_with_its_value() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let breaker = BreakerConfig::default().probe_lease(40 * SECOND);
    let stack = Stack::client("partners").breaker(breaker);
    let _stack = stack.registry(&registry).build().unwrap();
    let error = registry.load(folder.write("partners.timeout = '60s'"));
    let error = error.unwrap_err().to_string();
    assert!(
        error.ends_with("; the code sets `breaker.probe_lease` to \"40s\""),
        "{error}"
    );
}

#[test]
fn preset_sends_no_request_again_that_the_code_does_not() {
    let not_run = RetryConfig::default().resend(Resend::NotRun);
    for (code, name, kept) in [
        (RetryConfig::from(1), "retry.attempts", "1"),
        (
            RetryConfig::default().enabled(false),
            "retry.enabled",
            "false",
        ),
        (not_run, "retry.resend", "\"not_run\""),
        (
            RetryConfig::default().retry_timeouts(false),
            "retry.retry_timeouts",
            "false",
        ),
    ] {
        let (folder, registry) = (Folder::new(), Registry::new());
        let stack = Stack::client("a").retry(code).registry(&registry);
        let stack = stack.build().unwrap();
        let file = "a = { preset = 'language_model', retry.factor = 3 }";
        registry.load(folder.write(file)).unwrap();
        assert_eq!(value(stack.handle(), name).to_string(), kept);
        assert_eq!(value(stack.handle(), "timeout.limit"), "10m");
        registry
            .load(folder.write("a = { preset = 'batch', retry = 2 }"))
            .unwrap();
        assert_eq!(value(stack.handle(), "retry.attempts"), 2);
    }
}

#[test]
fn default_time_above_max_is_a_warning() {
    let events = Events::capture();
    let build = |config| Stack::server("a").deadline(config).build().unwrap();
    let bounded = DeadlineServerConfig::default().max(SECOND);
    build(bounded.clone());
    build(bounded.clone().default_time(SECOND));
    assert_eq!(warnings(&events), [""; 0]);
    build(bounded.default_time(2 * SECOND));
    assert!(warnings(&events)[0].contains("`default_time` is above `max`"));
}
