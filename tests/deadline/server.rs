//! The server layer: the fields it reads, and the deadline of the handler.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures::executor::block_on;
use mainstay::context::Field;
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer, Format};
use mainstay::test_util::Act;
use mainstay::{Deadline, Error, Executed, Kind};
use test_support::{MS, Message, SECOND, rejection};
use tokio::time::Instant;
use tower::{Layer, service_fn};

use crate::fixtures::{call, grpc, millis, recording_probe, server};

fn plain() -> DeadlineServerConfig {
    DeadlineServerConfig::default()
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "the type of the values that it is compared with"
)]
fn within(left: Duration) -> Option<Deadline> {
    Some(Deadline::within(left))
}

#[tokio::test(start_paused = true)]
async fn handler_has_the_deadline_in_request_and_task() {
    let (inner, _, log) = recording_probe();
    let service = server(plain()).layer(inner);
    for (message, left) in [
        (millis(250), 250 * MS),
        (grpc("250m"), 250 * MS),
        (grpc("3S"), 3 * SECOND),
        (millis(100).with("grpc-timeout", "1S"), 100 * MS),
        (millis(1000).with("grpc-timeout", "100m"), 100 * MS),
    ] {
        call(&service, message.clone()).await.unwrap();
        let seen = log.last();
        assert_eq!(seen.message.deadline(), within(left), "{message:?}");
        assert_eq!(seen.current, within(left), "{message:?}");
        assert_eq!(
            seen.message.fields(),
            message.fields(),
            "the fields stay unchanged"
        );
    }
    assert_eq!(Deadline::current(), None);
}

#[tokio::test(start_paused = true)]
async fn deadline_is_current_only_while_the_handler_is_polled() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&seen);
    let handler = service_fn(move |_: Message| {
        let log = Arc::clone(&log);
        async move {
            for _ in 0..2 {
                log.lock().unwrap().push(Deadline::current());
                tokio::time::sleep(10 * MS).await;
            }
            Ok::<_, Error<()>>(())
        }
    });
    let service = server(plain()).layer(handler);
    let deadline = within(250 * MS);
    let mut call = Box::pin(call(&service, millis(250)));
    poll_fn(|cx| {
        let polled = call.as_mut().poll(cx);
        assert_eq!(Deadline::current(), None, "between two polls");
        polled
    })
    .await
    .unwrap();
    assert_eq!(*seen.lock().unwrap(), [deadline, deadline]);
}

#[tokio::test(start_paused = true)]
async fn shortest_of_header_maximum_and_existing_deadline_applies() {
    let (inner, _, log) = recording_probe();
    let config = plain().max(2 * SECOND).default_time(SECOND);
    let service = server(config).layer(inner);
    let far = Deadline::within(9 * SECOND);
    let near = Deadline::within(SECOND / 2);
    for (message, around, left) in [
        (millis(300), None, 300 * MS),
        (millis(300_000), None, 2 * SECOND),
        (millis("9999999999999999999"), None, 2 * SECOND),
        (Message::default(), None, SECOND),
        (millis("soon"), None, SECOND),
        (millis(300).holding(far), Some(far), 300 * MS),
        (millis(1500).holding(near), None, SECOND / 2),
        (millis(1500), Some(near), SECOND / 2),
        (Message::default().holding(far), Some(near), SECOND / 2),
        (Message::default().holding(near), Some(far), SECOND / 2),
    ] {
        let called = call(&service, message.clone());
        let around = around.unwrap_or(Deadline::NEVER);
        around.scope(called).await.unwrap();
        let seen = log.last();
        assert_eq!(
            seen.message.deadline(),
            within(left),
            "{message:?} {around:?}"
        );
        assert_eq!(seen.current, within(left), "{message:?} {around:?}");
    }
}

#[test]
fn request_without_a_header_has_only_the_server_maximum() {
    let (inner, _, log) = recording_probe();
    let service = server(plain()).layer(inner);
    for message in [Message::default(), millis(""), grpc("-1S")] {
        assert!(block_on(call(&service, message)).is_ok());
        let seen = log.last();
        assert_eq!((seen.message.deadline(), seen.current), (None, None));
    }
    let (inner, _, log) = recording_probe();
    let bounded = server(plain().max(SECOND)).layer(inner);
    assert!(block_on(call(&bounded, Message::default())).is_ok());
    assert!(
        log.last().current.is_some(),
        "a missing header does not avoid the maximum"
    );
}

#[tokio::test(start_paused = true)]
async fn shortest_valid_value_counts() {
    let (inner, _, log) = recording_probe();
    let service = server(plain()).layer(inner);
    let several = millis("x")
        .with("x-request-timeout-ms", "700")
        .with("x-request-timeout-ms", "300")
        .with("x-request-timeout-ms", "+1")
        .with("x-request-timeout-ms", "500")
        .with("grpc-timeout", "400m")
        .with("grpc-timeout", "200");
    call(&service, several).await.unwrap();
    assert_eq!(log.last().current, within(300 * MS));

    let mut flood = millis(250);
    for value in 0..10_000_u32 {
        flood = flood.with("grpc-timeout", value.to_le_bytes());
    }
    call(&service, flood).await.unwrap();
    assert_eq!(log.last().current, within(250 * MS));
}

#[tokio::test(start_paused = true)]
async fn only_configured_formats_are_read() {
    let (inner, _, log) = recording_probe();
    let named = Format::millis(Field::new("x-left").unwrap());
    let layer = server(plain()).formats([named, Format::GRPC_TIMEOUT]);
    let service = layer.layer(inner);
    let message = millis(1).with("x-left", "500").with("grpc-timeout", "1S");
    call(&service, message).await.unwrap();
    assert_eq!(log.last().current, within(SECOND / 2));
    call(&service, millis(0)).await.unwrap();
    assert_eq!(log.last().current, None);
}

#[tokio::test(start_paused = true)]
async fn expired_request_is_rejected_before_the_inner_call() {
    let (inner, watch, _) = recording_probe();
    let service = server(plain()).layer(inner);
    let passed = Deadline::at(Instant::now());
    for (message, around) in [
        (millis(0), Deadline::NEVER),
        (grpc("0n"), Deadline::NEVER),
        (
            millis(9000).with("grpc-timeout", "00000000H"),
            Deadline::NEVER,
        ),
        (millis(9000).holding(passed), Deadline::NEVER),
        (Message::default(), passed),
    ] {
        let rejection = rejection(around.scope(call(&service, message)).await);
        assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(rejection.layer(), "api");
    }
    assert_eq!(watch.calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn time_starts_at_the_call_and_not_at_the_first_poll() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::hang());
    let mut service = server(plain()).layer(inner);
    let arrived = Instant::now();
    let ready = tower::ServiceExt::ready(&mut service).await.unwrap();
    let kept = tower::Service::call(ready, millis(250));
    tokio::time::advance(200 * MS).await;
    let rejection = rejection(kept.await);
    assert_eq!(rejection.executed(), Executed::Unknown);
    assert!(arrived.elapsed() <= 251 * MS, "{:?}", arrived.elapsed());
}

#[test]
fn invalid_settings_are_rejected_and_the_old_ones_stay() {
    let zero = [
        (
            plain().max(Duration::ZERO),
            "max is 0ns, but must be above zero",
        ),
        (
            plain().default_time(Duration::ZERO),
            "default_time is 0ns, but must be above zero",
        ),
    ];
    let layer = server(plain().max(SECOND));
    for (config, sent) in zero {
        let error = DeadlineServerLayer::new("api", config.clone()).unwrap_err();
        assert_eq!(error.to_string(), sent);
        assert!(layer.handle().reconfigure(config).is_err());
    }
    assert_eq!(layer.handle().config(), plain().max(SECOND));
}

#[test]
fn duration_is_a_config_with_that_default_time() {
    let layer = DeadlineServerLayer::new("api", SECOND).unwrap();
    assert_eq!(layer.handle().config(), plain().default_time(SECOND));
    layer.handle().reconfigure(2 * SECOND).unwrap();
    assert_eq!(layer.handle().config(), plain().default_time(2 * SECOND));
    assert!(DeadlineServerLayer::new("api", Duration::ZERO).is_err());
    assert!(
        DeadlineServerConfig::from(Duration::ZERO)
            .validate()
            .is_err()
    );
}

#[test]
fn inner_service_is_accessible() {
    let mut service = server(plain()).layer(1);
    *service.get_mut() += 1;
    assert_eq!(*service.get_ref(), 2);
    assert_eq!(service.into_inner(), 2);
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_to_new_calls_of_all_services() {
    let (inner, watch, log) = recording_probe();
    watch.otherwise(Act::answer().after(SECOND));
    let layer = server(plain());
    let services = [layer.layer(inner.clone()), layer.clone().layer(inner)];
    let before = services[0].clone();
    let mut before = Box::pin(call(&before, Message::default()));
    assert!(
        poll_fn(|cx| Poll::Ready(before.as_mut().poll(cx)))
            .await
            .is_pending()
    );

    let nano = Duration::from_nanos(1);
    layer.handle().reconfigure(plain().max(nano)).unwrap();
    for service in &services {
        let rejection = rejection(call(service, Message::default()).await);
        assert_eq!(rejection.limit_and_elapsed().unwrap().0, nano);
    }
    assert!(before.await.is_ok());
    assert_eq!(log.all().len(), 3);
}
