//! A request with headers, which are stored without allocating.

use std::any::Any;

use mainstay::Deadline;
use mainstay::context::{Carrier, Field};
use mainstay::test_util::Token;

const FIELDS: usize = 4;
const LENGTH: usize = 64;

/// A token with a few headers.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    token: Token,
    fields: [Option<(Field, Value)>; FIELDS],
    deadline: Option<Deadline>,
}

#[derive(Clone, Copy, Debug)]
struct Value {
    bytes: [u8; LENGTH],
    length: usize,
}

impl Envelope {
    /// Returns a function that adds this header to a token.
    pub(crate) fn with(
        name: &'static str,
        value: &'static str,
    ) -> impl Fn(Token) -> Self + Clone + Send {
        let field = Field::new(name).expect("the name is valid");
        move |token| {
            let mut envelope = Self {
                token,
                fields: [None; FIELDS],
                deadline: None,
            };
            envelope.set(field, value.as_bytes());
            envelope
        }
    }

    /// Returns the token.
    pub(crate) fn into_token(self) -> Token {
        self.token
    }
}

impl Carrier for Envelope {
    fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
        let named = self.fields.iter().flatten();
        named
            .filter(move |(name, _)| *name == field)
            .map(|(_, value)| &value.bytes[..value.length])
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        self.remove(field);
        let mut bytes = [0; LENGTH];
        let (Some(slot), Some(target)) = (
            self.fields.iter_mut().find(|slot| slot.is_none()),
            bytes.get_mut(..value.len()),
        ) else {
            return;
        };
        target.copy_from_slice(value);
        let length = value.len();
        *slot = Some((field, Value { bytes, length }));
    }

    fn remove(&mut self, field: Field) {
        for slot in &mut self.fields {
            if slot.is_some_and(|(name, _)| name == field) {
                *slot = None;
            }
        }
    }

    fn attach<T: Clone + Send + Sync + 'static>(&mut self, value: T) {
        if let Some(deadline) = (&value as &dyn Any).downcast_ref() {
            self.deadline = Some(*deadline);
        }
    }

    fn attached<T: Clone + Send + Sync + 'static>(&self) -> Option<&T> {
        let deadline: &dyn Any = self.deadline.as_ref()?;
        deadline.downcast_ref()
    }

    fn detach<T: Clone + Send + Sync + 'static>(&mut self) {
        if self.attached::<T>().is_some() {
            self.deadline = None;
        }
    }
}
