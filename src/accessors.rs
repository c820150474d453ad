//! The methods that reach the inner service of a layer.

/// Writes `get_ref`, `get_mut` and `into_inner` for a service with the field `inner: S`. Doc
/// comments in the call are added to those of `get_mut`.
macro_rules! accessors {
    ($(#[$note:meta])*) => {
        /// Returns a reference to the inner service.
        pub const fn get_ref(&self) -> &S {
            &self.inner
        }

        /// Returns a mutable reference to the inner service.
        ///
        $(#[$note])*
        pub const fn get_mut(&mut self) -> &mut S {
            &mut self.inner
        }

        /// Consumes this service and returns the inner one.
        pub fn into_inner(self) -> S {
            self.inner
        }
    };
}

pub(crate) use accessors;
