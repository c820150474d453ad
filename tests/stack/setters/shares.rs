//! Setters take plain numbers, and a number that is out of range is an error.

use std::num::NonZeroU32;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::deadline::DeadlineServerConfig;
use mainstay::hedge::HedgeConfig;
use mainstay::retry::{
    ConcurrencyBudget, ConcurrencyConfig, RetryConfig, ThrottleBudget, ThrottleBudgetConfig,
    WindowedBudget, WindowedConfig,
};
use mainstay::stack::{PartConfig, Stack};
use mainstay::throttle::ThrottleConfig;
use mainstay::{ConfigError, Ratio};
use test_support::SECOND;

struct Row {
    field: &'static str,
    allowed: &'static str,
    /// Builds the layer, the stack or the budget with this share.
    build: fn(f64) -> Result<(), ConfigError>,
    /// Returns true if the number and the ratio give equal configs.
    is_same: fn(f64, Ratio) -> bool,
}

macro_rules! table {
    ($($config:ident.$setter:ident, $allowed:expr, $build:expr;)*) => {
        vec![$(Row {
            field: stringify!($setter),
            allowed: $allowed,
            build: |share| $build($config::default().$setter(share)).map(drop),
            is_same: |number, ratio| {
                $config::default().$setter(number) == $config::default().$setter(ratio)
            },
        },)*]
    };
}

fn table() -> Vec<Row> {
    const ANY: &str = "0 ..= 1";
    table! {
        BreakerConfig.failure_ratio, ANY, breaker;
        BreakerConfig.slow_ratio, ANY, breaker;
        BreakerConfig.jitter, ANY, breaker;
        BreakerConfig.ramp_floor, ANY, breaker;
        RetryConfig.budget_ratio, ANY, retry;
        WindowedConfig.ratio, ANY, WindowedBudget::new;
        ConcurrencyConfig.ratio, ANY, ConcurrencyBudget::new;
        ThrottleBudgetConfig.token_ratio, ANY, ThrottleBudget::new;
        HedgeConfig.share, "above 0 and at most 0.5", hedge;
        ThrottleConfig.accept_ratio, "above 0 and below 1", throttle;
        ThrottleConfig.max_rejected, ANY, throttle;
        DeadlineServerConfig.refusals_max, ANY, deadline;
        ChaosConfig.fail, ANY, chaos;
        ChaosConfig.hang, ANY, chaos;
        ChaosConfig.lose_response, ANY, chaos;
        ChaosConfig.respond, ANY, chaos;
        ChaosConfig.delay, ANY, chaos;
        ChaosConfig.delay_jitter, ANY, chaos;
    }
}

fn breaker(config: BreakerConfig) -> Result<(), ConfigError> {
    Stack::client("stock").breaker(config).build().map(drop)
}

fn retry(config: RetryConfig) -> Result<(), ConfigError> {
    Stack::client("stock").retry(config).build().map(drop)
}

fn hedge(config: impl Into<HedgeConfig>) -> Result<(), ConfigError> {
    Stack::client("stock").hedge(config).build().map(drop)
}

fn throttle(config: ThrottleConfig) -> Result<(), ConfigError> {
    Stack::client("stock").throttle(config).build().map(drop)
}

fn deadline(config: DeadlineServerConfig) -> Result<(), ConfigError> {
    Stack::server("stock").deadline(config).build().map(drop)
}

fn chaos(config: ChaosConfig) -> Result<ChaosLayer, ConfigError> {
    ChaosLayer::new("stock", config)
}

#[tokio::test(start_paused = true)]
async fn invalid_share_is_an_error_with_field_value_and_range() {
    let numbers = [
        (50.0, "50"),
        (1.1, "1.1"),
        (1.000_001, "1.000001"),
        (-0.000_001, "-0.000001"),
        (f64::NAN, "NaN"),
        (f64::INFINITY, "inf"),
    ];
    for row in table() {
        for (number, text) in numbers {
            let error = (row.build)(number).expect_err(row.field);
            let found = (error.field(), error.value(), error.allowed());
            assert_eq!(found, (row.field, text, row.allowed));
        }
    }
}

#[test]
fn number_sets_the_same_share_as_its_ratio() {
    let quarter = Ratio::percent(25).unwrap();
    for row in table() {
        for (number, ratio) in [(0.0, Ratio::ZERO), (0.25, quarter), (1.0, Ratio::ONE)] {
            assert!((row.is_same)(number, ratio), "{} {number}", row.field);
        }
        assert!(!(row.is_same)(0.26, quarter), "{}", row.field);
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_takes_its_share_as_a_number() {
    assert_eq!(HedgeConfig::from(0.1), HedgeConfig::default().share(0.1));
    assert_eq!(hedge(0.1), Ok(()));
    assert_eq!(hedge(10.0).unwrap_err().value(), "10");
}

#[test]
fn later_valid_share_replaces_an_invalid_one() {
    let config = BreakerConfig::default().failure_ratio(50.0);
    assert_eq!(config.failure_ratio(0.5).validate(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn invalid_share_leaves_a_running_stack_unchanged() {
    let stack = Stack::client("stock").build().unwrap();
    let breaker = stack.handle().breaker().unwrap().clone();
    let before = breaker.config();
    let invalid = PartConfig::from(before.clone().failure_ratio(50.0));
    let error = stack.handle().reconfigure([invalid]).unwrap_err();
    let text = "breaker.failure_ratio is 50, but must be 0 ..= 1";
    assert_eq!(error.to_string(), text);
    assert_eq!(breaker.config(), before);
}

#[test]
fn optional_share_takes_an_option() {
    let config = BreakerConfig::default;
    let half = Ratio::percent(50).unwrap();
    assert_eq!(config().slow_ratio(Some(half)), config().slow_ratio(0.5));
    assert_eq!(config().slow_ratio(0.5).slow_ratio(None), config());
}

#[test]
fn consecutive_failures_takes_each_form_of_a_count() {
    let textbook = || BreakerConfig::textbook(SECOND);
    let five = textbook().consecutive_failures(5);
    let count = NonZeroU32::new(5);
    assert_eq!(textbook().consecutive_failures(count), five);
    assert_eq!(textbook().consecutive_failures(count.unwrap()), five);
    assert_ne!(five, textbook());
    assert_eq!(five.consecutive_failures(None), textbook());
}

#[tokio::test(start_paused = true)]
async fn consecutive_failures_out_of_range_is_an_error() {
    let build = |count: u32| {
        let config = BreakerConfig::default().consecutive_failures(count);
        BreakerLayer::new("stock", config)
    };
    for count in [1, 16_777_215] {
        assert!(build(count).is_ok());
    }
    for count in [0, 16_777_216, u32::MAX] {
        let text = format!("consecutive_failures is {count}, but must be 1 ..= 16_777_215");
        assert_eq!(build(count).unwrap_err().to_string(), text);
    }
}
