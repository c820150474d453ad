//! Reads the released settings as TOML.

use std::fmt::Debug;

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
