//! The status page, metrics and events.

use std::assert_matches;
use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use mainstay::context::{TraceContext, TraceState};
use mainstay::stack::Registry;
use mainstay::status::{Check, Health};
use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Error, MemoryLog, Runner, Saga, SagaConfig, StepError};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::sleep;
use tower::ServiceExt as _;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::Act::{Decline, Fail};
use super::{Shop, State, order, secs};

async fn page(router: &Router) -> String {
    let request = Request::get("/").body(Body::empty()).unwrap();
    let body = router.clone().oneshot(request).await.unwrap().into_body();
    String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn stuck_saga_is_on_the_status_page_and_in_the_gauge() {
    let recorder = DebuggingRecorder::new();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let values = || {
        let all = recorder.snapshotter().snapshot().into_vec().into_iter();
        let ours = all.filter(|(key, ..)| key.key().name().starts_with("mainstay_saga"));
        let lines = ours.map(|(key, _, _, value)| {
            let labels: Vec<_> = key.key().labels().map(metrics::Label::value).collect();
            match value {
                DebugValue::Counter(count) => format!("{} {labels:?} {count}\n", key.key().name()),
                DebugValue::Gauge(value) => format!("{} {labels:?} {value}\n", key.key().name()),
                DebugValue::Histogram(_) => String::new(),
            }
        });
        lines.collect::<String>().replace('"', "")
    };
    let shop = Shop::new([("charge", Fail), ("ship", Fail)]);
    let (sagas, _) = shop.replica(SagaConfig::default().stuck_after(secs(0)));
    let checked = sagas.clone();
    let check = Check::informative(move || checked.check());
    let health = Health::new(&Registry::default()).check("checkout", check);
    let router = health.router();

    let mut abandoned = sagas.prepare("order-7", State::new()).unwrap();
    abandoned.claims = 1;
    shop.log.create(&abandoned, secs(0)).await.unwrap();
    sleep(secs(40)).await;
    let (stuck, shown) = (values(), page(&router).await);
    for line in [
        "mainstay_saga_stuck [checkout] 1\n",
        "mainstay_saga_takeovers_total [checkout] 1\n",
        "mainstay_saga_overdue_seconds [checkout] 0\n",
        "mainstay_saga_outcomes_total [checkout, stuck] 1\n",
        "mainstay_saga_retries_total [checkout, charge] 1\n",
    ] {
        assert!(stuck.contains(line), "{line}in\n{stuck}");
    }
    let text = "stuck sagas: 1; the oldest is order-7, at ship: &lt;refused&gt;";
    assert!(shown.contains(text), "{shown}");
    assert_eq!(sagas.stuck(9).await.unwrap()[0].1.step(), "ship");

    sagas.retry("order-7").await.unwrap();
    sleep(secs(30)).await;
    let resumed = values();
    assert!(resumed.contains("mainstay_saga_stuck [checkout] 0\n"));
    assert!(resumed.contains("mainstay_saga_outcomes_total [checkout, done] 1\n"));
    sagas.check().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn check_fails_after_giving_up_until_the_step_succeeds() {
    let shop = Shop::new([("charge", Fail); 2]);
    let (sagas, _) = shop.replica(SagaConfig::default().give_up(secs(0)));
    order(&sagas, "7").await;
    let shown = sagas.check().await.unwrap_err().to_string();
    assert_eq!(
        shown,
        "sagas are given up; the last is 7, at charge: <refused>"
    );
    sleep(secs(300)).await;
    sagas.check().await.unwrap();
    order(&sagas, "8").await;
    assert_matches!(sagas.check().await, Err(Error::GivenUp { .. }));
    order(&sagas, "9").await;
    sagas.check().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn every_attempt_runs_in_the_trace_of_the_first_start() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let attempts = Arc::clone(&seen);
    let step = move |_, ()| {
        let mut attempts = attempts.lock().unwrap();
        attempts.push(TraceContext::current());
        let fails = attempts.len() == 2;
        async move {
            if fails {
                Err(StepError::from("down"))
            } else {
                Ok(())
            }
        }
    };
    let saga = Saga::new("traced", 1).then("ship", step.clone());
    let saga = saga.then("mail", step);
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(std::future::pending()));
    let trace = |seed| TraceContext::root(&mainstay::Rng::seeded(seed));
    let first = trace(1).with_state(TraceState::parse(b"vendor=7").unwrap());
    first.clone().in_scope(sagas.start("7", ())).await.unwrap();
    let duplicate = trace(2).in_scope(sagas.start("7", ())).await.unwrap();
    assert!(duplicate.outcome().await.is_ok());
    assert!(sagas.start("8", ()).await.unwrap().outcome().await.is_ok());
    let seen = seen.lock().unwrap();
    assert_eq!(seen[..3], vec![Some(first); 3]);
    assert_eq!(seen[3..], [None, None]);
}

static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Records the fields of all warnings of the process.
struct Warnings;

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |_: &Field, value: &dyn Debug| write!(text, "{value:?} ").unwrap());
        WARNINGS.lock().unwrap().push(text.replace('"', ""));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test(start_paused = true)]
async fn stuck_saga_giving_up_and_full_log_warn_once() {
    tracing::subscriber::set_global_default(Warnings).unwrap();
    let fail = async |_, ()| Err(StepError::from("down"));
    let (log, config) = (MemoryLog::new(), SagaConfig::default());
    let saga = Saga::new("full", 1).then("ship", fail);
    let sagas = Runner::new(saga, log.clone(), config.stuck_after(secs(0))).unwrap();
    let mut record = sagas.prepare("0", ()).unwrap();
    for id in 1..100_000 {
        record.id = id.to_string();
        log.create(&record, secs(0)).await.unwrap();
    }
    // Other tests may have logged while the subscriber was installed.
    tracing::callsite::rebuild_interest_cache();
    sagas.start("last", ()).await.unwrap();
    for _ in 0..3 {
        assert_matches!(sagas.start("more", ()).await, Err(Error::Log(_)));
    }
    let saga = Saga::new("full.undone", 1).step("pay", fail, async |_, ()| Ok(()));
    let sagas = Runner::new(saga, log, SagaConfig::default().give_up(secs(0))).unwrap();
    assert!(sagas.start("7", ()).await.unwrap().outcome().await.is_ok());
    let saga = Saga::new("full.failing", 1).then("ship", fail);
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(std::future::pending()));
    sagas.start("8", ()).await.unwrap();
    sleep(secs(600)).await;
    let mut warnings = WARNINGS.lock().unwrap().clone();
    warnings.retain(|warning| warning.contains("saga full"));
    let expected = [
        "a saga is stuck and needs an operator saga full last ship down ",
        "the log fails, so sagas cannot start or continue saga full create \
         the log in memory is full with 100000 sagas ",
        "a step was given up, so its saga is undone saga full.undone 7 pay down ",
        "a step keeps failing, so its saga stays half done saga full.failing 8 ship down ",
    ];
    assert_eq!(warnings, expected);
}

#[tokio::test(start_paused = true)]
async fn failing_last_step_or_undo_is_shown_within_a_minute() {
    let hash = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
    let path = "tenant:7/ord_3NkXa9LdIwHu7ix0B3n0W8b";
    for (id, first, failing, cause) in [
        (hash, None, "mail", "at mail: &lt;refused&gt;"),
        (
            path,
            Some(("ship", Decline)),
            "refund",
            "at charge: the undo fails",
        ),
    ] {
        let shop = Shop::new(first.into_iter().chain([(failing, Fail); 100]));
        let (sagas, process) = shop.replica(SagaConfig::default());
        let checked = sagas.clone();
        let check = Check::informative(move || checked.check());
        let health = Health::new(&Registry::default()).check("checkout", check);
        let router = health.router();
        sagas.start(id, State::new()).await.unwrap();
        sleep(secs(5)).await;
        sagas.check().await.unwrap();
        sleep(secs(50)).await;
        let shown = page(&router).await;
        assert!(shown.contains(id) && shown.contains(cause), "{shown}");

        // Another replica ends the saga.
        process.abort();
        shop.script.lock().unwrap().clear();
        order(&shop.runner(), id).await;
        sagas.check().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_text_of_a_source_is_stored_once() {
    #[derive(Debug)]
    struct Transparent(std::fmt::Error);
    impl std::fmt::Display for Transparent {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            std::fmt::Display::fmt(&self.0, f)
        }
    }
    impl std::error::Error for Transparent {
        fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
            Some(&self.0)
        }
    }
    let fail = async |_, ()| Err(StepError::from(Transparent(std::fmt::Error)));
    let saga = Saga::new("once", 1).then("ship", fail);
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    sagas.start("7", ()).await.unwrap();
    sleep(secs(1)).await;
    let seen = sagas.inspect("7").await.unwrap();
    assert_eq!(seen.reason(), std::fmt::Error.to_string());
}

#[tokio::test(start_paused = true)]
async fn error_without_a_text_fails_the_check_too() {
    let saga = Saga::new("silent", 1).then("ship", async |_, ()| Err(StepError::from("")));
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(std::future::pending()));
    sagas.start("7", ()).await.unwrap();
    sleep(secs(30)).await;
    assert_matches!(sagas.check().await, Err(Error::Failing { .. }));
}
