//! The client layer: the time it sends, and the calls it rejects.

use std::time::Duration;

use futures::executor::block_on;
use mainstay::context::Field;
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer, Format};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, Message, NS, SECOND, rejection};
use tower::Layer;

use crate::fixtures::{call, client, grpc, millis, recording_probe};

/// Returns the next shorter duration.
fn less(time: Duration) -> Duration {
    time.saturating_sub(NS)
}

/// The default settings, with a margin of 5 ms.
fn plain() -> DeadlineClientConfig {
    DeadlineClientConfig::default()
}

fn fields(seen: &Message) -> Vec<(&str, &str)> {
    seen.fields()
}

#[tokio::test(start_paused = true)]
async fn shortest_limit_is_sent_in_one_field() {
    let (inner, _, log) = recording_probe();
    let service = client(plain().max(100 * MS)).layer(inner);
    let in_50 = Deadline::within(50 * MS);
    let in_80 = Deadline::within(80 * MS);
    for (message, around, expected) in [
        (Message::default(), None, "100"),
        (Message::default(), Some(in_50), "45"),
        (Message::default().holding(in_50), None, "45"),
        (Message::default().holding(in_80), Some(in_50), "45"),
        (Message::default().holding(in_50), Some(in_80), "45"),
        (millis(40), Some(in_50), "40"),
        (millis(9000), Some(in_50), "45"),
        (millis(9000), None, "100"),
        (millis(60).with("x-request-timeout-ms", "30"), None, "30"),
        (
            millis("what").with("x-request-timeout-ms", "+1"),
            None,
            "100",
        ),
    ] {
        let around = around.unwrap_or(Deadline::NEVER);
        let called = around.scope(call(&service, message.clone()));
        called.await.unwrap();
        let seen = log.last().message;
        assert_eq!(
            fields(&seen),
            [("x-request-timeout-ms", expected)],
            "{message:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn fields_of_other_formats_are_removed() {
    let (inner, _, log) = recording_probe();
    let forwarded = grpc("9H")
        .with("x-envoy-expected-rq-timeout-ms", "900000")
        .with("x-request-timeout-ms", "900000")
        .with("accept", "all");
    let left = Deadline::within(105 * MS);
    let service = client(plain()).layer(inner.clone());
    call(&service, forwarded.clone().holding(left))
        .await
        .unwrap();
    let seen = log.last().message;
    assert_eq!(
        fields(&seen),
        [("accept", "all"), ("x-request-timeout-ms", "100")]
    );

    let in_grpc = client(plain()).formats([Format::GRPC_TIMEOUT]);
    let service = in_grpc.layer(inner);
    call(&service, forwarded.clone().holding(left))
        .await
        .unwrap();
    let seen = log.last().message;
    assert_eq!(
        fields(&seen),
        [("accept", "all"), ("grpc-timeout", "100000u")]
    );
}

#[test]
fn call_without_a_deadline_sends_no_field() {
    let (inner, _, log) = recording_probe();
    let service = client(plain()).layer(inner);
    let other = Message::default()
        .with("x-envoy-expected-rq-timeout-ms", "5")
        .with("grpc-timeout", "1S")
        .with("x-request-timeout-ms", "soon");
    for message in [
        Message::default(),
        other,
        Message::default().holding(Deadline::NEVER),
    ] {
        assert!(block_on(call(&service, message.clone())).is_ok());
        let seen = log.last();
        assert_eq!(fields(&seen.message), [], "{message:?}");
        assert_eq!(seen.message.deadline(), message.deadline());
        assert_eq!(seen.current, None);
    }
}

#[test]
fn malformed_field_with_a_custom_name_is_removed() {
    let (inner, _, log) = recording_probe();
    let named = Format::millis(Field::new("x-left").unwrap());
    let service = client(plain()).formats([named]).layer(inner);
    let message = Message::default().with("x-left", "soon");
    assert!(block_on(call(&service, message)).is_ok());
    assert_eq!(fields(&log.last().message), []);
}

#[tokio::test(start_paused = true)]
async fn time_is_sent_in_each_configured_format() {
    let (inner, _, log) = recording_probe();
    let named = Format::millis(Field::new("x-left").unwrap());
    let formats = [Format::GRPC_TIMEOUT, named, Format::ENVOY_EXPECTED];
    let service = client(plain().margin(Duration::ZERO))
        .formats(formats)
        .layer(inner);
    let left = Deadline::within(1500 * Duration::from_micros(1));
    let message = millis(7).with("x-left", "2").holding(left);
    call(&service, message).await.unwrap();
    let seen = log.last().message;
    let expected = [
        ("grpc-timeout", "1500000n"),
        ("x-left", "1"),
        ("x-envoy-expected-rq-timeout-ms", "1"),
    ];
    assert_eq!(fields(&seen), expected);

    let little = Message::default().holding(Deadline::within(less(MS)));
    let rejection = rejection(call(&service, little).await);
    assert_eq!(
        rejection.executed(),
        Executed::No,
        "two of the three formats cannot express it"
    );
}

#[tokio::test(start_paused = true)]
async fn layer_without_formats_still_limits_the_call() {
    let (inner, _, log) = recording_probe();
    let service = client(plain()).formats([]).layer(inner);
    let left = Deadline::within(SECOND);
    call(&service, millis(1).holding(left)).await.unwrap();
    let seen = log.last();
    assert_eq!((fields(&seen.message), seen.current), (vec![], Some(left)));
}

#[tokio::test(start_paused = true)]
async fn call_without_enough_time_is_rejected_and_not_made() {
    let (inner, watch, _) = recording_probe();
    let layer = client(plain());
    let service = layer.layer(inner);
    for left in [Duration::ZERO, NS, 5 * MS, less(6 * MS)] {
        let message = Message::default().holding(Deadline::within(left));
        let rejection = rejection(call(&service, message).await);
        assert_eq!(rejection.kind(), Kind::DeadlineExceeded, "{left:?}");
        assert_eq!(rejection.executed(), Executed::No, "{left:?}");
        assert_eq!(rejection.layer(), "db");
    }
    assert_eq!(
        rejection(call(&service, millis(0)).await).executed(),
        Executed::No
    );
    assert_eq!(watch.calls(), 0);

    let message = Message::default().holding(Deadline::within(6 * MS));
    assert!(call(&service, message).await.is_ok());

    layer.handle().reconfigure(plain().min(10 * MS)).unwrap();
    for (left, is_made) in [(less(15 * MS), false), (15 * MS, true)] {
        let message = Message::default().holding(Deadline::within(left));
        assert_eq!(call(&service, message).await.is_ok(), is_made, "{left:?}");
    }
    assert_eq!(watch.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn inner_request_and_task_have_the_call_deadline() {
    let (inner, _, log) = recording_probe();
    let service = client(plain().max(100 * MS)).layer(inner);
    for (held, ends) in [
        (Deadline::NEVER, 105 * MS),
        (Deadline::within(SECOND), 105 * MS),
        (Deadline::within(60 * MS), 60 * MS),
    ] {
        call(&service, Message::default().holding(held))
            .await
            .unwrap();
        let seen = log.last();
        let ends = Some(Deadline::within(ends));
        assert_eq!((seen.message.deadline(), seen.current), (ends, ends));
    }
}

#[tokio::test(start_paused = true)]
async fn largest_settings_do_not_overflow() {
    for (margin, max) in [
        (Duration::ZERO, less(Duration::MAX)),
        (Duration::MAX, less(Duration::MAX)),
        (Duration::MAX, Duration::from_millis(u64::MAX)),
    ] {
        let (inner, _, log) = recording_probe();
        let service = client(plain().margin(margin).max(max)).layer(inner);
        assert!(call(&service, Message::default()).await.is_ok());
        // A setting above 584 years is no limit.
        assert_eq!(fields(&log.last().message), [], "{max:?}");
    }
    let (inner, _, log) = recording_probe();
    let years = 100 * 365 * 24 * 3600 * SECOND;
    let layer = client(plain().margin(Duration::MAX).max(years));
    let service = layer.formats([Format::GRPC_TIMEOUT]).layer(inner);
    assert!(call(&service, Message::default()).await.is_ok());
    assert_eq!(fields(&log.last().message), [("grpc-timeout", "52560000M")]);
    assert_eq!(
        log.last().current,
        None,
        "the end is beyond the range of the clock"
    );
}

#[test]
fn inner_service_is_accessible() {
    let mut service = client(plain()).layer(1);
    *service.get_mut() += 1;
    assert_eq!(*service.get_ref(), 2);
    assert_eq!(service.into_inner(), 2);
}

#[test]
fn invalid_settings_are_rejected_and_the_old_ones_stay() {
    let layer = client(plain().max(SECOND));
    let wrong = [
        (
            plain().max(Duration::ZERO),
            "max is 0ns, but must be above zero",
        ),
        (
            plain().max(MS).min(2 * MS),
            "min is 2ms, but must be at most `max`; `max` is 1ms",
        ),
    ];
    for (config, sent) in wrong {
        let error = DeadlineClientLayer::new("db", config.clone()).unwrap_err();
        assert_eq!(error.to_string(), sent);
        assert!(layer.handle().reconfigure(config).is_err());
    }
    assert_eq!(layer.handle().config(), plain().max(SECOND));
    layer.handle().reconfigure(plain().max(MS).min(MS)).unwrap();
}
