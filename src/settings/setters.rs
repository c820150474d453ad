//! The setters of configs.

/// Writes setters that store their argument in the field of their own name.
///
/// With `= Defaulted::set` after a signature, the field gets the result of that function.
macro_rules! setters {
    ($(
        $(#[$doc:meta])*
        pub const fn $field:ident($value:ident: $type:ty) $(= $wrap:path)?;
    )*) => {$(
        $(#[$doc])*
        pub const fn $field(mut self, $value: $type) -> Self {
            $(let $value = $wrap($value);)?
            self.$field = $value;
            self
        }
    )*};
}

pub(crate) use setters;
