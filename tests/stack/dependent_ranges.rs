//! If a range depends on another setting, its error has the value of that setting.

use std::future::pending;
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, Window};
use mainstay::bulkhead::{BulkheadConfig, Order};
use mainstay::cache::CacheConfig;
use mainstay::chaos::ChaosConfig;
use mainstay::coordination::{LeaderElection, LeaseResponse, Timing, TimingConfig};
use mainstay::idempotency::IdempotencyConfig;
use mainstay::rate::{Rate, RateConfig};
use mainstay::retry::RetryConfig;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use mainstay::{ConfigError, Ratio};
use test_support::{Events, SECOND};
use tower::BoxError;

use crate::file::Folder;

#[track_caller]
fn assert_ends<T>(result: Result<T, ConfigError>, others: &str) {
    let error = result.map(drop).unwrap_err();
    let text = error.to_string();
    assert!(
        text.ends_with(&format!("{}; {others}", error.allowed())),
        "{text}"
    );
    assert!(!text.contains(" 0s") && !text.contains("1844"), "{text}");
    assert_eq!(format!("{error:?}"), format!("ConfigError({text})"));
}

#[test]
fn breaker_and_bulkhead_name_the_other_setting() {
    let breaker = BreakerConfig::default;
    for (config, others) in [
        (
            breaker().open_base(9 * SECOND).open_max(SECOND),
            "`open_base` is 9s",
        ),
        (breaker().probes(2).probe_successes(3), "`probes` is 2"),
        (
            breaker().min_calls(9).window(Window::Count { calls: 8 }),
            "`min_calls` is 9",
        ),
        (
            breaker().ramp(Duration::MAX).ramp_floor(Ratio::ZERO),
            "`ramp_floor` is 0",
        ),
    ] {
        assert_ends(config.validate(), others);
    }
    let endless = || BulkheadConfig::default().max_wait(Duration::MAX);
    let dry_run = || BulkheadConfig::default().trial(true);
    for (config, others) in [
        (
            endless().order(Order::LifoUnderBacklog(Ratio::ZERO)),
            "`order` is LIFO under backlog",
        ),
        (endless().by_priority(true), "`by_priority` is true"),
        (dry_run().adaptive(true), "`adaptive` is true"),
        (dry_run().queue(5), "`queue` is 5"),
        (
            dry_run().max_wait(SECOND),
            "`queue` is 1000, its default with `max_wait`, `backlog_wait` or `order`",
        ),
    ] {
        assert_ends(config.validate(), others);
    }
}

#[test]
fn leases_name_the_other_setting() {
    let lease = |lease| IdempotencyConfig::default().lease(lease);
    for (config, others) in [
        (lease(Duration::new(300, 1)), "`lease` is 300.000000001s"),
        (lease(Duration::MAX), "`lease` is unlimited"),
        (lease(SECOND).retention(SECOND), "`ceiling` is 300s"),
        (lease(SECOND).store_timeout(Duration::ZERO), "`lease` is 1s"),
    ] {
        assert_ends(config.validate(), others);
    }
    let timing = TimingConfig::default;
    assert_ends(Timing::new(timing().tick(SECOND)), "`tick` is 1s");
    assert_ends(Timing::new(timing().margin(9 * SECOND)), "`ttl` is 2s");
    let send = |_, _| pending::<Result<LeaseResponse, BoxError>>();
    let among = LeaderElection::among("job", ["a:1"], "b:1", "unused", send);
    assert_ends(among, r#"`nodes` is ["a:1"]"#);
}

#[test]
fn rate_chaos_and_shutdown_name_the_other_setting() {
    let dry_run = RateConfig::default().trial(true).max_wait(SECOND);
    assert_ends(dry_run.validate(), "`max_wait` is 1s");
    let slow = RateConfig::default().limits([Rate::per_day(1).burst(9000)]);
    assert_ends(slow.validate(), "`count` is 1; `burst` is 9000");
    let chaos = ChaosConfig::default().fail(Ratio::ONE).delay(Ratio::ONE);
    assert_ends(chaos.validate(), "`fail` is 1");
    let late = ShutdownConfig::default().notice(20 * SECOND);
    assert_ends(Shutdown::on(async {}, late), "`limit` is 25s");
}

#[test]
fn stack_names_the_setting_of_the_other_layer() {
    let stack = || Stack::client("mail").timeout(9 * SECOND);
    assert_ends(stack().deadline(SECOND).build(), "`deadline.total` is 1s");
    let breaker = BreakerConfig::default().probe_lease(SECOND);
    assert_ends(
        stack().breaker(breaker).build(),
        "`breaker.probe_lease` is 1s",
    );
    let batch = stack().retry(RetryConfig::default().max_waiting(7));
    let dry_run = batch.bulkhead(BulkheadConfig::default().trial(true));
    assert_ends(dry_run.build(), "`retry.max_waiting` is 7");
}

#[test]
fn zero_is_printed_alike_with_and_without_another_setting() {
    let with_other = IdempotencyConfig::default().store_timeout(Duration::ZERO);
    let errors = [
        with_other.validate(),
        IdempotencyConfig::default()
            .lease(Duration::ZERO)
            .validate(),
        CacheConfig::default()
            .abandon_after(Duration::ZERO)
            .validate(),
    ];
    for error in errors.map(Result::unwrap_err) {
        assert!(error.to_string().contains(" is 0ns, but "), "{error}");
    }
}

#[test]
fn file_and_reload_name_the_other_setting() {
    let folder = Folder::new();
    let registry = Registry::new();
    let _stack = Stack::client("mail").registry(&registry).build().unwrap();
    let text = "mail.breaker = { probes = 2, probe_successes = 3 }";
    let end = "is 3, but must be 1 ..= probes; `probes` is 2";
    let error = registry.load(folder.write(text)).unwrap_err();
    assert!(format!("{error:?}").ends_with(end), "{error}");
    assert_eq!(error.allowed(), Some("1 ..= probes"));

    let events = Events::capture();
    registry.load_text("remote", Ok(b"mail.retry = 2"));
    registry.load_text("remote", Ok(text.as_bytes()));
    assert_eq!(events.warnings_with(end).len(), 1, "{:?}", events.fields());
}

#[test]
fn other_setting_changes_no_accessor_equality_or_size() {
    fn has_auto_traits(_: &(impl Send + Sync + Unpin)) {}
    let error = IdempotencyConfig::default()
        .lease(600 * SECOND)
        .validate()
        .unwrap_err();
    has_auto_traits(&error);
    assert_eq!(error.value(), "300s");
    assert_eq!(
        error,
        ConfigError::new("ceiling", "300s", "at least the lease")
    );
    assert_ne!(
        error,
        ConfigError::new("ceiling", "301s", "at least the lease")
    );
    // 72 bytes on a 64-bit target.
    assert_eq!(size_of::<ConfigError>(), 9 * size_of::<usize>());
}
