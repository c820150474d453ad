//! Reads the released settings as TOML.

use std::fmt::Debug;

use mainstay::coordination::TimingConfig;
use mainstay::idempotency::MemoryStoreConfig;
use mainstay::retry::{ConcurrencyConfig, ThrottleBudgetConfig, TokenConfig, WindowedConfig};
use mainstay::stack::PartConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::values;

struct Reader(toml::Table);

impl values::Visit for Reader {
    fn visit<T>(&mut self, name: &'static str, value: T)
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug,
    {
        let sample = self.0.remove(name).expect(name);
        assert_eq!(sample.try_into::<T>().expect(name), value, "{name}");
    }
}

#[test]
fn released_settings_are_read() {
    let mut reader = Reader(include_str!("samples/settings.toml").parse().unwrap());
    values::settings(&mut reader);
    values::choices(&mut reader);
    assert!(reader.0.is_empty(), "{:?}", reader.0);
}

/// Each value that the file has is read, and is written again as it was read.
#[test]
fn released_sample_of_single_layers_is_read() {
    fn reread<T: Serialize + DeserializeOwned + PartialEq + Debug>(section: toml::Value) {
        let read: T = section.try_into().unwrap();
        assert_eq!(
            toml::Value::try_from(&read)
                .unwrap()
                .try_into::<T>()
                .unwrap(),
            read
        );
    }
    let files = [
        include_str!("samples/settings-fa59e563.toml"),
        include_str!("samples/settings-3685f7a6.toml"),
        include_str!("samples/settings-07f36969.toml"),
        include_str!("samples/settings-544527b9.toml"),
    ];
    let tables = files.map(|file| file.parse::<toml::Table>().unwrap());
    for (name, section) in tables.into_iter().flatten() {
        match name.as_str() {
            "windowed_budget" => reread::<WindowedConfig>(section),
            "token_budget" => reread::<TokenConfig>(section),
            "concurrency_budget" => reread::<ConcurrencyConfig>(section),
            "throttle_budget" => reread::<ThrottleBudgetConfig>(section),
            "memory_store" => reread::<MemoryStoreConfig>(section),
            "lease" => reread::<TimingConfig>(section),
            _ => reread::<PartConfig>(toml::Table::from_iter([(name, section)]).into()),
        }
    }
}
