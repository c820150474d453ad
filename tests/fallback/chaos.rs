//! The faults, their shares and their end.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use http::{Request, Response};
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::stack::{PerKeyLayer, Stack};
use mainstay::{Executed, Kind, Ratio, StackError as _, error};
use test_support::{MS, SECOND, rejection};
use tokio::time::{Instant, sleep, timeout};
use tower::limit::ConcurrencyLimitLayer;
use tower::{BoxError, Layer as _, Service as _, ServiceExt as _, service_fn};

use crate::fixtures::{Act, Client, Script, Shop, get, kind, request};

pub(crate) fn layer(config: ChaosConfig) -> ChaosLayer<fn() -> Response<String>> {
    let busy = || Response::builder().status(503).body(String::new()).unwrap();
    ChaosLayer::with_response("shop", config, busy as fn() -> _).unwrap()
}

fn on() -> ChaosConfig {
    ChaosConfig::default().enabled(true)
}

fn percent(percent: u8) -> Ratio {
    Ratio::percent(percent).unwrap()
}

fn client(layer: &ChaosLayer<fn() -> Response<String>>, act: Act) -> (Client, Script) {
    let service = Script::new([act]);
    let client = (layer, error::layer()).layer(service.clone());
    (Client::new(client), service)
}

/// Returns the fault of each call.
fn faults(config: ChaosConfig, calls: usize) -> Vec<&'static str> {
    let runs = AtomicU32::new(0);
    let inner = service_fn(|()| ready(Ok::<_, BoxError>(runs.fetch_add(1, Ordering::Relaxed))));
    let layer = ChaosLayer::with_response("a", config, || u32::MAX).unwrap();
    let mut service = layer.layer(inner);
    let fault = |_| {
        let before = runs.load(Ordering::Relaxed);
        let result = service.call(()).now_or_never();
        match (result, runs.load(Ordering::Relaxed) > before) {
            (None, false) => "hang",
            (None, true) => "delay",
            (Some(Err(_)), false) => "fail",
            (Some(Err(_)), true) => "lose_response",
            (Some(Ok(_)), false) => "respond",
            (Some(Ok(_)), true) => "none",
        }
    };
    (0..calls).map(fault).collect()
}

fn mixed() -> ChaosConfig {
    let config = on().fail(percent(1)).hang(percent(2)).delay(percent(5));
    config.lose_response(percent(10)).respond(percent(30))
}

#[tokio::test(start_paused = true)]
async fn each_fault_gets_its_share_of_the_calls() {
    let mut counts = BTreeMap::<_, f64>::new();
    for fault in faults(mixed().seed(1), 100_000) {
        *counts.entry(fault).or_default() += 1.0;
    }
    let shares = [("fail", 0.01), ("hang", 0.02), ("delay", 0.05)];
    let more = [("lose_response", 0.1), ("respond", 0.3), ("none", 0.52)];
    for (fault, share) in shares.into_iter().chain(more) {
        let expected: f64 = 100_000.0 * share;
        let deviations = (counts[fault] - expected) / (expected * (1.0 - share)).sqrt();
        println!("{fault}: {} calls, {deviations:.1}", counts[fault]);
        assert!(deviations.abs() < 3.0, "{counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn same_seed_gives_the_same_faults() {
    let seeded = |seed| faults(mixed().seed(seed), 200);
    assert_eq!(seeded(0), seeded(0));
    assert_ne!(seeded(0), seeded(u32::MAX));
    assert_ne!(faults(mixed(), 200), faults(mixed(), 200));
}

#[tokio::test(start_paused = true)]
async fn layer_does_nothing_until_it_is_enabled() {
    let all = faults(mixed().enabled(false), 1000);
    assert!(all.iter().all(|fault| *fault == "none"));
    let config = ChaosConfig::default().fail(Ratio::ONE);
    assert_eq!(faults(config, 1), ["none"]);
}

#[tokio::test(start_paused = true)]
async fn rejection_shows_whether_the_request_has_run() {
    for (config, executed, requests) in [
        (on().fail(Ratio::ONE), Executed::No, 0),
        (on().hang(Ratio::ONE), Executed::No, 0),
        (on().lose_response(Ratio::ONE), Executed::Unknown, 1),
    ] {
        let (client, service) = client(&layer(config), Act::Status(200));
        let fault = rejection(client.oneshot(get()).await);
        assert_eq!((fault.kind(), fault.executed()), (Kind::Injected, executed));
        assert!(fault.to_string().contains("injected"));
        assert_eq!(service.requests(), requests);
    }
    let (client, _) = client(&layer(on().lose_response(Ratio::ONE)), Act::Refuses);
    let real = client.oneshot(get()).await.unwrap_err();
    assert!(real.rejection().is_none(), "a real error stays");
}

#[tokio::test(start_paused = true)]
async fn delay_is_added_to_the_time_of_the_service() {
    for (jitter, range) in [(0, 6000..=6000), (40, 4000..=6000), (100, 1000..=6000)] {
        let config = on().delay(Ratio::ONE).delay_time(5 * SECOND).seed(1);
        let (client, _) = client(&layer(config.delay_jitter(percent(jitter))), Act::Slow);
        let mut times = Vec::new();
        for _ in 0..50 {
            let start = Instant::now();
            client.clone().oneshot(get()).await.unwrap();
            times.push(start.elapsed().as_millis());
        }
        assert!(times.iter().all(|time| range.contains(time)), "{times:?}");
        assert!(times.iter().any(|time| *time < range.start() + 500));
    }
}

#[tokio::test(start_paused = true)]
async fn faults_end_by_themselves_and_can_start_again() {
    let layer = layer(on().fail(Ratio::ONE).lasts(60 * SECOND));
    let (client, _) = client(&layer, Act::Status(200));
    for _ in 0..2 {
        sleep(59_999 * MS).await;
        client.clone().oneshot(get()).await.unwrap_err();
        sleep(MS).await;
        client.clone().oneshot(get()).await.unwrap();
        layer.handle().reconfigure(layer.handle().config()).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn held_calls_end_when_the_faults_do() {
    let endless = on().delay(Ratio::ONE).delay_time(Duration::MAX);
    for config in [on().hang(Ratio::ONE), endless] {
        let (layer, start) = (layer(config.clone().lasts(2500 * MS)), Instant::now());
        let (client, _) = client(&layer, Act::Status(200));
        drop(client.clone().oneshot(get()).await);
        assert_eq!(start.elapsed(), 2500 * MS);

        let handle = layer.handle();
        let config = config.lasts(Duration::MAX);
        for end in [ChaosConfig::default(), on(), on().fail(percent(1))] {
            handle.reconfigure(config.clone()).unwrap();
            let mut call = Box::pin(client.clone().oneshot(get()));
            timeout(1000 * SECOND, &mut call).await.unwrap_err();
            handle.reconfigure(end).unwrap();
            drop(timeout(SECOND, call).await.expect("the call ends"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_key_does_not_start_the_faults_again() -> Result<(), BoxError> {
    let keys = PerKeyLayer::new("hosts", String::clone, 10, |name| {
        let chaos = ChaosLayer::new(name.clone(), ChaosConfig::default())?;
        Stack::plain_client(name).chaos(chaos).build()
    })?;
    keys.handle().reconfigure([on().fail(Ratio::ONE).into()])?;
    let client = keys.layer(service_fn(|_: String| ready(Ok::<_, BoxError>(()))));
    sleep(590 * SECOND).await;
    client.clone().oneshot("early".into()).await.unwrap_err();
    sleep(10 * SECOND).await;
    for key in ["early", "late"] {
        assert!(client.clone().oneshot(key.into()).await.is_ok(), "{key}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_selected_requests_get_faults() {
    let layer = layer(on().fail(Ratio::ONE));
    let layer = layer.only(|request: &Request<String>| request.method() == "GET");
    let client = (layer, error::layer()).layer(Script::new([Act::Status(200)]));
    client.clone().oneshot(get()).await.unwrap_err();
    client.oneshot(request("POST")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn call_that_fails_keeps_no_capacity_of_the_service() {
    let layer = ChaosLayer::new("a", on().fail(Ratio::ONE)).unwrap();
    let inner = service_fn(|()| ready(Ok::<_, BoxError>(())));
    let mut first = (layer, ConcurrencyLimitLayer::new(1)).layer(inner);
    let mut second = first.clone();
    (&mut first).oneshot(()).await.unwrap_err();
    assert!(second.ready().now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn all_layers_of_a_stack_meet_the_faults() {
    for (config, method, rejection, requests) in [
        (on().fail(Ratio::ONE), "POST", Some(Kind::Injected), 0),
        (on().hang(Ratio::ONE), "GET", Some(Kind::Timeout), 0),
        (on().respond(Ratio::ONE), "GET", None, 0),
        (
            on().lose_response(Ratio::ONE),
            "GET",
            Some(Kind::Injected),
            3,
        ),
    ] {
        let shop = Shop::new([Act::Status(200)]);
        shop.part("chaos").reconfigure(config.into()).unwrap();
        let cause = shop.cause(request(method)).await.expect("a fallback");
        assert_eq!(kind(Some(cause)), rejection);
        assert_eq!(shop.service.requests(), requests);
    }
    let shop = Shop::new([Act::Status(200)]);
    let lost = on().lose_response(Ratio::ONE);
    shop.part("chaos").reconfigure(lost.into()).unwrap();
    assert!(shop.cause(request("POST")).await.is_none());
    assert_eq!(shop.service.requests(), 1, "the payment is sent once");
    let calls = (0..50).map(|_| async { kind(shop.cause(get()).await) });
    let kinds = futures::future::join_all(calls).await;
    assert!(kinds.contains(&Some(Kind::CircuitOpen)));
}

#[test]
fn invalid_settings_name_their_field() {
    let over = Ratio::new(0.500_001).unwrap();
    for (config, field) in [
        (on().fail(percent(50)).delay(over), "delay"),
        (on().lasts(Duration::ZERO), "lasts"),
        (on().delay_time(Duration::ZERO), "delay_time"),
        (on().respond(percent(1)), "respond"),
    ] {
        assert_eq!(ChaosLayer::new("a", config).unwrap_err().field(), field);
    }
    ChaosLayer::new("a", on().fail(percent(50)).delay(percent(50))).unwrap();
}
