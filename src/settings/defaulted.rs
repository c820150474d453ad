//! A setting that records whether the user has set it.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::time::Duration;

/// A setting whose default can depend on a preset and on the other settings of a stack.
///
/// It compares, prints and serializes as its value. A value that is deserialized counts as set.
#[derive(Clone, Copy)]
pub(crate) struct Defaulted<T> {
    value: T,
    /// The default from which `value` is derived. `None` if the user has set the value.
    default: Option<T>,
}

impl<T: Copy> Defaulted<T> {
    pub(crate) const fn unset(default: T) -> Self {
        Self {
            value: default,
            default: Some(default),
        }
    }

    pub(crate) const fn set(value: T) -> Self {
        Self {
            value,
            default: None,
        }
    }

    pub(crate) const fn get(&self) -> T {
        self.value
    }

    pub(crate) const fn is_set(&self) -> bool {
        self.default.is_none()
    }

    /// Returns true if the defaults are equal too, which `==` ignores.
    pub(crate) fn is_same(&self, other: &Self) -> bool
    where
        T: PartialEq,
    {
        self == other && self.default == other.default
    }

    /// Uses the preset's value as the new default, if the preset sets one and the user has not.
    pub(crate) const fn inherit(&mut self, preset: &Self) {
        if !self.is_set() && preset.is_set() {
            *self = Self::unset(preset.value);
        }
    }

    /// Computes the value from the default, unless the user has set it.
    pub(crate) fn derive(&mut self, rule: impl FnOnce(T) -> T) {
        if let Some(default) = self.default {
            self.value = rule(default);
        }
    }

    /// Takes `value` if the condition holds, and otherwise the default, unless the user has set it.
    pub(crate) const fn derive_if(&mut self, condition: bool, value: T) {
        if let Some(default) = self.default {
            self.value = if condition { value } else { default };
        }
    }
}

impl Defaulted<Duration> {
    /// Takes the longer of `least` and the default, unless the user has set the value.
    pub(crate) const fn derive_at_least(&mut self, least: Duration) {
        if let Some(default) = self.default {
            self.derive_if(least.as_nanos() > default.as_nanos(), least);
        }
    }
}

impl<T: Copy> From<T> for Defaulted<T> {
    fn from(value: T) -> Self {
        Self::set(value)
    }
}

impl<T> Deref for Defaulted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Borrow<T> for Defaulted<T> {
    fn borrow(&self) -> &T {
        &self.value
    }
}

impl<T: PartialEq> PartialEq for Defaulted<T> {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl<T: Eq> Eq for Defaulted<T> {}

impl<T: fmt::Debug> fmt::Debug for Defaulted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

#[cfg(feature = "serde")]
impl<T: Copy> Defaulted<T> {
    /// As [`is_unused`](Self::is_unused), for a setting with a fixed default.
    pub(crate) const fn is_unset(&self) -> bool {
        !self.is_set()
    }
}

#[cfg(feature = "serde")]
impl<T: Copy + Default + PartialEq> Defaulted<T> {
    /// For `skip_serializing_if`: omits a setting that is not in use, so that it is still unset
    /// when it is read again.
    pub(crate) fn is_unused(&self) -> bool {
        !self.is_set() && self.value == T::default()
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for Defaulted<T> {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(to)
    }
}

#[cfg(feature = "serde")]
impl<'de, T: Copy + serde::Deserialize<'de>> serde::Deserialize<'de> for Defaulted<T> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::deserialize(from).map(Self::set)
    }
}
