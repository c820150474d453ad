//! Checks, readiness and liveness.

use std::future::{pending, ready};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::Registry;
use mainstay::status::{Check, Health};
use tokio::time::{Instant, sleep, sleep_until};
use tower::BoxError;

use crate::reader::Reader;
use crate::server::Server;

const LIVE: &str = "/status/health/live";
const READY: &str = "/status/health/ready";

/// Longer than the time between two runs of a check, with jitter and time limit.
const RUN: Duration = Duration::from_secs(13);

fn text(code: u16, status: &str) -> (u16, String) {
    (code, format!(r#"{{"status":"{status}"}}"#))
}

#[tokio::test(start_paused = true)]
async fn process_without_checks_is_live_and_ready_until_it_drains() {
    let health = Health::new(&Registry::new());
    let server = Server::nested(&health).await;
    assert_eq!(server.read(READY).await, text(200, "ready"));
    health.drain();
    assert_eq!(server.read(READY).await, text(503, "draining"));
    assert_eq!(server.read(LIVE).await, text(200, "live"));
    assert_eq!(server.get("/status").await.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn only_essential_checks_affect_readiness() {
    let fails = || ready(Err::<(), _>("down"));
    let health = Health::new(&Registry::new()).check("mail", Check::informative(fails));
    let server = Server::nested(&health).await;
    sleep(RUN).await;
    assert_eq!(server.read(READY).await, text(200, "ready"));
    let health = health.check("disk", Check::essential(fails));
    assert_eq!(server.read(READY).await.0, 503);
    sleep(RUN).await;
    assert_eq!(server.read(READY).await, text(503, "failing"));
    drop(health);
}

#[tokio::test(start_paused = true)]
async fn check_runs_on_its_timer_and_not_for_requests() {
    let runs = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&runs);
    let check = Check::essential(move || {
        count.fetch_add(1, Ordering::Relaxed);
        ready(Ok::<_, BoxError>(()))
    });
    let health = Health::new(&Registry::new()).check("disk", check);
    let server = Server::nested(&health).await;
    tokio::task::yield_now().await;
    for _ in 0..20 {
        assert_eq!(server.read(READY).await.0, 200);
    }
    assert!(runs.load(Ordering::Relaxed) <= 2);
    sleep(100 * RUN).await;
    let runs = runs.load(Ordering::Relaxed);
    assert!((100..150).contains(&runs), "{runs} runs in 1300 s");
}

#[tokio::test(start_paused = true)]
async fn check_that_hangs_or_panics_fails_and_harms_nothing() {
    let hangs = || pending::<Result<(), BoxError>>();
    let panics = || -> std::future::Ready<Result<(), BoxError>> { panic!("a bug") };
    let health = Health::new(&Registry::new())
        .check("hangs", Check::essential(hangs))
        .check("panics", Check::informative(panics))
        .check("works", Check::informative(|| ready(Ok::<_, BoxError>(()))));
    let server = Server::nested(&health).await;
    sleep(3 * RUN).await;
    let state = server.json("/status/state.json").await;
    let results = state["checks"].as_array().unwrap().iter();
    let results: Vec<_> = results
        .map(|check| (check["verdict"].as_str(), check["error"].as_str()))
        .collect();
    let expected = [
        (Some("fails"), Some("no result within 1 s")),
        (Some("fails"), Some("the check panicked")),
        (Some("passes"), None),
    ];
    assert_eq!(results, expected);
    assert_eq!(server.read(LIVE).await, text(200, "live"));
}

#[tokio::test(start_paused = true)]
async fn single_failure_does_not_change_readiness() {
    let works = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&works);
    let check = Check::essential(move || {
        let works = flag.swap(true, Ordering::Relaxed);
        ready(works.then_some(()).ok_or("down"))
    });
    let health = Health::new(&Registry::new()).check("disk", check);
    let server = Server::nested(&health).await;
    sleep(RUN).await;
    for _ in 0..10 {
        works.store(false, Ordering::Relaxed);
        sleep(3 * RUN).await;
        assert_eq!(server.read(READY).await.0, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn checks_end_with_the_last_router() {
    let alive = Arc::new(());
    let kept = Arc::clone(&alive);
    let check = Check::informative(move || {
        let kept = Arc::clone(&kept);
        async move {
            pending::<()>().await;
            drop(kept);
            Ok::<_, BoxError>(())
        }
    });
    let health = Health::new(&Registry::new()).check("hangs", check);
    let router: axum::Router = health.router();
    drop(health);
    sleep(RUN).await;
    assert!(Arc::strong_count(&alive) > 1);
    drop(router);
    sleep(RUN).await;
    assert_eq!(Arc::strong_count(&alive), 1);
}

#[tokio::test(start_paused = true)]
async fn open_circuit_affects_readiness_only_if_it_is_essential() {
    let registry = Registry::new();
    let breaker = BreakerLayer::new("payments", BreakerConfig::default()).unwrap();
    registry.add("payments", [breaker.handle().into()]);
    let health = Health::new(&registry);
    let server = Server::nested(&health).await;
    breaker.handle().open_for(100 * RUN);
    assert_eq!(server.read(READY).await, text(200, "ready"));

    let health = health.essential_circuit("payments");
    sleep(3 * RUN).await;
    assert_eq!(server.read(READY).await, text(503, "failing"));
    // The next call is a probe, and only an instance that is ready gets one.
    sleep(100 * RUN).await;
    assert_eq!(server.read(READY).await, text(200, "ready"));

    let health = health.essential_circuit("misspelt");
    sleep(RUN).await;
    assert_eq!(server.read(READY).await, text(503, "failing"));
    drop(health);
}

#[tokio::test(start_paused = true)]
async fn instance_is_ready_a_second_after_it_is_warm() {
    for seconds in [1, 25, 600] {
        let warm = Instant::now() + Duration::from_secs(seconds);
        let check = move || ready((Instant::now() >= warm).then_some(()).ok_or("cold"));
        let health = Health::new(&Registry::new()).check("cache", Check::essential(check));
        let reader = Reader::of(&health);
        sleep_until(warm - Duration::from_millis(1)).await;
        assert_eq!(reader.get("/health/ready").await.status(), 503);
        sleep_until(warm + Duration::from_millis(1200)).await;
        assert_eq!(reader.get("/health/ready").await.status(), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn limit_and_period_of_a_check_can_be_set() -> Result<(), BoxError> {
    let runs = Arc::new(AtomicU32::new(0));
    let slow = || {
        let runs = Arc::clone(&runs);
        Check::essential(move || {
            runs.fetch_add(1, Ordering::Relaxed);
            async {
                sleep(Duration::from_millis(1200)).await;
                Ok::<_, BoxError>(())
            }
        })
    };
    let check = slow().timeout(Duration::from_secs(2))?;
    let check = check.period(Duration::from_secs(100))?;
    let reader = Reader::of(&Health::new(&Registry::new()).check("disk", check));
    for _ in 0..100 {
        sleep(Duration::from_secs(10)).await;
        assert_eq!(reader.get("/health/ready").await.status(), 200);
    }
    assert!((9..=12).contains(&runs.load(Ordering::Relaxed)));

    let day = Duration::from_hours(24);
    assert!(
        slow()
            .timeout(day)?
            .period(Duration::from_millis(1))
            .is_ok()
    );
    for wrong in [Duration::ZERO, day + Duration::from_nanos(1), Duration::MAX] {
        assert_eq!(slow().timeout(wrong).unwrap_err().field(), "timeout");
        assert_eq!(slow().period(wrong).unwrap_err().field(), "period");
    }
    Ok(())
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn secrets_of_errors_reach_neither_page_nor_json_nor_log() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    // With only one subscriber, an event that another thread reaches first is disabled for good.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().finish());
    let _current = tracing::subscriber::set_default(subscriber.finish());
    let mut health = Health::new(&Registry::new());
    for error in [
        "one (https://api/v1?user=ops@example.com&token=hunter)",
        "two redis://app:hunter hunter@cache",
        "three host=db password=hunter",
        "four Server=db;Password=hunter;",
    ] {
        health = health.check("db", Check::informative(move || ready(Err::<(), _>(error))));
    }
    let reader = Reader::of(&health);
    sleep(RUN).await;
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    for text in [
        reader.text("/").await,
        reader.text("/state.json").await,
        log,
    ] {
        let is_shown = text.contains("three host=db") && text.contains("four Server=db");
        assert!(is_shown && !text.contains("hunter"), "{text}");
    }
}
