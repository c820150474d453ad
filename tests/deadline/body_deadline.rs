//! The deadline of a response's body.

use std::sync::{Arc, Mutex};

use mainstay::Deadline;
use mainstay::deadline::{Cover, DeadlineClientConfig, DeadlineServerConfig, HeadOnly};
use mainstay::test_util::{Act, Token};
use test_support::{MS, Message, SECOND};
use tokio::time::Instant;
use tower::Layer;

use crate::fixtures::{call, client, millis, recording_probe, server};

/// Records the deadline and returns it with the response.
#[derive(Clone, Debug, Default)]
struct RecordingCover(Arc<Mutex<Vec<Deadline>>>);

impl Cover<Token> for RecordingCover {
    type Response = (Token, Deadline);

    fn cover(&self, response: Token, deadline: Deadline) -> Self::Response {
        self.0.lock().unwrap().push(deadline);
        (response, deadline)
    }
}

#[tokio::test(start_paused = true)]
async fn body_has_the_deadline_of_the_call() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::answer().after(20 * MS));
    let ends = Deadline::within(250 * MS);
    let layer = server(DeadlineServerConfig::default()).cover(RecordingCover::default());
    let service = layer.trust(|_: &Message| true).layer(inner.clone());
    let (_, deadline) = call(&service, millis(250)).await.unwrap();
    assert_eq!(deadline, ends);

    let ends = Deadline::within(105 * MS);
    let config = DeadlineClientConfig::default().max(100 * MS);
    let service = client(config).cover(RecordingCover::default()).layer(inner);
    let (_, deadline) = call(&service, Message::default()).await.unwrap();
    assert_eq!(deadline, ends);
}

#[tokio::test(start_paused = true)]
async fn cover_trait_gets_calls_without_a_deadline_but_no_errors() {
    let (inner, watch, _) = recording_probe();
    let cover = RecordingCover::default();
    let layer = server(DeadlineServerConfig::default()).cover(cover.clone());
    let service = layer.layer(inner);
    let (_, deadline) = call(&service, Message::default()).await.unwrap();
    assert_eq!(deadline, Deadline::NEVER);

    watch.play([Act::fail(), Act::hang()]);
    assert!(call(&service, millis(250)).await.is_err());
    assert!(call(&service, millis(250)).await.is_err());
    assert!(call(&service, millis(0)).await.is_err());
    assert_eq!(cover.0.lock().unwrap().len(), 1);
}

/// An event stream may last for hours on a server that limits all other responses.
#[tokio::test(start_paused = true)]
async fn server_settings_limit_headers_and_a_sent_time_the_body() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::answer().after(20 * MS));
    let default = DeadlineServerConfig::default().default_time(SECOND);
    let most = DeadlineServerConfig::default().max(SECOND);
    let envoy = "x-envoy-expected-rq-timeout-ms";
    let far = Deadline::within(9 * SECOND);
    for config in [default, most] {
        let layer = server(config).cover(RecordingCover::default());
        let service = layer.trust(|_: &Message| true).layer(inner.clone());
        for (message, ends) in [
            (Message::default(), Deadline::NEVER),
            (millis("soon"), Deadline::NEVER),
            (Message::default().with(envoy, "0"), Deadline::NEVER),
            (Message::default().holding(far), far),
            (millis(250), Deadline::within(250 * MS)),
            (
                Message::default().with(envoy, "250"),
                Deadline::within(250 * MS),
            ),
        ] {
            let started = Instant::now();
            let (_, deadline) = call(&service, message.clone()).await.unwrap();
            // The deadline starts at the call, so compare it with the start and not with the
            // present.
            let late = started.elapsed();
            let expected = match ends.instant() {
                Some(_) if ends != far => Deadline::at(started + 250 * MS),
                _ => ends,
            };
            assert_eq!(deadline, expected, "{message:?} after {late:?}");
        }
        watch.play([Act::hang()]);
        let started = Instant::now();
        assert!(call(&service, Message::default()).await.is_err());
        assert!(
            (SECOND..=SECOND + MS).contains(&started.elapsed()),
            "the head"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_response_headers_are_limited_by_default() {
    let (inner, _, _) = recording_probe();
    let layer = server(DeadlineServerConfig::default()).cover(HeadOnly);
    let response = call(&layer.layer(inner), millis(250)).await.unwrap();
    tokio::time::sleep(SECOND).await;
    assert_eq!(response.id(), 1, "untouched");
}
