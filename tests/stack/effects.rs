//! Each setting takes effect, in each of the ways in which it can be set.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use http::{Request, Response};
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::quota::QuotaLayer;
use mainstay::rate::RateLayer;
use mainstay::retry::RetryConfig;
use mainstay::stack::{PartConfig, PerKeyLayer, Preset, Registry, Stack, StackHandle};
use serde::Deserialize as _;
use serde_json::{Value, json};
use test_support::short_or;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::file::{Folder, settings};
use crate::file_generated::{parse, tables};
use crate::file_sample::{stacks, with_all_defaults};

/// Each setting, the test that shows its effect, and a value that is not its default. A value
/// that needs other settings is followed by them: `5, max_wait = "1s"`.
const EFFECTS: &str = r#"
deadline.enabled                deadline_that_is_off_ends_no_call                           false
deadline.total                  deadline_ends_the_whole_call                                "5s"
timeout.enabled                 layer_that_is_off_neither_ends_nor_retries_calls            false
timeout.limit                   earlier_of_limit_and_deadline_ends_call                     "5s"
retry.enabled                   layer_that_is_off_neither_ends_nor_retries_calls            false
retry.attempts                  waits_double_from_base_up_to_max_delay                      5
retry.base_delay                waits_follow_both_bases_and_the_factor                      "1s"
retry.base_overload             waits_follow_both_bases_and_the_factor                      "3s"
retry.factor                    waits_follow_both_bases_and_the_factor                      1.5
retry.max_delay                 waits_double_from_base_up_to_max_delay                      "5s"
retry.jitter                    waits_follow_both_bases_and_the_factor                      "none"
retry.max_elapsed               max_elapsed_counts_from_call_and_ends_no_attempt            "5s"
retry.ready_max                 largest_ready_max_waits_indefinitely                        "5s"
retry.nested                    nested_layer_retries_if_configured                          "retry"
retry.max_waiting               waiting_calls_are_bounded_and_dropped_ones_leave            5
retry.resend                    post_is_sent_again_only_as_the_setting_allows               "rejected"
retry.retry_timeouts            timeout_is_retried_only_if_the_setting_allows               false
retry.budget_ratio              budget_of_the_file_limits_the_retries                       "50%"
retry.budget_floor              budget_of_the_file_limits_the_retries                       5
retry.budget_reserve            budget_of_the_file_limits_the_retries                       5
hedge.enabled                   new_settings_apply_to_the_next_call                         false
hedge.share                     share_and_window_set_the_delay_of_a_hedge                   "10%"
hedge.min_delay                 new_settings_apply_to_the_next_call                         "5s"
hedge.min_calls                 new_settings_apply_to_the_next_call                         5
hedge.window                    share_and_window_set_the_delay_of_a_hedge                   "5s"
balance.eject_after             ejection_needs_consecutive_failures                         3
balance.max_ejection            ejection_doubles_up_to_its_maximum                          "5s"
balance.slow_start              share_of_a_new_endpoint_grows_during_the_slow_start         "5s"
balance.weights                 weights_change_with_the_settings_file                       { "a.test" = 5 }
balance.failover_on             listed_status_moves_a_post_and_ejects_its_endpoint          [402]
balance.shared_keys             shared_keys_lets_a_keyed_write_fail_over                    true
fallback.shared_keys            shared_keys_gives_a_keyed_write_to_the_second_service       true
fallback.enabled                fallback_that_is_off_leaves_the_failure                     false
switch.on                       switch_follows_each_form_in_the_file                        false
switch.share                    switch_follows_each_form_in_the_file                        "10%"
chaos.enabled                   layer_does_nothing_until_it_is_enabled                      true
chaos.fail                      each_fault_gets_its_share_of_the_calls                      "10%"
chaos.hang                      each_fault_gets_its_share_of_the_calls                      "10%"
chaos.lose_response             each_fault_gets_its_share_of_the_calls                      "10%"
chaos.respond                   each_fault_gets_its_share_of_the_calls                      "10%"
chaos.delay                     each_fault_gets_its_share_of_the_calls                      "10%"
chaos.delay_time                delay_is_added_to_the_time_of_the_service                   "5s"
chaos.delay_jitter              delay_is_added_to_the_time_of_the_service                   "10%"
chaos.lasts                     faults_end_by_themselves_and_can_start_again                "5s"
chaos.seed                      same_seed_gives_the_same_faults                             5
cache.enabled                   cache_that_is_off_shares_nothing_and_forgets                false
cache.ttl                       result_is_fresh_until_its_ttl                               "5s"
cache.stale_while_revalidate    stale_result_is_returned_while_one_fetch_refreshes          "5s"
cache.stale_if_error            stale_result_replaces_failures_only_within_its_window       "5s"
cache.soft_timeout              hung_service_delays_no_call_beyond_the_soft_timeout         "5s"
cache.early_refresh             early_refresh_hides_the_fetch_for_few_more_fetches          false
cache.failure_pause             all_calls_in_a_minute_of_outage_are_served_with_few_fetches "5s"
cache.entries                   least_recently_used_entry_is_evicted                        5
cache.capacity                  stored_bytes_stay_within_the_capacity                       5000
cache.body_max                  body_above_the_limit_is_forwarded_whole_and_not_stored      5000
cache.stream_after              stream_reaches_its_caller_after_a_short_wait                "5s"
cache.fetches_max               calls_above_the_fetch_limit_call_the_service_directly       5
cache.waiters_max               calls_above_the_waiter_limit_call_the_service_directly      5
cache.abandon_after             hung_fetch_is_abandoned_and_blocks_its_key_no_longer        "5s"
throttle.enabled                throttle_that_is_turned_off_rejects_nothing                 false
throttle.accept_ratio           probability_follows_the_formula_above_chance_failures       "80%"
throttle.max_rejected           throttle_keeps_to_its_maximum_and_its_window                "50%"
throttle.padding                probability_follows_the_formula_above_chance_failures       1
throttle.window                 throttle_keeps_to_its_maximum_and_its_window                "5s"
throttle.count_rate_limits      probability_follows_the_formula_above_chance_failures       true
quota.enabled                   layer_that_is_off_neither_ends_nor_retries_calls            false
quota.requests                  long_wait_is_rejected_at_once_and_costs_nothing             [{count=5,period="1s"}]
quota.tokens                    long_prompt_can_use_the_tokens_of_a_whole_minute            [{count=5,period="1s"}]
quota.input_tokens              dimensions_are_counted_apart                                [{count=5,period="1s"}]
quota.output_tokens             dimensions_are_counted_apart                                [{count=5,period="1s"}]
quota.clients                   clients_of_one_account_use_its_quota_without_a_429          5
quota.max_wait                  long_wait_is_rejected_at_once_and_costs_nothing             "5s"
quota.queue                     long_wait_is_rejected_at_once_and_costs_nothing             5
quota.max_report_age            report_is_forgotten_at_the_age_that_is_set                  "1m"
breaker.enabled                 layer_that_is_off_neither_ends_nor_retries_calls            false
breaker.trial                   breaker_dry_run_counts_the_calls_that_enforcing_rejects     true
breaker.window                  count_window_keeps_only_latest_calls                        {count={calls=5}}
breaker.min_calls               count_window_keeps_only_latest_calls                        5
breaker.failure_ratio           set_ratio_opens_in_steady_traffic_of_slow_successes         "50%"
breaker.rule                    rule_is_derived_from_the_ratio_unless_it_is_set             "ratio"
breaker.forget_failures         only_the_default_rule_forgets_unless_it_is_set              false
breaker.slow_ratio              slow_calls_open_circuit_only_with_slow_ratio                "50%"
breaker.slow_duration           slow_probe_fails_with_slow_ratio                            "1s"
breaker.consecutive_failures    consecutive_failures_open_circuit_below_min_calls           5
breaker.open_base               rejection_carries_remaining_open_duration                   "5s"
breaker.open_max                pushback_time_is_capped_unless_open_max_is_set              "100ms"
breaker.jitter                  seeded_jitter_only_shortens_open_duration                   "50%"
breaker.pushback                pushback_can_extend_or_be_ignored                           "trip"
breaker.probes                  half_open_circuit_follows_its_settings_of_probes            5
breaker.probe_successes         half_open_circuit_follows_its_settings_of_probes            3
breaker.probe_lease             half_open_circuit_follows_its_settings_of_probes            "5s"
breaker.ramp                    ramp_admits_growing_share_after_closing                     "5s"
breaker.ramp_floor              ramp_starts_at_the_floor_that_is_set                        "50%"
breaker.cancelled               cancelled_probe_fails_if_cancelled_is_failure               "failure"
breaker.overdue_factor          overdue_factor_zero_ignores_cancelled_calls                 0
bulkhead.enabled                layer_that_is_off_neither_ends_nor_retries_calls            false
bulkhead.trial                  bulkhead_dry_run_counts_the_calls_that_enforcing_rejects    true
bulkhead.concurrency            call_above_the_limit_is_rejected_immediately                50
bulkhead.adaptive               only_overloads_lower_the_limit_and_it_recovers              true
bulkhead.min_concurrency        new_settings_keep_the_limit_and_the_gauge_follows_it        20
bulkhead.queue                  call_above_the_queue_length_is_rejected_immediately         5
bulkhead.max_wait               wait_ends_exactly_at_max_wait                               "5s"
bulkhead.order                  lifo_under_backlog_serves_newest_call_first                 {lifo_under_backlog=0.5}
bulkhead.retry_hint             call_above_the_limit_is_rejected_immediately                "5s"
bulkhead.by_priority            highest_priority_runs_first_only_if_asked                   true
bulkhead.backlog_wait           call_in_a_backlog_waits_only_briefly                        "5ms"
bulkhead.backlog_after          backlog_begins_after_the_time_that_is_set                   "10ms"
bulkhead.max_lag                max_lag_sets_the_limit_of_each_priority                     "400ms"
bulkhead.key_concurrency        key_concurrency_bounds_each_key                             3
body_timeout.enabled            layer_that_is_off_neither_ends_nor_retries_calls            false
body_timeout.first              random_bodies_match_the_model                               "5s"
body_timeout.idle               random_bodies_match_the_model                               "5s"
body_timeout.total              slow_upload_is_ended_by_total                               "1m"
deadline_client.enabled         layer_that_is_off_neither_ends_nor_retries_calls            false
deadline_client.margin          i3_call_ends_one_margin_after_the_given_time                "1s"
deadline_client.max             layer_without_formats_still_limits_the_call                 "5s"
deadline_client.min             call_without_enough_time_is_rejected_and_not_made           "1s"
deadline_client.send_priority   priority_travels_through_a_service_in_between               true
trace.enabled                   trace_layer_that_is_off_sends_no_context                    false
deadline_server.enabled         layer_that_is_off_neither_ends_nor_retries_calls            false
deadline_server.max             shortest_of_header_maximum_and_existing_deadline_applies    "5s"
deadline_server.default_time    default_time_ends_a_hanging_handler_but_no_stream           "5s"
deadline_server.expired         admitted_expired_request_is_treated_as_without_a_time       "observe"
deadline_server.refusals_max    rejections_stay_within_the_share_of_arrivals                "50%"
deadline_server.trust_priority  server_reads_the_priority_only_if_it_trusts_callers         true
rate.enabled                    layer_that_is_off_neither_ends_nor_retries_calls            false
rate.trial                      dry_run_counts_exactly_the_calls_that_enforcing_rejects     true
rate.limits                     rejected_call_passes_after_exactly_its_wait                 [{count=5,period="1s"}]
rate.max_wait                   waits_keep_the_rate                                         "5s"
rate.queue                      full_queue_rejects_only_calls_that_would_wait               5, max_wait = "1s"
rate.keys                       flood_of_keys_resets_no_limit_and_takes_no_memory           5
request_body.enabled            body_below_the_minimum_rate_gets_a_408                      false
request_body.idle               body_that_stalls_gets_a_408_after_idle                      "4s"
request_body.min_rate           body_below_the_minimum_rate_gets_a_408                      0
idempotency.enabled             off_layer_runs_duplicates_and_stores_nothing                false
idempotency.lease               claim_granted_after_its_lease_does_not_run                  "5s"
idempotency.ceiling             heartbeat_keeps_the_key_for_ten_leases                      "1m"
idempotency.retention           result_is_replayed_until_its_retention_ends                 "1h"
idempotency.store_timeout       slow_release_is_not_a_lost_lease                            "5s"
idempotency.on_lapse            on_lapse_decides_after_the_lease_of_a_dead_process          "take_over"
idempotency.store_down          store_down_run_bypasses_the_claim_and_marks_the_response    "run"
idempotency.strict_finish       strict_finish_rejects_and_stores_the_result_later           true
idempotency.duplicates          waiting_duplicates_are_limited_per_key_and_in_total         {wait={max="5s"}}
idempotency.waiters_per_key     waiting_duplicates_are_limited_per_key_and_in_total         5
idempotency.waiters             waiting_duplicates_are_limited_per_key_and_in_total         5
idempotency.executions          rejected_execution_frees_its_key                            5
leader.enabled                  follower_forwards_calls_while_layer_is_off                  false
leader.min_remaining            call_is_rejected_below_min_remaining                        "50ms"
"#;

struct Row {
    setting: &'static str,
    test: &'static str,
    value: &'static str,
}

fn rows() -> impl Iterator<Item = Row> {
    EFFECTS.trim().lines().map(|line| {
        let (setting, rest) = line.split_once(' ').unwrap();
        let (test, value) = rest.trim().split_once(' ').unwrap();
        let value = value.trim();
        Row {
            setting,
            test,
            value,
        }
    })
}

/// Collects the names of all tests in a folder.
fn tests_in(folder: &Path, names: &mut BTreeSet<String>) {
    for path in fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.is_dir() {
            tests_in(&path, names);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path)
                .unwrap()
                .replace("#[tokio::test", "#[test");
            let name = |test: &str| Some(test.split_once("fn ")?.1.split_once('(')?.0.to_owned());
            names.extend(text.split("#[test").skip(1).filter_map(name));
        }
    }
}

#[test]
fn each_setting_names_a_test_of_its_effect() {
    let mut all = BTreeSet::new();
    for table in tables() {
        let names = table.settings.iter().map(|setting| &setting.name);
        all.extend(names.map(|name| format!("{}.{name}", table.kind)));
    }
    let mut tests = BTreeSet::new();
    for folder in ["src", "tests"] {
        tests_in(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join(folder),
            &mut tests,
        );
    }
    for Row { setting, test, .. } in rows() {
        assert!(all.remove(setting), "docs/stacks.toml has no {setting}");
        assert!(tests.contains(test), "{setting}: there is no test {test}");
    }
    assert!(all.is_empty(), "add a row for each of {all:?}");
}

/// Builds a stack with these settings, through the method that the builder has for them.
fn in_code(config: PartConfig, registry: &Registry) -> StackHandle {
    macro_rules! built {
        ($stack:expr) => {
            $stack.registry(registry).build().unwrap().handle().clone()
        };
    }
    let (client, server) = (Stack::client("a"), Stack::server("a"));
    match config {
        PartConfig::Timeout(config) => built!(client.timeout(config)),
        PartConfig::Retry(config) => built!(client.retry(config)),
        PartConfig::Breaker(config) => built!(client.breaker(config)),
        PartConfig::Bulkhead(config) => built!(client.bulkhead(config)),
        PartConfig::BodyTimeout(config) => built!(client.body_timeout(config)),
        PartConfig::Hedge(config) => built!(client.hedge(config)),
        PartConfig::Throttle(config) => built!(client.throttle(config)),
        PartConfig::Quota(config) => built!(client.quota(QuotaLayer::http("a", config).unwrap())),
        PartConfig::Deadline(config) => built!(client.deadline(config)),
        PartConfig::DeadlineClient(config) => built!(client.send_deadline(config)),
        PartConfig::DeadlineServer(config) => built!(server.deadline(config)),
        PartConfig::Trace(config) => built!(server.trace(config)),
        PartConfig::Rate(config) => built!(server.rate(RateLayer::http("a", config).unwrap())),
        // The user makes such a layer, and adds it to the stack.
        other => {
            let stack = with_part(&stacks(&Registry::new()), other.kind());
            let part = stack
                .parts()
                .iter()
                .find(|part| part.kind() == other.kind());
            part.unwrap().reconfigure(other).unwrap();
            built!(client.part(part.unwrap().clone()))
        }
    }
}

fn with_part(stacks: &[StackHandle], kind: &str) -> StackHandle {
    let has_part = |stack: &&StackHandle| stack.parts().iter().any(|part| part.kind() == kind);
    stacks.iter().find(has_part).expect(kind).clone()
}

/// Loads a line for the keys `old` and `new`. Returns their stacks and that of another key.
async fn for_keys(kind: &'static str, line: &str) -> [StackHandle; 3] {
    let keys = PerKeyLayer::per_host("hosts", move |host| {
        let client = Stack::client(host).without_timeout().without_body_timeout();
        let client = client.without_retry().without_breaker().without_bulkhead();
        let stack = with_part(&stacks(&Registry::new()), kind);
        let part = stack.parts().iter().find(|part| part.kind() == kind);
        client.part(part.unwrap().clone()).build()
    });
    let (folder, registry) = (Folder::new(), Registry::new());
    let keys = keys.unwrap().registry(&registry);
    let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
    let client = keys.layer(service_fn(ok));
    let stack_of = async |host: &str| {
        let request = Request::get(format!("http://{host}/")).body(String::new());
        client.clone().oneshot(request.unwrap()).await.unwrap();
        let mut all = keys.handle().keys().into_iter();
        all.find(|(key, _)| **key == *host).unwrap().1
    };
    let old = stack_of("old").await;
    let file = format!("hosts.keys.old.{line}\nhosts.keys.new.{line}");
    registry.load(folder.write(file)).unwrap();
    [old, stack_of("new").await, stack_of("other").await]
}

#[test]
fn textbook_line_of_a_file_equals_the_constructor() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = Stack::client("a").registry(&registry).build().unwrap();
    let line = "{ rule = 'textbook', consecutive_failures = 5, open_base = '30s', probes = 3 }";
    let file = folder.write(format!("a.breaker = {line}"));
    registry.load(file).unwrap();
    let textbook = BreakerConfig::textbook(Duration::from_secs(30)).probes(3);
    let textbook = textbook.consecutive_failures(NonZeroU32::new(5));
    let in_file = settings(stack.handle(), "breaker");
    assert_eq!(in_file, textbook.clone().into());
    let built = in_code(textbook.into(), &Registry::new());
    assert_eq!(in_file, settings(&built, "breaker"));
}

#[test]
fn base_delay_raises_the_defaults_of_a_preset() {
    let seconds = Duration::from_secs;
    for (preset, max_delay) in [(Preset::LanguageModel, 120), (Preset::Batch, 3600)] {
        let registry = Registry::new();
        let retry = RetryConfig::default().base_delay(seconds(120));
        let by_code = Stack::preset(preset, "a").retry(retry).build().unwrap();
        let by_file = Stack::preset(preset, "a").registry(&registry);
        let by_file = by_file.build().unwrap();
        let file = json!({ "a": { "retry": { "base_delay": "2m" } } });
        registry.apply(file).unwrap();
        for stack in [by_code, by_file] {
            let PartConfig::Retry(retry) = settings(stack.handle(), "retry") else {
                unreachable!()
            };
            let expected = retry.clone().max_delay(seconds(max_delay));
            assert_eq!(retry, expected.base_overload(seconds(120)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn breaker_of_a_preset_or_of_the_sample_forgets_failures() {
    let sample = include_str!("../../docs/stacks.toml");
    for file in [
        sample,
        &with_all_defaults(),
        "payments.preset = 'language_model'",
    ] {
        let (folder, registry) = (Folder::new(), Registry::new());
        let stack = with_part(&stacks(&registry), "breaker");
        registry.load(folder.write(file)).unwrap();
        let PartConfig::Breaker(config) = settings(&stack, "breaker") else {
            unreachable!()
        };
        let layer = BreakerLayer::new("a", config).unwrap();
        let down = layer.layer(service_fn(async |()| Err::<(), BoxError>("down".into())));
        for (calls, state) in [(20, State::Open), (1, State::Closed)] {
            tokio::time::sleep(Duration::from_secs(60)).await;
            for _ in 0..calls {
                down.clone().oneshot(()).await.unwrap_err();
            }
            assert_eq!(layer.handle().state(), state);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_setting_alone_is_seen_however_it_is_set() {
    for Row { setting, value, .. } in rows().step_by(short_or(10, 1)) {
        let (kind, name) = setting.split_once('.').unwrap();
        let read = |keys: Value| PartConfig::deserialize(json!({ kind: keys })).expect(setting);
        let table = format!("{{ {name} = {value} }}");
        let mut keys = parse(&table).expect(setting);
        let config = read(keys.clone());
        keys.as_object_mut().unwrap().remove(name);
        let default = read(keys);
        let (default, written) = (json!(default), json!(config));
        let mut keys = written[kind].as_object().unwrap().iter();
        let (key, expected) = keys
            .find(|(key, new)| default[kind][key] != **new)
            .expect(setting);
        let seen = |stack: &StackHandle| json!(settings(stack, kind))[kind][key].clone();

        let by_handle = with_part(&stacks(&Registry::new()), kind);
        assert_ne!(seen(&by_handle), *expected, "{setting} at first");
        by_handle.reconfigure([config.clone()]).expect(setting);

        let (folder, registry) = (Folder::new(), Registry::new());
        let by_file = with_part(&stacks(&registry), kind);
        let line = format!("{kind} = {table}");
        registry
            .load(folder.write(format!("{}.{line}", by_file.name())))
            .unwrap();
        assert_eq!(settings(&by_file, kind), settings(&by_handle, kind));

        let [old, new, other] = for_keys(kind, &line).await;
        assert_ne!(seen(&other), *expected, "{setting} of another key");
        for (way, stack) in [
            ("in code", in_code(config, &Registry::new())),
            ("by handle", by_handle),
            ("by file", by_file),
            ("for a key in use", old),
            ("for a new key", new),
        ] {
            assert_eq!(seen(&stack), *expected, "{setting} {way}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn copied_table_of_the_sample_keeps_each_setting_of_the_code() {
    let sample: Value = toml::from_str(include_str!("../../docs/stacks.toml")).unwrap();
    for Row { setting, value, .. } in rows() {
        let (kind, name) = setting.split_once('.').unwrap();
        let keys = parse(&format!("{{ {name} = {value} }}"));
        let config = PartConfig::deserialize(json!({ kind: keys })).expect(setting);
        let registry = Registry::new();
        let stack = in_code(config, &registry);
        let before = settings(&stack, kind);

        let mut samples = sample.as_object().unwrap().values();
        let table = samples.find_map(|tables| tables.get(kind)).expect(kind);
        let copy = json!({ "a": { kind: table } });
        registry.apply(copy).expect(setting);
        assert_eq!(settings(&stack, kind), before, "{setting}");
    }
}
