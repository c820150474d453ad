//! Active checks.

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use http::{Request, Response};
use mainstay::balance::{
    ActiveCheck, Balance, BalanceConfig, BalanceHandle, BalanceLayer, BaseUrl, Endpoint,
};
use mainstay::stack::Registry;
use mainstay::status::Health;
use test_support::{Events, MS, SECOND, runtime};
use tokio::net::TcpListener;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{BoxError, ServiceExt, service_fn};

use crate::fixtures::{
    Act, Fleet, Pool, Replica, WORKS, boxed, ejected, failed, in_turn, is_degraded, paced, pool,
};

/// Returns a pool that sends its calls to one fleet, and its checks to another.
pub(crate) fn checked(calls: &Fleet, checks: &Fleet, tiers: &[u8]) -> Pool {
    let endpoints = tiers.iter().enumerate().map(|(number, tier)| {
        let both = [calls, checks].map(|fleet| fleet.service(number));
        let service = service_fn(move |request: Request<String>| {
            both[usize::from(request.uri() == "/ready")]
                .clone()
                .oneshot(request)
        });
        Endpoint::new(format!("e{number}"), Replica::new(service)).tier(*tier)
    });
    let check = ActiveCheck::http("/ready").unwrap();
    pool(endpoints).active_check(check).unwrap()
}

fn errors(handle: &BalanceHandle) -> Vec<Option<String>> {
    let all = handle.snapshot().into_iter();
    all.map(|it| it.check_error().map(str::to_owned)).collect()
}

#[tokio::test(start_paused = true)]
async fn rolling_restart_fails_no_call() {
    for tiers in [[0, 0, 0], [0, 1, 1]] {
        let [calls, checks] = [(); 2].map(|()| Fleet::new([WORKS; 3]));
        let pool = checked(&calls, &checks, &tiers);
        let client = boxed(pool.clone());
        for number in 0..3 {
            for (call, check) in [
                (WORKS, Act::Status(503)),
                (Act::Refuses, Act::Refuses),
                (WORKS, WORKS),
            ] {
                calls.set([number], call);
                checks.set([number], check);
                assert_eq!(failed(&paced(&client, 110, 20).await), 0);
            }
        }
        assert!(!is_degraded(&pool.handle()).await);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_endpoint_gets_no_probes_and_returns_without_one() {
    for act in [Act::Refuses, Act::Hangs, Act::Status(500)] {
        let [calls, checks] = [(); 2].map(|()| Fleet::new([WORKS; 2]));
        let pool = checked(&calls, &checks, &[0, 1]);
        let client = boxed(pool.clone());
        paced(&client, 10, 10).await;
        calls.set([0], Act::Refuses);
        checks.set([0], act);
        assert_eq!(failed(&paced(&client, 1200, 100).await), 5);
        assert!(is_degraded(&pool.handle()).await);
        calls.set([0], WORKS);
        checks.set([0], WORKS);
        sleep(15 * SECOND).await;
        assert_eq!(in_turn(&client, 20).await, [Some(0); 20]);
    }
}

#[tokio::test(start_paused = true)]
async fn health_state_changes_at_the_threshold() {
    let [calls, checks] = [(); 2].map(|()| Fleet::new([WORKS; 2]));
    let pool = checked(&calls, &checks, &[0, 0]);
    sleep(500 * MS).await;
    let error = Act::Status(404);
    for (act, expected) in [
        (error, None),
        (WORKS, None),
        (error, None),
        (error, Some("status 404")),
        (WORKS, Some("status 404")),
        (WORKS, None),
        (Act::Status(503), Some("not ready")),
    ] {
        checks.set([0], act);
        sleep(SECOND).await;
        assert_eq!(errors(&pool.handle())[0].as_deref(), expected);
    }
    assert_eq!(checks.counts(), [8, 8]);
}

#[tokio::test(start_paused = true)]
async fn passing_checks_do_not_hide_failing_calls() {
    let calls = Fleet::new([Act::Status(500), WORKS]);
    let pool = checked(&calls, &Fleet::new([WORKS; 2]), &[0, 1]);
    let client = boxed(pool.clone());
    assert!(failed(&paced(&client, 600, 100).await) < 12);
    calls.set([0], WORKS);
    paced(&client, 400, 100).await;
    assert_eq!(ejected(&pool.handle()), [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn checks_that_fail_everywhere_are_ignored() {
    let (events, calls) = (Events::capture(), Fleet::new([WORKS; 3]));
    let pool = checked(&calls, &Fleet::new([Act::Status(404); 3]), &[0, 0, 1]);
    sleep(SECOND).await;
    assert_eq!(failed(&paced(&boxed(pool.clone()), 200, 50).await), 0);
    let counts = calls.counts();
    assert!(counts[0] > 70 && counts[1] > 70 && counts[2] == 0);
    assert!(is_degraded(&pool.handle()).await);
    let lines = events.fields().into_iter();
    assert_eq!(lines.filter(|it| it.contains("all checks")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn hung_or_panicking_check_delays_no_other() {
    let asked = Arc::new(Mutex::new([0; 3]));
    let log = Arc::clone(&asked);
    let check = ActiveCheck::new(move |number: usize| {
        log.lock().unwrap()[number] += 1;
        async move {
            assert_ne!(number, 0, "a broken check");
            sleep(if number == 1 { 60 * SECOND } else { MS }).await;
            Ok::<_, BoxError>(true)
        }
    });
    let endpoint = |number: usize| Endpoint::new(number.to_string(), number);
    let pool = Balance::new("stock", [endpoint(2)], BalanceConfig::default()).unwrap();
    let pool = pool.active_check(check.timeout(4500 * MS)).unwrap();
    pool.replace((0..3).map(endpoint)).unwrap();
    sleep(9700 * MS).await;
    let handle = pool.handle();
    let expected = [Some("a panic".into()), Some("timed out".into()), None];
    assert_eq!(errors(&handle), expected);
    drop(pool);
    sleep(10 * SECOND).await;
    assert_eq!(*asked.lock().unwrap(), [10, 2, 10]);
}

#[test]
fn checks_start_with_a_runtime_and_end_with_it() {
    let checks = Fleet::new([Act::Refuses, WORKS]);
    let pool = checked(&Fleet::new([WORKS; 2]), &checks, &[0, 0]);
    for _ in 0..2 {
        runtime().block_on(async {
            assert_eq!(ejected(&pool.handle()), [0; 0]);
            in_turn(&boxed(pool.clone()), 2).await;
            assert_eq!(ejected(&pool.handle()), [0]);
        });
    }
}

#[test]
fn invalid_check_is_an_error_that_names_its_setting() {
    let check = || ActiveCheck::<Replica>::http("/").unwrap();
    let fleet = Fleet::new([WORKS]);
    for (check, field) in [
        (check().interval(9 * MS), Some("interval")),
        (check().interval(10 * MS).timeout(3600 * SECOND), None),
        (check().timeout(3601 * SECOND), Some("timeout")),
        (check().threshold(0), Some("threshold")),
        (check().threshold(u32::MAX), None),
    ] {
        let error = fleet.pool().active_check(check).err();
        assert_eq!(error.map(|error| error.field()), field);
    }
    let once = fleet.pool().active_check(check()).unwrap();
    once.active_check(check()).unwrap_err();
    for path in ["", "ready", "/a b", "http://a.test/ready"] {
        let error = ActiveCheck::<Replica>::http(path).unwrap_err();
        assert_eq!(error.field(), "path");
    }
}

#[tokio::test(start_paused = true)]
async fn check_of_a_url_has_its_prefix() -> Result<(), BoxError> {
    let urls = || [Endpoint::url("http://a.test/v2/").unwrap()];
    let layer = || BalanceLayer::http("stock", urls(), BalanceConfig::default());
    let client =
        service_fn(async |request: Request<()>| Err::<Response<()>, _>(request.uri().to_string()));
    let own = ActiveCheck::new(async |base: BaseUrl| Err(format!("{base}/ready")));
    for check in [ActiveCheck::http_via(client, "/ready")?, own] {
        let layer = layer()?.active_check(check)?;
        sleep(MS).await;
        let expected = Some("http://a.test/v2/ready".into());
        assert_eq!(errors(&layer.handle()), [expected]);
    }
    Ok(())
}

fn often<S>(check: ActiveCheck<S>) -> ActiveCheck<S> {
    check.interval(10 * MS)
}

async fn until_errors_are(handle: &BalanceHandle, expected: [Option<&str>; 2]) {
    let wait = async {
        while errors(handle) != expected.map(|it| it.map(str::to_owned)) {
            yield_now().await;
        }
    };
    let waited = timeout(30 * SECOND, wait).await;
    assert!(waited.is_ok(), "{:?}", errors(handle));
}

#[tokio::test]
async fn draining_http_server_leaves_the_rotation() -> Result<(), BoxError> {
    let healths = [(); 2].map(|()| Health::new(&Registry::new()));
    let mut urls = Vec::new();
    for health in &healths {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        urls.push(Endpoint::url(format!("http://{}", listener.local_addr()?))?);
        tokio::spawn(axum::serve(listener, health.probes()).into_future());
    }
    let client = reqwest::Client::builder().no_proxy().build()?;
    let check = often(ActiveCheck::reqwest(client, "/health/ready")?);
    let layer = BalanceLayer::http("stock", urls, BalanceConfig::default())?.active_check(check)?;
    healths[0].drain();
    until_errors_are(&layer.handle(), [Some("not ready"), None]).await;
    Ok(())
}

/// Starts a tonic server, with a health service if there is a `Health`.
fn tonic_server(health: Option<&Health>) -> Result<Channel, BoxError> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let url = format!("http://{}", incoming.local_addr()?);
    let service = health.map(|health| health.grpc(&["shop.Stock"]));
    let server = Server::builder().add_optional_service(service);
    tokio::spawn(server.serve_with_incoming(incoming));
    Ok(Channel::from_shared(url)?.connect_lazy())
}

#[tokio::test]
async fn draining_tonic_server_leaves_the_rotation() -> Result<(), BoxError> {
    let health = Health::new(&Registry::new());
    let channels = [tonic_server(Some(&health))?, tonic_server(None)?];
    let checked = |service| {
        let named = |(name, channel): (_, &Channel)| Endpoint::new(name, channel.clone());
        let endpoints = ["a", "b"].into_iter().zip(&channels).map(named);
        let check = often(ActiveCheck::grpc(service));
        Balance::grpc("stock", endpoints, BalanceConfig::default())?.active_check(check)
    };
    let (whole, stock, other) = (checked("")?, checked("shop.Stock")?, checked("other")?);
    until_errors_are(&other.handle(), [Some("NotFound: unknown service"), None]).await;

    let mut client = HealthClient::new(channels[0].clone());
    let watch = client.watch(HealthCheckRequest::default()).await?;
    let mut changes = watch.into_inner();
    let mut next = async || changes.message().await.unwrap().unwrap().status();
    assert_eq!(next().await, ServingStatus::Serving);
    assert_eq!(errors(&stock.handle()), [None, None]);
    health.drain();
    assert_eq!(next().await, ServingStatus::NotServing);
    for pool in [whole, stock] {
        until_errors_are(&pool.handle(), [Some("not ready"), None]).await;
    }
    Ok(())
}

#[tokio::test]
async fn watch_does_not_delay_a_graceful_shutdown() -> Result<(), BoxError> {
    let health = Health::new(&Registry::new());
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let channel = Channel::from_shared(format!("http://{}", incoming.local_addr()?))?;
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let router = Server::builder().add_service(health.grpc(&[]));
    let server = tokio::spawn(router.serve_with_incoming_shutdown(incoming, stopped.map(drop)));
    let mut client = HealthClient::new(channel.connect_lazy());
    let mut watches = Vec::new();
    for service in ["", "other"].map(str::to_owned) {
        watches.push(client.watch(HealthCheckRequest { service }).await?);
    }
    health.drain();
    drop(stop);
    timeout(30 * SECOND, server).await???;
    let expected = [ServingStatus::NotServing, ServingStatus::ServiceUnknown];
    for (watch, expected) in watches.into_iter().zip(expected) {
        let (mut changes, mut last) = (watch.into_inner(), None);
        while let Some(change) = changes.message().await? {
            last = Some(change.status());
        }
        assert_eq!(last, Some(expected));
    }
    Ok(())
}

#[tokio::test]
async fn error_of_a_check_has_its_cause_and_no_query() -> Result<(), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let urls = [Endpoint::url(format!("http://{}", listener.local_addr()?))?];
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let client = reqwest::Client::builder().no_proxy().build()?;
    let check = ActiveCheck::reqwest(client, "/ready?key=secret")?.timeout(30 * SECOND);
    let layer = BalanceLayer::http("stock", urls, BalanceConfig::default())?.active_check(check)?;
    while errors(&layer.handle()) == [None] {
        yield_now().await;
    }
    let error = errors(&layer.handle()).remove(0).unwrap();
    assert!(error.contains("connection"), "{error}");
    assert!(!error.contains("secret"), "{error}");
    Ok(())
}
