//! Setters of a builder that has clones.

use std::convert::Infallible;

use mainstay::breaker::BreakerConfig;
use mainstay::http::BodyTimeoutConfig;
use mainstay::retry::RetryConfig;
use mainstay::stack::{HttpClient, HttpServer, Preset, Registry, Stack, StackBuilder};
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceConfig;
use tower::{Layer, service_fn};

use crate::fixtures::{assert_silent, assert_warned};
use crate::support::{Events, SECOND};

const WARNING: &[&str] = &["a clone of the builder shares", "name=db", "use a closure"];

type Setter<L> = fn(StackBuilder<L>) -> StackBuilder<L>;

/// Runs `set` beside each kind of clone, while that clone lives and after it is gone.
fn check<L: Clone + Layer<S>, S: Clone>(new: fn() -> StackBuilder<L>, set: Setter<L>, inner: &S) {
    let build = |builder: &StackBuilder<L>| builder.clone().build().unwrap();
    check_beside(new, set, StackBuilder::clone);
    check_beside(new, set, build);
    check_beside(new, set, |builder| build(builder).service(inner.clone()));
}

fn check_beside<L, T>(
    new: fn() -> StackBuilder<L>,
    set: Setter<L>,
    share: impl Fn(&StackBuilder<L>) -> T,
) {
    let events = Events::capture();
    let builder = new();
    drop(share(&builder));
    let builder = set(builder);
    assert_silent(&events);

    let _has_equal_value = share(&builder);
    drop(set(builder));
    assert_silent(&events);

    let builder = new();
    let _has_default = share(&builder);
    drop(set(builder));
    assert_warned(&events, WARNING);
}

#[test]
fn each_setter_warns_only_if_it_changes_a_living_clone() {
    let inner = service_fn(async |_: http::Request<String>| {
        Ok::<_, Infallible>(http::Response::new(String::new()))
    });
    let of_clients: [Setter<HttpClient>; 5] = [
        |it| it.retry(4),
        |it| it.timeout(120 * SECOND),
        |it| it.bulkhead(5),
        |it| it.breaker(BreakerConfig::textbook(SECOND)),
        |it| it.body_timeout(BodyTimeoutConfig::default().idle(SECOND)),
    ];
    for set in of_clients {
        check(|| Stack::client("db"), set, &inner);
    }
    let of_servers: [Setter<HttpServer>; 4] = [
        |it| it.timeout(SECOND),
        |it| it.bulkhead(5),
        |it| it.deadline(120 * SECOND),
        |it| it.trace(TraceConfig::default().enabled(false)),
    ];
    for set in of_servers {
        check(|| Stack::server("db"), set, &inner);
    }
}

#[test]
fn all_clones_of_a_builder_warn_once() {
    let events = Events::capture();
    let base = Stack::plain_client("db");
    for attempts in 1..10 {
        base.clone().retry(attempts).build().unwrap();
    }
    assert_warned(&events, &["settings for `retry`"]);
}

#[test]
fn deadline_warns_if_it_cuts_the_timeout_of_a_built_clone() {
    let events = Events::capture();
    let base = Stack::client("db");
    let _reads = base.clone().build().unwrap();
    base.clone().deadline(60 * SECOND).build().unwrap();
    assert_silent(&events);
    base.deadline(SECOND).build().unwrap();
    assert_warned(&events, &["settings for `timeout`"]);
}

#[test]
fn value_that_equals_a_derived_default_is_silent() {
    let events = Events::capture();
    let base = Stack::preset(Preset::Critical, "db");
    let _first = base.clone().retry(4).bulkhead(10_000).build().unwrap();
    base.retry(RetryConfig::default()).build().unwrap();
    assert_silent(&events);
}

#[test]
fn layer_that_the_clone_has_removed_is_silent() {
    let events = Events::capture();
    let base = Stack::client("db");
    let _writes = base.clone().without_retry().build().unwrap();
    base.retry(4).build().unwrap();
    assert_silent(&events);
}

#[test]
fn handles_files_and_parts_are_silent() {
    let events = Events::capture();
    let mut handle = None;
    let base = Stack::client("db").map_retry(|retry| {
        handle = Some(retry.handle());
        retry
    });
    let registry = Registry::new();
    let base = base.retry(2).registry(&registry);
    let first = base.clone().build().unwrap();
    let handle = handle.unwrap();
    handle.reconfigure(5).unwrap();
    first
        .handle()
        .reconfigure([RetryConfig::from(6).into()])
        .unwrap();
    registry.load_text("stacks.toml", Ok(b"[db.retry]\nattempts = 7"));
    assert_eq!(handle.config(), RetryConfig::from(7));
    let timeout = TimeoutLayer::http("db", SECOND).unwrap();
    base.without_timeout()
        .part(timeout.handle())
        .build()
        .unwrap();
    assert_silent(&events);
}
