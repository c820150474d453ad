//! The setters of configs.

/// Generates setters that store their argument in the field of their own name.
///
/// With `= Defaulted::set` after a signature, the field gets the result of that function. With
/// `=> method` after that, the setter then calls this method of the config.
macro_rules! setters {
    ($(
        $(#[$doc:meta])*
        pub const fn $field:ident($value:ident: $type:ty) $(= $wrap:path)? $(=> $then:ident)?;
    )*) => {$(
        $(#[$doc])*
        pub const fn $field(mut self, $value: $type) -> Self {
            $(let $value = $wrap($value);)?
            self.$field = $value;
            $(self.$then();)?
            self
        }
    )*};
}

pub(crate) use setters;
