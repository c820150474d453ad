//! The sample file with all settings.

use std::fmt::Debug;

use mainstay::coordination::TimingConfig;
use mainstay::idempotency::MemoryStoreConfig;
use mainstay::retry::{ConcurrencyConfig, ThrottleBudgetConfig, TokenConfig, WindowedConfig};
use mainstay::stack::PartConfig;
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
    sample.check::<WindowedConfig>("windowed_budget");
    sample.check::<TokenConfig>("token_budget");
    sample.check::<ConcurrencyConfig>("concurrency_budget");
    sample.check::<ThrottleBudgetConfig>("throttle_budget");
    sample.check::<MemoryStoreConfig>("memory_store");
    sample.check::<TimingConfig>("lease");
    // The other sections are generated from the sample of stacks, which has every setting.
    for (kind, section) in sample.0 {
        let read = |keys| Table::from_iter([(kind.clone(), keys)]).try_into::<PartConfig>();
        let default = read(Table::new().into()).expect(&kind);
        assert_eq!(read(section).expect(&kind), default);
    }
}
