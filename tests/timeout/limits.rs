//! The source of the limit, how it changes, and its form in a configuration file.

use std::convert::Infallible;
use std::time::Duration;

use futures::executor::block_on;
use mainstay::error;
use mainstay::test_util::{Act, Probe, Token};
use mainstay::timeout::{Limit, TimeoutConfig, TimeoutLayer};
use test_support::{NS, SECOND, rejection};
use tokio::time::Instant;
use tower::{Layer, Service, ServiceBuilder, ServiceExt};

use super::{call, hanging, layer, over_probe};

#[tokio::test(start_paused = true)]
async fn limit_can_depend_on_request() {
    let by_millis = |millis: &u64| (*millis > 0).then(|| Duration::from_millis(*millis));
    let mut service = layer(SECOND).limit_by(by_millis).layer(hanging());
    for (request, limit) in [
        (10, Duration::from_millis(10)),
        (5_000, 5 * SECOND),
        (0, SECOND),
    ] {
        let rejection = rejection(service.ready().await.unwrap().call(request).await);
        assert_eq!(rejection.limit_and_elapsed().unwrap().0, limit);
    }
}

#[tokio::test(start_paused = true)]
async fn zero_computed_limit_rejects_pending_calls() {
    let probe = Probe::new();
    let watch = probe.watch();
    let nothing = |_: &Token| Some(Duration::ZERO);
    let mut service = layer(SECOND)
        .limit_by(nothing)
        .layer(error::layer().layer(probe));
    watch.play([Act::answer(), Act::hang()]);
    assert!(
        service
            .ready()
            .await
            .unwrap()
            .call(watch.request())
            .await
            .is_ok()
    );

    let started = Instant::now();
    let rejection = rejection(service.ready().await.unwrap().call(watch.request()).await);
    assert_eq!(rejection.limit_and_elapsed().unwrap().0, Duration::ZERO);
    assert!(started.elapsed() <= Duration::from_millis(1));
}

#[tokio::test(start_paused = true)]
async fn limit_accepts_max_duration_and_one_nanosecond() {
    let (mut service, watch, handle) = over_probe(Duration::MAX);
    assert_eq!(handle.limit(), Duration::MAX);
    watch.otherwise(Act::answer().after(50 * 365 * 24 * 3600 * SECOND));
    assert!(call(&mut service, &watch).await.is_ok());

    watch.otherwise(Act::hang());
    handle
        .reconfigure(TimeoutConfig::default().limit(NS))
        .unwrap();
    assert_eq!(
        rejection(call(&mut service, &watch).await)
            .limit_and_elapsed()
            .unwrap()
            .0,
        NS
    );
}

#[test]
fn zero_configured_limit_is_a_config_error() {
    let zero = TimeoutConfig::default().limit(Duration::ZERO);
    let error = TimeoutLayer::new("db", zero.clone()).unwrap_err();
    assert_eq!(error.to_string(), "limit is 0ns, but must be above zero");
    let (_, _, handle) = over_probe(SECOND);
    assert!(handle.reconfigure(zero).is_err());
    assert_eq!(handle.limit(), SECOND, "the old limit stays");
    assert_eq!(handle.config(), SECOND.into());
}

#[tokio::test(start_paused = true)]
async fn reconfigure_applies_to_new_calls_only() {
    let (mut service, watch, handle) = over_probe(SECOND);
    watch.otherwise(Act::hang());
    let before = service.ready().await.unwrap().call(watch.request());
    handle
        .reconfigure(TimeoutConfig::default().limit(9 * SECOND))
        .unwrap();
    let after = service.ready().await.unwrap().call(watch.request());
    let (before, after) = futures::join!(before, after);
    assert_eq!(rejection(before).limit_and_elapsed().unwrap().0, SECOND);
    assert_eq!(rejection(after).limit_and_elapsed().unwrap().0, 9 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn services_of_cloned_layers_share_settings() {
    let layer = layer(SECOND);
    let services = [layer.layer(hanging()), layer.clone().layer(hanging())];
    layer
        .handle()
        .reconfigure(TimeoutConfig::default().limit(9 * SECOND))
        .unwrap();
    for service in services {
        let rejection = rejection(service.oneshot(()).await);
        assert_eq!(rejection.limit_and_elapsed().unwrap().0, 9 * SECOND);
    }
}

#[test]
fn limit_trait_accepts_custom_type() {
    #[derive(Clone)]
    struct ByLength;
    impl Limit<String> for ByLength {
        fn limit(&self, request: &String) -> Option<Duration> {
            Some(SECOND * u32::try_from(request.len()).unwrap_or(u32::MAX))
        }
    }
    let service = ServiceBuilder::new()
        .layer(layer(SECOND).limit_by(ByLength))
        .layer(error::layer())
        .service_fn(|request: String| async move { Ok::<_, Infallible>(request) });
    assert_eq!(block_on(service.oneshot("abc".into())).unwrap(), "abc");
}

#[test]
fn limit_is_text_and_the_old_form_is_read() {
    let config = TimeoutConfig::from(90 * SECOND);
    let text = serde_json::to_string(&config).unwrap();
    assert_eq!(text, r#"{"limit":"1m 30s","enabled":true}"#);
    for text in [text.as_str(), r#"{ "limit": { "secs": 90, "nanos": 0 } }"#] {
        assert_eq!(serde_json::from_str::<TimeoutConfig>(text).unwrap(), config);
    }
}
