//! One stack for each key.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use mainstay::breaker::{BreakerConfig, BreakerHandle, State};
use mainstay::stack::{ByHost, Part, PerKeyLayer, Stack};
use mainstay::timeout::TimeoutConfig;
use mainstay::{Kind, Rejection, StackError};
use test_support::short_or;
use tower::{BoxError, Layer, Service, ServiceExt};

fn to(host: &str) -> Request<String> {
    Request::get(format!("http://{host}/"))
        .body(String::new())
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn open_circuit_of_one_host_leaves_others_alone() -> Result<(), BoxError> {
    let failures = std::num::NonZeroU32::new(3);
    let partners = PerKeyLayer::per_host("partners", move |host| {
        let breaker = BreakerConfig::default().consecutive_failures(failures);
        Stack::client(host).breaker(breaker).without_retry().build()
    })?;
    let mut client = partners.layer(tower::service_fn(async |request: Request<String>| {
        let mut response = Response::new(String::new());
        if request.uri().host() == Some("down.example") {
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        }
        Ok::<_, Infallible>(response)
    }));
    for _ in 0..3 {
        client.ready().await?.call(to("down.example")).await?;
    }
    let error = client
        .ready()
        .await?
        .call(to("DOWN.example"))
        .await
        .unwrap_err();
    let rejection = error.rejection().expect("the circuit is open");
    assert_eq!(
        (rejection.kind(), rejection.layer()),
        (Kind::CircuitOpen, "down.example")
    );
    client.ready().await?.call(to("up.example")).await?;

    let keys = partners.handle().keys();
    assert_eq!(keys.len(), 2);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn flood_of_hosts_leaves_known_hosts_alone() -> Result<(), BoxError> {
    const MAX_KEYS: usize = 100;
    let make = |host| Stack::client(host).without_retry().build();
    let partners = PerKeyLayer::new("partners", ByHost, MAX_KEYS, make)?;
    let client = partners.layer(tower::service_fn(async |_: Request<String>| {
        Ok::<_, Infallible>(Response::new(String::new()))
    }));
    client.clone().oneshot(to("known.example")).await?;
    let circuit = || {
        let keys = partners.handle().keys();
        let known = keys.into_iter().find(|(key, _)| **key == *"known.example");
        let parts = known.expect("the host is listed").1;
        parts.parts().iter().find_map(|part| match part {
            Part::Breaker(breaker) => Some(breaker.clone()),
            _ => None,
        })
    };
    circuit().unwrap().force_open();
    for number in 0..short_or(20_000, 100_000) {
        client
            .clone()
            .oneshot(to(&format!("flood-{number}")))
            .await?;
        if number % 10_000 == 0 {
            tokio::time::advance(Duration::from_secs(61)).await;
        }
    }
    assert!(partners.handle().keys().len() <= MAX_KEYS);
    let state = circuit().unwrap().state();
    assert_eq!(state, State::ForcedOpen, "an open circuit is never dropped");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn idle_open_circuit_is_evicted_unless_the_handle_set_it() -> Result<(), BoxError> {
    const OPEN: Duration = Duration::from_secs(300);
    const DAY: Duration = Duration::from_hours(24);
    let untouched: fn(&BreakerHandle) = |_| {};
    let turn_off = |it: &BreakerHandle| it.reconfigure(it.config().enabled(false)).unwrap();
    for (control, idle, listed) in [
        (untouched, OPEN, "old.example"),
        (untouched, OPEN + Duration::from_secs(60), "new.example"),
        (turn_off, DAY, "new.example"),
        (BreakerHandle::force_open, DAY, "old.example"),
        (BreakerHandle::disable, DAY, "old.example"),
        (|it| it.open_for(OPEN), DAY, "old.example"),
    ] {
        let partners = PerKeyLayer::new("partners", ByHost, 1, |host| {
            let breaker = BreakerConfig::default().min_calls(1).open_base(OPEN);
            Stack::client(host).breaker(breaker).without_retry().build()
        })?;
        let client = partners.layer(tower::service_fn(async |_: Request<String>| {
            Response::builder().status(500).body(String::new())
        }));
        client.clone().oneshot(to("old.example")).await?;
        for part in partners.handle().keys().remove(0).1.parts() {
            if let Part::Breaker(breaker) = part {
                assert_eq!(breaker.state(), State::Open);
                control(breaker);
            }
        }
        tokio::time::advance(idle).await;
        client.oneshot(to("new.example")).await?;
        assert_eq!(&*partners.handle().keys()[0].0, listed, "after {idle:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn new_settings_reach_known_and_new_keys() -> Result<(), BoxError> {
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?;
    let client = partners.layer(tower::service_fn(async |_: Request<String>| {
        std::future::pending::<Result<Response<String>, Infallible>>().await
    }));
    let second = Duration::from_secs(1);
    let call = async |host| {
        let start = tokio::time::Instant::now();
        let error = client.clone().oneshot(to(host)).await.unwrap_err();
        (
            error.rejection().map(Rejection::kind),
            start.elapsed() / 3 >= 30 * second,
        )
    };
    assert_eq!(call("old.example").await, (Some(Kind::Timeout), true));
    partners
        .handle()
        .reconfigure([TimeoutConfig::from(second).into()])?;
    assert_eq!(call("old.example").await, (Some(Kind::Timeout), false));
    assert_eq!(call("new.example").await, (Some(Kind::Timeout), false));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn new_settings_of_one_key_leave_others_alone() -> Result<(), BoxError> {
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?;
    let client = partners.layer(tower::service_fn(async |_: Request<String>| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok::<_, Infallible>(Response::new(String::new()))
    }));
    let succeeds = async |host| client.clone().oneshot(to(host)).await.is_ok();
    assert!(succeeds("strict.example").await);
    let (_, strict) = partners.handle().keys().remove(0);
    assert!(succeeds("old.example").await);
    strict.reconfigure([TimeoutConfig::from(Duration::from_secs(1)).into()])?;
    partners.handle().reconfigure([])?;
    assert!(!succeeds("strict.example").await);
    assert!(succeeds("old.example").await && succeeds("new.example").await);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_transport_is_reached_and_dropped_with_its_service() -> Result<(), BoxError> {
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?;
    let alive = Arc::new(());
    for number in 0..100 {
        let held = Arc::clone(&alive);
        let client = partners.layer(tower::service_fn(move |_: Request<String>| {
            drop(Arc::clone(&held)); // moves it into the transport
            std::future::ready(Ok::<_, Infallible>(Response::new(number.to_string())))
        }));
        let response = client.oneshot(to("one.example")).await?;
        assert_eq!(
            response.into_body().collect().await?.to_bytes(),
            number.to_string()
        );
    }
    assert!(
        Arc::strong_count(&alive) < 10,
        "transports of old services are kept"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn end_of_a_service_frees_only_its_own_transport() -> Result<(), BoxError> {
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?;
    let mut open = Vec::new();
    for number in 0..100 {
        let held = Arc::new(number.to_string());
        let transport = Arc::downgrade(&held);
        let client = partners.layer(tower::service_fn(move |_: Request<String>| {
            std::future::ready(Ok::<_, Infallible>(Response::new(held.to_string())))
        }));
        for host in ["one.example", "two.example"] {
            client.clone().oneshot(to(host)).await?;
        }
        open.push((number, client, transport));
    }
    for (number, client, transport) in open {
        let body = client.oneshot(to("one.example")).await?.into_body();
        assert_eq!(body.collect().await?.to_bytes(), number.to_string());
        assert_eq!(transport.strong_count(), 0);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn long_keys_are_shortened_and_stay_distinct() -> Result<(), BoxError> {
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build())?;
    let client = partners.layer(tower::service_fn(async |_: Request<String>| {
        Ok::<_, Infallible>(Response::new(String::new()))
    }));
    for end in [1, 2, 1] {
        let host = format!("{}.{end}.example", "a".repeat(25_000));
        client.clone().oneshot(to(&host)).await?;
    }
    let keys = partners.handle().keys();
    assert_eq!(keys.len(), 2);
    for (key, stack) in keys {
        assert!(key.len() < 300 && stack.name().len() < 300);
    }
    Ok(())
}
