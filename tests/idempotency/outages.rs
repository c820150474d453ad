//! Tests of long outages of the store: the releases that they leave behind, and their log.

use futures::future::join_all;
use mainstay::idempotency::{IdempotencyConfig, StoreDown};
use mainstay::{Deadline, Executed, Kind, Rng};
use test_support::{Events, MS, Metrics, SECOND, seeds};
use tokio::time::{Instant, sleep};
use tracing::Level;

use crate::fixtures::{Act, App, kind, layer, pay, text, with_key};
use crate::map_store::{Fault, MapStore, Op};

fn config() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

/// Sends requests with different keys at once, and expects that the store is unavailable for all.
async fn reject(app: &App, keys: std::ops::Range<u32>) {
    let calls = keys.map(|key| app.call(with_key(&format!("k-{key}"), "")));
    for response in join_all(calls).await {
        assert_eq!(kind(&response), Kind::StoreUnavailable);
    }
}

/// Also with far more rejections than executions, and for longer than the ceiling.
#[tokio::test(start_paused = true)]
async fn rejected_requests_run_after_an_outage_of_an_hour() {
    for fault in [Fault::Error, Fault::Hang] {
        let app = App::new(config().executions(2), []);
        app.node.always(Op::Claim, Fault::LoseReply);
        app.node.always(Op::Release, fault);
        reject(&app, 0..20).await;
        sleep(SECOND * 3600).await;
        assert_eq!(app.store.entries().len(), 20);
        app.node.is_down(Fault::None);
        sleep(SECOND * 6).await;
        assert!(app.store.entries().is_empty(), "{fault:?}");
        assert_eq!(text(&app.call(with_key("k-7", "")).await), "run 1");
    }
}

#[tokio::test(start_paused = true)]
async fn key_of_an_unrun_handler_is_released_after_an_outage() {
    let app = App::new(config(), [Act::Reject(Executed::No)]);
    app.node.always(Op::Release, Fault::Error);
    assert_eq!(kind(&app.call(pay()).await), Kind::CircuitOpen);
    sleep(SECOND * 900).await;
    app.node.is_down(Fault::None);
    sleep(SECOND * 5).await;
    assert_eq!(text(&app.call(pay()).await), "run 2");
}

#[tokio::test(start_paused = true)]
async fn claim_that_arrives_before_the_ceiling_is_released() {
    for delay in [11, 29, 45, 170, 299] {
        let app = App::new(config(), []);
        app.node.next(Op::Claim, Fault::Late(SECOND * delay));
        app.node.next(Op::Claim, Fault::Error);
        assert_eq!(kind(&app.call(pay()).await), Kind::StoreUnavailable);
        sleep(SECOND * delay + MS).await;
        assert_eq!(app.store.entries().len(), 1, "after {delay} s");
        sleep(SECOND * delay).await;
        assert_eq!(text(&app.call(pay()).await), "run 1", "after {delay} s");
    }
}

#[tokio::test(start_paused = true)]
async fn claim_that_never_arrives_costs_few_releases() {
    let app = App::new(config(), []);
    app.node.always(Op::Claim, Fault::Error);
    reject(&app, 0..1).await;
    let started = Instant::now();
    app.layer.handle().drain(Deadline::NEVER).await;
    assert_eq!(started.elapsed(), SECOND * 10, "until the second release");
    sleep(SECOND * 3600).await;
    assert_eq!(app.node.operations(Op::Release), 3);
}

/// The request comes back to another process, so only the last release can free its key.
#[tokio::test(start_paused = true)]
async fn late_claim_is_released_at_the_ceiling() {
    let app = App::new(config(), []);
    app.node.next(Op::Claim, Fault::Late(SECOND * 100));
    app.node.next(Op::Claim, Fault::Error);
    assert_eq!(kind(&app.call(pay()).await), Kind::StoreUnavailable);
    sleep(SECOND * 301).await;
    let other = App::with(&app.store, config(), []);
    assert_eq!(text(&other.call(pay()).await), "run 1");
}

#[tokio::test(start_paused = true)]
async fn request_that_comes_back_does_not_wait_for_the_backlog() {
    let app = App::new(config(), []);
    app.node.is_down(Fault::LoseReply);
    app.node.always(Op::Release, Fault::Error);
    reject(&app, 0..1000).await;
    app.node.is_down(Fault::Delay(MS * 600));
    assert_eq!(text(&app.call(with_key("k-999", "")).await), "run 1");
    assert!(app.store.entries().len() > 900);
}

#[tokio::test(start_paused = true)]
async fn slow_store_gets_one_release_at_a_time() {
    let app = App::new(config(), []);
    app.node.always(Op::Claim, Fault::Error);
    app.node.always(Op::Release, Fault::Delay(MS * 900));
    reject(&app, 0..1000).await;
    sleep(SECOND * 10).await;
    let releases = app.node.operations(Op::Release);
    assert!(
        (16..=18).contains(&releases),
        "8, and one a second: {releases}"
    );
}

#[tokio::test(start_paused = true)]
async fn failing_store_gets_each_claim_once_unless_it_was_quiet() {
    let app = App::new(config(), []);
    app.node.always(Op::Claim, Fault::Error);
    app.node.always(Op::Release, Fault::Error);
    reject(&app, 0..100).await;
    assert_eq!(app.node.operations(Op::Claim), 101);
    sleep(SECOND * 600).await;
    app.node.always(Op::Claim, Fault::None);
    app.node.next(Op::Claim, Fault::Error);
    assert_eq!(text(&app.call(pay()).await), "run 1");
}

#[tokio::test(start_paused = true)]
async fn failing_store_gets_few_results_a_second() {
    let app = App::new(config().store_down(StoreDown::Run), []);
    app.node.is_down(Fault::Error);
    for key in 0..200 {
        app.call(with_key(&key.to_string(), "")).await.unwrap();
    }
    sleep(SECOND * 30).await;
    let results = app.node.operations(Op::Finish);
    assert!(results <= 40, "{results}");
    app.node.is_down(Fault::None);
    sleep(SECOND * 5).await;
    assert_eq!(app.store.entries().len(), 200);
}

#[tokio::test(start_paused = true)]
async fn failing_store_gets_about_one_release_a_second() {
    for fault in [Fault::Error, Fault::Hang] {
        let app = App::new(config(), []);
        app.node.is_down(fault);
        reject(&app, 0..1000).await;
        sleep(SECOND * 10).await;
        let before = app.node.operations(Op::Release);
        sleep(SECOND * 100).await;
        let releases = app.node.operations(Op::Release) - before;
        assert!((50..=100).contains(&releases), "{fault:?}: {releases}");
    }
}

#[tokio::test(start_paused = true)]
async fn backlog_stops_claims_and_loses_no_release() {
    let app = App::new(config(), []);
    app.node.always(Op::Claim, Fault::LoseReply);
    app.node.always(Op::Release, Fault::Hang);
    reject(&app, 0..9000).await;
    assert_eq!(app.store.entries().len(), 8193, "the backlog and a probe");
    sleep(SECOND).await;
    reject(&app, 9000..9100).await;
    assert_eq!(app.store.entries().len(), 8194, "one more probe");

    // Claims resume even while the releases still fail.
    app.node.always(Op::Claim, Fault::None);
    sleep(SECOND).await;
    assert_eq!(text(&app.call(with_key("a", "")).await), "run 1");
    assert_eq!(text(&app.call(with_key("b", "")).await), "run 2");
    app.node.is_down(Fault::None);
    sleep(SECOND * 5).await;
    assert_eq!(app.store.entries().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn drain_gives_up_a_release_at_the_ceiling() {
    let app = App::new(config(), []);
    app.node.is_down(Fault::Error);
    reject(&app, 0..1).await;
    let started = Instant::now();
    app.layer.handle().drain(Deadline::NEVER).await;
    assert!((300..310).contains(&started.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn outage_logs_one_warning_for_each_cause() {
    let events = Events::capture();
    let logged = |level| {
        let lines = events.lines().into_iter();
        let lines = lines.filter(|line| line.level == level);
        lines.map(|line| line.fields).collect::<Vec<_>>()
    };
    let app = App::new(config(), []);
    // A store that fails every other request has one outage.
    for key in 0..20 {
        app.node.always(Op::Claim, Fault::Error);
        reject(&app, 0..5).await;
        app.node.always(Op::Claim, Fault::None);
        app.call(with_key(&key.to_string(), "")).await.unwrap();
        sleep(SECOND).await;
    }
    app.node.always(Op::Claim, Fault::Hang);
    app.node.always(Op::Release, Fault::Hang);
    reject(&app, 0..5).await;
    let warnings = logged(Level::WARN);
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].ends_with("the store is unavailable"));
    assert!(warnings[1].ends_with("the store did not respond in time"));

    app.node.is_down(Fault::None);
    sleep(SECOND * 10).await;
    app.call(pay()).await.unwrap();
    assert!(logged(Level::INFO).last().unwrap().contains("recovered"));
    app.node.always(Op::Finish, Fault::Error);
    app.call(with_key("next", "")).await.unwrap();
    assert_eq!(logged(Level::WARN).len(), 3, "a new outage");
}

#[tokio::test(start_paused = true)]
async fn failed_renewal_logs_its_cause() {
    let events = Events::capture();
    let app = App::new(config(), [Act::RespondAfter(SECOND * 11)]);
    app.node.next(Op::Renew, Fault::Error);
    app.call(pay()).await.unwrap();
    let lines = events.lines();
    assert_eq!(lines[0].level, Level::WARN);
    assert!(lines[0].fields.ends_with("the store is unavailable"));
}

#[tokio::test(start_paused = true)]
async fn results_that_wait_for_the_store_stop_no_request() {
    for fault in [Fault::Error, Fault::Hang] {
        let metrics = Metrics::of("idempotency", "pay");
        let config = config().store_down(StoreDown::Run).executions(3);
        let app = metrics.record(|| App::new(config, []));
        // The second outage shows that the first has left no permit behind.
        for outage in 1..=2 {
            app.node.is_down(fault);
            for key in 0..10 {
                let request = with_key(&format!("{outage}-{key}"), "");
                assert!(app.call(request).await.unwrap().is_bypass, "{fault:?}");
            }
            assert_eq!(app.layer.handle().snapshot().executing(), 3);
            app.node.is_down(Fault::None);
            sleep(SECOND * 30).await;
            assert_eq!(app.store.entries().len(), 3 * outage, "{fault:?}");
            assert_eq!(app.layer.handle().snapshot().executing(), 0);
        }
        let dropped = metrics.value("mainstay_idempotency_finish_failed_total", None);
        assert_eq!(dropped.to_bits(), 14_f64.to_bits());
    }
}

#[tokio::test(start_paused = true)]
async fn handlers_without_the_store_are_still_limited() {
    let config = config().store_down(StoreDown::Run).executions(1);
    let app = App::new(config, [Act::Respond, Act::Hang]);
    app.node.is_down(Fault::Error);
    app.call(with_key("ended", "")).await.unwrap();
    let _running = app.start(with_key("running", "")).await;
    sleep(SECOND).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::BulkheadFull);
    assert_eq!(app.handler.runs(), 2);
}

/// Otherwise a duplicate finds the key expired, and runs again although the store works.
#[tokio::test(start_paused = true)]
async fn result_is_stored_soon_after_an_outage_within_the_lease() {
    let config = IdempotencyConfig::at_least_once();
    for fault in [Fault::Error, Fault::Hang] {
        for seed in seeds(0..20) {
            let node = MapStore::default().node();
            let seeded = layer(config, &node).rng(Rng::seeded(seed));
            let app = App::with_layer(seeded, node, [Act::RespondAfter(100 * MS)]);
            let call = app.start(pay()).await;
            app.node.is_down(fault);
            sleep(25 * SECOND).await;
            app.node.is_down(Fault::None);
            // A request that hangs first ends at its timeout.
            sleep(4 * SECOND).await;
            call.await.unwrap().unwrap();
            let duplicate = app.call(pay()).await;
            assert!(duplicate.is_ok_and(|it| it.is_replay), "{fault:?}");
        }
    }
}
