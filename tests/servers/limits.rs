//! Several rate limits, the calls of one key, priorities, and settings that need others.

use std::future::pending;

use axum::Router;
use axum::extract::Request;
use axum::routing::get;
use mainstay::Priority;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::http::ForwardedFor;
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::stack::{Part, Registry, Stack};
use serde_json::json;
use test_support::{Events, MS, SECOND};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::{bulkhead, page, request, send, status};

fn routes() -> Router {
    Router::new()
        .route("/", get(async || ()))
        .route("/hang", get(pending::<()>))
}

fn from(client: u8, path: &str) -> Request {
    request(path, &[("x-forwarded-for", &format!("192.0.2.{client}"))])
}

async fn passed(app: &Router, client: u8) -> usize {
    let mut passed = 0;
    for _ in 0..20 {
        passed += usize::from(status(app, from(client, "/")).await == 200);
    }
    passed
}

/// Sends 30 requests that hang, and returns those that are admitted or wait.
async fn hang(app: &Router, request: impl Fn() -> Request) -> Vec<JoinHandle<u16>> {
    let mut calls: Vec<_> = (0..30).map(|_| send(app, request())).collect();
    sleep(MS).await;
    calls.retain(|call| !call.is_finished());
    calls
}

fn keyed(config: BulkheadConfig) -> Router {
    let limit = RateLayer::http("api", Rate::per_second(1000)).unwrap();
    let stack = Stack::server("api").rate(limit.key(ForwardedFor::default()));
    routes().layer(stack.bulkhead(config).build().unwrap())
}

#[tokio::test(start_paused = true)]
async fn two_rate_limits_apply_and_do_not_use_each_other_up() {
    let each = RateLayer::http("each", Rate::per_hour(3)).unwrap();
    let all = RateLayer::http("all", Rate::per_hour(5)).unwrap();
    let stack = Stack::server("api").rate(each.key(ForwardedFor::default()));
    let stack = stack.rate(all).build().unwrap();
    let mut parts = stack.handle().parts().to_vec();
    parts.retain(|part| matches!(part, Part::Rate(_)));
    let app = routes().layer(stack);
    assert_eq!(passed(&app, 1).await, 3);
    assert_eq!(passed(&app, 2).await, 2);
    assert_eq!(passed(&app, 3).await, 0);

    let off = RateConfig::default().enabled(false);
    parts[1].reconfigure(off.into()).unwrap();
    for (client, left) in [(1, 0), (2, 1), (3, 3)] {
        assert_eq!(passed(&app, client).await, left);
    }
}

#[tokio::test(start_paused = true)]
async fn each_rate_limit_has_a_table_and_a_row() {
    let registry = Registry::new();
    let limit = || RateLayer::http("api", Rate::per_hour(100)).unwrap();
    let stack = Stack::server("api").rate(limit()).rate(limit());
    let app = routes().layer(stack.registry(&registry).build().unwrap());
    let limits = |count| json!({ "limits": [{ "count": count, "period": "1h" }] });
    let settings = json!({ "api": { "rate": limits(77), "rate_2": limits(4) } });
    registry.apply(settings).unwrap();
    assert_eq!(passed(&app, 1).await, 4);
    let page = page(&registry).await;
    assert!(page.contains("77 per") && page.contains("4 per"), "{page}");
}

#[tokio::test(start_paused = true)]
async fn third_rate_limit_applies_too() {
    let limit = |count| RateLayer::http("api", Rate::per_hour(count)).unwrap();
    for [a, b, c] in [[2, 5, 9], [9, 2, 5], [5, 9, 2]] {
        let stack = Stack::server("api").rate(limit(a)).rate(limit(b));
        let app = routes().layer(stack.rate(limit(c)).build().unwrap());
        assert_eq!(passed(&app, 1).await, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn one_key_leaves_a_quarter_to_the_others() {
    let alone = keyed(20.into());
    assert_eq!(hang(&alone, || from(1, "/hang")).await.len(), 20);
    for (config, slots) in [(20.into(), 15), (BulkheadConfig::from(20).queue(4), 18)] {
        let app = keyed(config);
        assert_eq!(status(&app, from(2, "/")).await, 200);
        assert_eq!(hang(&app, || from(1, "/hang")).await.len(), slots);
        assert_eq!(status(&app, from(1, "/")).await, 429);
        assert_eq!(status(&app, from(2, "/")).await, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn key_concurrency_bounds_each_key() {
    let app = keyed(BulkheadConfig::from(4).queue(4).key_concurrency(3));
    // The slots are free again after a cancelled call, a timeout and a wait that ends.
    for round in 0..3 {
        let first = hang(&app, || from(1, "/hang")).await;
        let second = hang(&app, || from(2, "/hang")).await;
        let without_key = hang(&app, || request("/hang", &[])).await;
        assert_eq!((first.len(), second.len(), without_key.len()), (3, 3, 2));
        if round == 0 {
            first.iter().chain(&second).for_each(JoinHandle::abort);
        }
        sleep(100 * SECOND).await;
    }
    let zero = BulkheadConfig::default().key_concurrency(0).validate();
    assert_eq!(zero.unwrap_err().field(), "key_concurrency");
}

#[tokio::test(start_paused = true)]
async fn priorities_without_a_queue_share_the_permits() {
    let stack = Stack::server("api").bulkhead(BulkheadConfig::from(20).by_priority(true));
    let stack = stack.build().unwrap();
    let (handle, app) = (bulkhead(stack.handle()), routes().layer(stack));
    for (level, in_flight) in [
        (Priority::Background, 10),
        (Priority::Low, 15),
        (Priority::Normal, 18),
        (Priority::Critical, 20),
    ] {
        let request = || {
            let mut request = request("/hang", &[]);
            request.extensions_mut().insert(level);
            request
        };
        hang(&app, request).await;
        assert_eq!(handle.in_flight(), in_flight, "{level:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn settings_of_the_queue_bring_a_queue() {
    let four = || BulkheadConfig::from(4);
    for (config, slots) in [
        (four(), 4),
        (four().max_wait(SECOND), 8),
        (four().backlog_wait(5 * MS), 8),
        (four().max_wait(SECOND).queue(1), 5),
        (four().max_wait(SECOND).queue(0), 4),
    ] {
        assert_eq!(hang(&keyed(config), || from(1, "/hang")).await.len(), slots);
    }
}

#[tokio::test(start_paused = true)]
async fn setting_without_effect_logs_one_warning() {
    let four = || BulkheadConfig::from(4);
    for (config, warnings) in [
        (four().queue(0).max_wait(SECOND).min_concurrency(8), 0),
        (four().adaptive(true).min_concurrency(4), 0),
        (four().queue(0).max_wait(2 * SECOND), 1),
        (four().queue(0).backlog_wait(MS), 1),
        (four().backlog_after(MS), 1),
        (four().min_concurrency(2), 1),
        (four().adaptive(true).min_concurrency(5), 1),
        (four().key_concurrency(1), 1),
    ] {
        let events = Events::capture();
        let stack = Stack::server("api").bulkhead(config.clone());
        assert_eq!(passed(&routes().layer(stack.build().unwrap()), 1).await, 20);
        let mut lines = events.lines();
        lines.retain(|line| line.level == tracing::Level::WARN);
        assert_eq!(lines.len(), warnings, "{config:?}");
    }
}
