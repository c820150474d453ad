//! The state of one service, which may live for a whole process or for one call.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::{ShardedArc, ShardedRef, is_unsharded};

/// A [`ShardedArc`], or a plain `Arc` if it is made inside [`unsharded`](super::unsharded).
///
/// `run` and `send_with` make their services for each call. Even one shard would add 1,000
/// instructions there, for its aligned allocation (`benches/server`, table `local`).
pub(crate) enum ServiceArc<T> {
    Sharded(ShardedArc<T>),
    Plain(Arc<T>),
}

/// An owned reference to the value of a [`ServiceArc`], held for one call.
pub(crate) enum ServiceRef<T> {
    Sharded(ShardedRef<T>),
    Plain(Arc<T>),
}

impl<T> ServiceArc<T> {
    pub(crate) fn new(value: T) -> Self {
        if is_unsharded() {
            Self::Plain(Arc::new(value))
        } else {
            Self::Sharded(ShardedArc::new(value))
        }
    }

    #[inline]
    pub(crate) fn hold(&self) -> ServiceRef<T> {
        match self {
            Self::Sharded(value) => ServiceRef::Sharded(value.hold()),
            Self::Plain(value) => ServiceRef::Plain(Arc::clone(value)),
        }
    }
}

impl<T> Clone for ServiceArc<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Sharded(value) => Self::Sharded(value.clone()),
            Self::Plain(value) => Self::Plain(Arc::clone(value)),
        }
    }
}

impl<T> Deref for ServiceArc<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Self::Sharded(value) => value,
            Self::Plain(value) => value,
        }
    }
}

impl<T> Deref for ServiceRef<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Self::Sharded(value) => value,
            Self::Plain(value) => value,
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for ServiceArc<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: fmt::Debug> fmt::Debug for ServiceRef<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
