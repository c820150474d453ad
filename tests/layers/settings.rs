//! The sample file with all settings.

use std::fmt::Debug;

use mainstay::breaker::BreakerConfig;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::coordination::{LeaderConfig, TimingConfig};
use mainstay::deadline::{DeadlineClientConfig, DeadlineConfig, DeadlineServerConfig};
use mainstay::hedge::HedgeConfig;
use mainstay::http::BodyTimeoutConfig;
use mainstay::idempotency::{IdempotencyConfig, MemoryStoreConfig};
use mainstay::quota::QuotaConfig;
use mainstay::rate::RateConfig;
use mainstay::retry::{
    ConcurrencyConfig, RetryConfig, ThrottleBudgetConfig, TokenConfig, WindowedConfig,
};
use mainstay::throttle::ThrottleConfig;
use mainstay::timeout::TimeoutConfig;
use mainstay::trace::TraceConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

const SAMPLE: &str = include_str!("../../docs/settings.toml");

struct Sample(Table);

impl Sample {
    /// Checks that a section has each setting of `T` with its default.
    fn check<T>(&mut self, section: &str)
    where
        T: Default + Debug + PartialEq + Serialize + DeserializeOwned,
    {
        let default = T::default();
        let written = Table::try_from(&default).expect(section);
        let sample = self.0.remove(section).unwrap_or_else(|| {
            panic!("no section for:\n[{section}]\n{written}");
        });
        let Value::Table(table) = &sample else {
            panic!("{section} is not a table");
        };
        assert_eq!(table.len(), written.len(), "[{section}]\n{written}");
        assert_eq!(sample.try_into::<T>().expect(section), default);
    }
}

#[test]
fn the_sample_has_every_setting_with_its_default() {
    let mut sample = Sample(SAMPLE.parse().unwrap());
    sample.check::<TimeoutConfig>("timeout");
    sample.check::<RetryConfig>("retry");
    sample.check::<WindowedConfig>("windowed_budget");
    sample.check::<TokenConfig>("token_budget");
    sample.check::<ConcurrencyConfig>("concurrency_budget");
    sample.check::<ThrottleBudgetConfig>("throttle_budget");
    sample.check::<BreakerConfig>("breaker");
    sample.check::<RateConfig>("rate");
    sample.check::<HedgeConfig>("hedge");
    sample.check::<ThrottleConfig>("throttle");
    sample.check::<QuotaConfig>("quota");
    sample.check::<BulkheadConfig>("bulkhead");
    sample.check::<BodyTimeoutConfig>("body_timeout");
    sample.check::<DeadlineConfig>("deadline");
    sample.check::<DeadlineServerConfig>("deadline_server");
    sample.check::<DeadlineClientConfig>("deadline_client");
    sample.check::<TraceConfig>("trace");
    sample.check::<IdempotencyConfig>("idempotency");
    sample.check::<MemoryStoreConfig>("memory_store");
    sample.check::<TimingConfig>("lease");
    sample.check::<LeaderConfig>("leader");
    assert!(sample.0.is_empty(), "unknown sections: {:?}", sample.0);
}
