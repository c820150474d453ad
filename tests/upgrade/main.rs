//! Each upgrade step of the changelog runs as it is printed, and restores the old behaviour.
//!
//! A test starts from the form that the guide had before the change. It first shows the new
//! behaviour, if that form still compiles, and then takes the step.

#[expect(dead_code, reason = "another suite uses the rest")]
#[path = "../safe_calls/backend.rs"]
mod backend;
mod budget;
mod cache;
mod cache_users;
mod changelog;
#[expect(dead_code, reason = "another suite uses the rest")]
#[path = "../safe_calls/clients.rs"]
mod clients;
mod elections;
mod functions;
mod http_calls;
mod jobs;
mod keys;
mod logs;
mod nested_layers;
mod other_suites;
mod plain_stacks;
mod servers;
mod shared_layers;
mod signatures;
mod single_layers;
mod slow_routes;
mod tenants;
mod tiers;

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
