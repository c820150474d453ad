//! A lenient deserializer: it accepts `"250"` for a number, `"CRITICAL"` for an enum variant, and a
//! single item for a list.

use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeSeed, EnumAccess, Error, Expected, IntoDeserializer, Unexpected, VariantAccess,
    Visitor,
};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use toml::Value;

/// A value that was rejected.
#[derive(Debug)]
pub(super) struct ReadError {
    /// The keys, and the positions in lists, that lead to the value.
    pub(super) path: Vec<String>,
    pub(super) expectation: Expectation,
}

#[derive(Debug)]
pub(super) enum Expectation {
    /// The value must have this form.
    Form(String),
    /// The value must be one of these choices.
    Choice(&'static [&'static str]),
    /// The last key of the path must be one of these.
    Name(&'static [&'static str]),
}

pub(super) fn read<T: for<'de> Deserialize<'de>>(value: &Value) -> Result<T, ReadError> {
    let step = None;
    T::deserialize(Reader { value, step })
}

/// Reads a boolean: `true` or `false`, also as text, `"on"` or `"off"`.
pub(super) fn boolean(value: &Value) -> Option<bool> {
    match value {
        Value::Boolean(is_on) => Some(*is_on),
        Value::String(text) => match &*text.trim().to_lowercase() {
            "true" | "on" => Some(true),
            "false" | "off" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    value: &'a Value,
    /// The key or the list position of this value within its parent.
    step: Option<Step<'a>>,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Key(&'a str),
    Position(usize),
}

impl<'a> Reader<'a> {
    const fn at(step: Step<'a>, value: &'a Value) -> Self {
        let step = Some(step);
        Self { value, step }
    }

    /// Adds this value's step to the path of an error.
    fn add_step<T>(self, result: Result<T, ReadError>) -> Result<T, ReadError> {
        result.map_err(|error| match self.step {
            Some(Step::Key(key)) => error.prepend_to_path(key),
            Some(Step::Position(position)) => error.prepend_to_path(&position.to_string()),
            None => error,
        })
    }

    fn visit_list<'de, V: Visitor<'de>>(
        items: &[Value],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let items = items
            .iter()
            .enumerate()
            .map(|(position, item)| Reader::at(Step::Position(position), item));
        SeqDeserializer::new(items).deserialize_any(visitor)
    }
}

impl IntoDeserializer<'_, ReadError> for Reader<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! whole_numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
            let text = self.value.as_str().map(|text| text.trim().replace('_', ""));
            match text.and_then(|text| text.parse().ok()) {
                Some(number) => self.add_step(visitor.visit_i64(number)),
                None => self.deserialize_any(visitor),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        self.add_step(match self.value {
            Value::String(text) => visitor.visit_str(text),
            Value::Integer(number) => visitor.visit_i64(*number),
            Value::Float(number) => visitor.visit_f64(*number),
            Value::Boolean(is_on) => visitor.visit_bool(*is_on),
            Value::Datetime(_) => Err(Error::invalid_type(Unexpected::Other("date"), &visitor)),
            Value::Array(items) => Self::visit_list(items, visitor),
            Value::Table(keys) => {
                let keys = keys
                    .iter()
                    .map(|(key, value)| (&**key, Reader::at(Step::Key(key), value)));
                visitor.visit_map(MapDeserializer::new(keys))
            }
        })
    }

    whole_numbers!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match boolean(self.value) {
            Some(is_on) => self.add_step(visitor.visit_bool(is_on)),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        let items = match self.value {
            Value::Array(items) => items,
            off if boolean(off) == Some(false) => &[][..],
            one => std::slice::from_ref(one),
        };
        self.add_step(Self::visit_list(items, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        choices: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let typed = match self.value {
            Value::String(name) => Some((name, None)),
            Value::Table(keys) if keys.len() == 1 => keys
                .iter()
                .next()
                .map(|(name, value)| (name, Some(Reader::at(Step::Key(name), value)))),
            _ => None,
        };
        let choice = typed.and_then(|(typed, settings)| {
            let name = choices
                .iter()
                .find(|name| normalized(name).eq(normalized(typed)))?;
            Some(EnumVariant { name, settings })
        });
        self.add_step(match choice {
            Some(choice) => visitor.visit_enum(choice),
            None => Err(Expectation::Choice(choices).into()),
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct
        map struct identifier ignored_any
    }
}

/// Returns a name without its case and its separators.
fn normalized(name: &str) -> impl Iterator<Item = char> {
    name.chars()
        .filter(|letter| !" _-".contains(*letter))
        .map(|letter| letter.to_ascii_lowercase())
}

/// A variant of an enum, such as `"fifo"` or `{ lifo_under_backlog = 0.5 }`.
struct EnumVariant<'a> {
    name: &'static str,
    settings: Option<Reader<'a>>,
}

impl<'de> EnumAccess<'de> for EnumVariant<'_> {
    type Error = ReadError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), ReadError> {
        let name = IntoDeserializer::<ReadError>::into_deserializer(self.name);
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for EnumVariant<'_> {
    type Error = ReadError;

    fn unit_variant(self) -> Result<(), ReadError> {
        match self.settings.map(|settings| settings.value) {
            None => Ok(()),
            Some(Value::Table(keys)) if keys.is_empty() => Ok(()),
            Some(Value::Array(items)) if items.is_empty() => Ok(()),
            Some(_) => Err(Expectation::Form(format!("\"{}\"", self.name)).into()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, ReadError> {
        let form = || Expectation::Form(format!("a table such as {{ {} = .. }}", self.name));
        seed.deserialize(self.settings.ok_or_else(form)?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, ReadError> {
        self.struct_variant(&[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let has_keys =
            |settings: &Reader<'_>| settings.value.is_table() || settings.value.is_array();
        let Some(settings) = self.settings.filter(has_keys) else {
            let name = self.name;
            let keys = known.join(" = .., ");
            let form = format!("a table such as {{ {name} = {{ {keys} = .. }} }}");
            return Err(Expectation::Form(form).into());
        };
        let keys = settings.value.as_table().into_iter().flatten();
        match keys
            .map(|(key, _)| key)
            .find(|key| !known.contains(&&***key))
        {
            Some(unknown) => settings.add_step(Err(Error::unknown_field(unknown, known))),
            None => settings.deserialize_any(visitor),
        }
    }
}

impl ReadError {
    fn prepend_to_path(mut self, step: &str) -> Self {
        self.path.insert(0, step.to_owned());
        self
    }

    /// Rewrites serde's names of expected types, such as `u32`, in plain words.
    fn expected(expected: &dyn Expected) -> Self {
        let expected = expected.to_string();
        let whole = |least, most: u64| format!("a whole number from {least} to {most}");
        let form = match &*expected {
            "u8" => whole(0, u8::MAX.into()),
            "u16" => whole(0, u16::MAX.into()),
            "u32" => whole(0, u32::MAX.into()),
            "a nonzero u32" => whole(1, u32::MAX.into()),
            "u64" | "usize" => "a whole number of at least 0".to_owned(),
            "a boolean" => "true or false".to_owned(),
            _ => expected,
        };
        Expectation::Form(form).into()
    }
}

impl From<Expectation> for ReadError {
    fn from(expectation: Expectation) -> Self {
        let path = Vec::new();
        Self { path, expectation }
    }
}

impl Error for ReadError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Expectation::Form(format!("valid: {message}")).into()
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn invalid_length(_: usize, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn unknown_field(name: &str, known: &'static [&'static str]) -> Self {
        Self::from(Expectation::Name(known)).prepend_to_path(name)
    }

    fn missing_field(name: &'static str) -> Self {
        Expectation::Form(format!("a table with `{name}`")).into()
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for ReadError {}
