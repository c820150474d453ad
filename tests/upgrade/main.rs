//! The code of each of the newest upgrade steps runs as the changelog prints it.
//!
//! A test starts from the form that the guide had before the change. It first shows the new
//! behaviour, if that form still compiles, and then takes the step.

mod cache_users;
mod changelog;
mod jobs;
mod nested_layers;
mod timeouts;

/// Expands to the code of a step, and asserts that the row of the change prints exactly that code.
///
/// `step!(row, value => .method())` appends the step to `value`. `step!(row => code)` is `code`.
macro_rules! step {
    ($row:expr => $($code:tt)+) => {{
        $row.assert_code(stringify!($($code)+));
        $($code)+
    }};
    ($row:expr, $value:expr => $($code:tt)+) => {{
        $row.assert_code(stringify!($($code)+));
        $value $($code)+
    }};
}
use step;
