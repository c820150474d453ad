//! The setters of configs.

/// Generates setters that store their argument in the field of their own name.
///
/// With `= Defaulted::set` after a signature, the field gets the result of that function. With
/// `=> method` after that, the setter then calls this method of the config.
///
/// A setter of a share takes `impl IntoRatio`. The config's `validate` must then reject a value
/// above 1, as `Ratio::check` does.
macro_rules! setters {
    () => {};
    (
        $(#[$doc:meta])*
        pub const fn $field:ident($value:ident: $type:ty) $(= $wrap:path)? $(=> $then:ident)?;
        $($rest:tt)*
    ) => {
        $(#[$doc])*
        pub const fn $field(mut self, $value: $type) -> Self {
            $(let $value = $wrap($value);)?
            self.$field = $value;
            $(self.$then();)?
            self
        }

        $crate::settings::setters! { $($rest)* }
    };
    (
        $(#[$doc:meta])*
        pub fn $field:ident($value:ident: impl $share:ident) $(= $wrap:path)?;
        $($rest:tt)*
    ) => {
        $(#[$doc])*
        pub fn $field(mut self, $value: impl $share) -> Self {
            let $value = $value.unchecked();
            $(let $value = $wrap($value);)?
            self.$field = $value;
            self
        }

        $crate::settings::setters! { $($rest)* }
    };
}

pub(crate) use setters;
