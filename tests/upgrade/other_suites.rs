//! Steps that a test of another suite already runs, with and without the step.

use crate::changelog::Row;

const CACHE: &str = include_str!("../safe_calls/cache.rs");

/// Asserts that the changelog has `step` for `change`, and that `file` still has its `test`.
#[track_caller]
fn assert_linked(change: &str, step: &str, file: &str, test: &str) {
    Row::of(change).assert_text(step);
    assert!(file.contains(&format!("fn {test}(")), "{test} is gone");
}

#[test]
fn steps_of_the_cache_have_their_tests() {
    let bypass = "`send_with` bypasses a cache";
    let test = "each_client_of_build_with_has_its_own_responses";
    assert_linked(bypass, "Bind the client with `build_with`", CACHE, test);
    let test = "multi_user_lets_send_with_use_the_cache";
    assert_linked(bypass, "`public` or `multi_user` works too", CACHE, test);
    assert_linked(
        "A GET whose body has an unknown type",
        "Use `Bytes`, `Full` or `BoxBody`",
        CACHE,
        "boxed_body_is_cached_only_if_it_is_empty",
    );
}

#[test]
fn steps_for_a_keys_table_have_their_tests() {
    let change = "A key's table in a settings file";
    let file = include_str!("../safe_calls/shared_layers.rs");
    let test = "stacks_table_changes_a_shared_quota_despite_a_keys_table";
    assert_linked(change, "Move it to the stack's table", file, test);
    let test = "keys_table_changes_the_keys_own_quota_silently";
    assert_linked(change, "create the layer for each key", file, test);
}

#[test]
fn step_for_a_nested_router_has_its_test() {
    assert_linked(
        "under another prefix of axum's `nest`",
        "Remove the request's `OriginalUri` before the layer",
        include_str!("../idempotency_http/nested.rs"),
        "aliases_share_keys_without_the_original_uri",
    );
}

#[test]
fn step_for_an_own_transport_of_leases_has_its_test() {
    Row::of("`ByCode::of_trailers`").assert_text("use `QuorumLease` with `AcceptorService`");
    let file = include_str!("../coordination/conformance.rs");
    assert!(file.contains("type Quorum = QuorumLease<AcceptorService>;"));
}

#[test]
fn steps_for_held_writes_have_their_tests() {
    let file = include_str!("../safe_calls/held_writes.rs");
    let test = "hung_writes_in_their_own_stack_cost_no_reads";
    assert_linked("hung writes can fill", "their own stack", file, test);
    let test = "write_without_its_tier_waits_for_the_timeout";
    assert_linked(
        "If tier 0 has left",
        "lower the stack's `timeout`",
        file,
        test,
    );
}

#[test]
fn step_for_unreleased_keys_has_its_test() {
    assert_linked(
        "`Shutdown::run` returns an error",
        "Drop the calls that you no longer poll",
        include_str!("../idempotency/shutdown.rs"),
        "dropping_the_unpolled_call_releases_its_key_at_once",
    );
}
