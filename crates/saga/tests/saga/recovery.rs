//! Crashes, shutdowns, duplicates and versions.

use std::assert_matches;
use std::collections::HashMap;
use std::future::pending;
use std::iter::repeat_n;
use std::time::Duration;

use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Error, MemoryLog, Runner, Saga, SagaConfig};
use tokio::time::{Instant, sleep};

use super::Act::{Decline, Take};
use super::{Shop, State, order, secs};

#[tokio::test(start_paused = true)]
async fn saga_of_a_dead_runner_is_taken_over_after_its_lease() {
    let shop = Shop::new([("charge", Take(50)), ("charge", Decline)]);
    let (first, process) = shop.replica(SagaConfig::default());
    let second = shop.runner();
    first.start("7", State::new()).await.unwrap();
    // Renewals keep the saga for longer than one lease.
    sleep(Duration::from_millis(40_001)).await;
    process.abort();
    sleep(secs(29)).await;
    assert_eq!(shop.called(), "reserve charge");
    sleep(Duration::from_millis(1600)).await;
    assert_eq!(shop.called(), "reserve charge charge refund release");
    assert_eq!(order(&second, "7").await, "undone at charge: no");
}

#[tokio::test(start_paused = true)]
async fn runner_stops_when_its_save_or_renewal_is_rejected() {
    for seconds in [5, 15] {
        let shop = Shop::new([("charge", Take(seconds))]);
        let sagas = shop.idle(SagaConfig::default());
        sagas.start("7", State::new()).await.unwrap();
        sleep(secs(1)).await;
        let held = shop.log.get("checkout", "7").await.unwrap().unwrap();
        shop.log.renew(&held, Duration::ZERO).await.unwrap();
        let claimed = shop.log.claim("checkout", 1, secs(30), 1).await.unwrap();
        sleep(secs(100)).await;
        assert_eq!(shop.called(), "reserve charge");
        let stored = shop.log.get("checkout", "7").await.unwrap().unwrap();
        assert_eq!(stored.revision, claimed[0].revision);
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_the_attempt_and_hands_the_saga_over() {
    let shop = Shop::new([("charge", Take(5)), ("ship", Decline)]);
    let (first, began) = (shop.idle(SagaConfig::default()), Instant::now());
    first.start("7", State::new()).await.unwrap();
    first.clone().run(sleep(secs(1))).await;
    assert_eq!(began.elapsed().as_secs(), 5);
    first.start("8", State::new()).await.unwrap();
    sleep(secs(1)).await;
    assert_eq!(shop.called(), "reserve charge");
    // It is not a takeover, so the decline is certain.
    assert_eq!(order(&shop.runner(), "7").await, "undone at ship: no");
    assert_eq!(order(&first, "8").await, "done");
    assert!(began.elapsed() < secs(8));
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_an_awaited_saga_and_hands_the_rest_over() {
    let shop = Shop::new([("charge", Take(9)), ("ship", Take(3)), ("ship", Decline)]);
    let (sagas, began) = (shop.idle(SagaConfig::default()), Instant::now());
    sagas.start("left", State::new()).await.unwrap();
    sleep(Duration::from_millis(1)).await;
    let (handler, runner) = (sagas.clone(), sagas.clone());
    let request = async move { assert_eq!(order(&handler, "awaited").await, "done") };
    let shutdown = Shutdown::on(sleep(secs(1)), ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.server("http", |_| request);
    shutdown
        .worker("checkout", |stop| runner.run(stop))
        .run()
        .await
        .unwrap();
    // After a takeover, the saga would wait for its lease, and be stuck.
    assert_eq!(order(&shop.runner(), "left").await, "undone at ship: no");
    assert!(began.elapsed() < secs(10));
}

#[tokio::test(start_paused = true)]
async fn run_continues_after_an_earlier_run_has_ended() {
    let shop = Shop::default();
    let (sagas, process) = shop.replica(SagaConfig::default());
    tokio::spawn(sagas.clone().run(pending()));
    sleep(secs(1)).await;
    process.abort();
    sleep(secs(1)).await;
    assert_eq!(order(&sagas, "7").await, "done");
}

#[tokio::test(start_paused = true)]
async fn saga_that_crashes_ten_runners_is_stuck() {
    let shop = Shop::new(repeat_n(("reserve", Take(59)), 10));
    let sagas = shop.idle(SagaConfig::default());
    let record = sagas.prepare("7", State::new()).unwrap();
    shop.log.create(&record, Duration::ZERO).await.unwrap();
    for _ in 0..10 {
        let (_, process) = shop.replica(SagaConfig::default());
        sleep(secs(16)).await;
        process.abort();
        sleep(secs(31)).await;
    }
    let (sagas, stuck) = (shop.runner(), "stuck at reserve: 10 runners stopped");
    assert!(order(&sagas, "7").await.starts_with(stuck));
    shop.script.lock().unwrap().push_back(("reserve", Decline));
    sagas.retry("7").await.unwrap();
    order(&sagas, "7").await;
    assert!(shop.called().ends_with("reserve release"));
}

#[tokio::test(start_paused = true)]
async fn same_id_starts_one_saga() {
    let shop = Shop::new([("charge", Take(5))]);
    let (first, second) = (shop.runner(), shop.runner());
    let ended = tokio::join!(order(&first, "7"), order(&first, "7"), order(&second, "7"));
    assert_eq!([ended.0, ended.1, ended.2], ["done"; 3]);
    assert_eq!(order(&second, "7").await, "done");
    assert_eq!(shop.called(), "reserve charge ship mail");
    let other = first.start("7", vec!["other".into()]).await;
    assert_matches!(other, Err(Error::OtherInput));
}

#[tokio::test(start_paused = true)]
async fn input_with_reordered_map_entries_is_the_same_input() {
    let saga = Saga::new("maps", 1).then("keep", async |_, state| Ok(state));
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    for _ in 0..2 {
        let input: HashMap<u8, u8> = (0..50).zip(0..).collect();
        sagas.start("7", input).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn sagas_beyond_the_concurrency_wait_in_the_log() {
    let shop = Shop::new(repeat_n(("reserve", Take(10)), 1280));
    let sagas = shop.runner();
    for id in 0..1280 {
        sagas.start(id.to_string(), State::new()).await.unwrap();
    }
    sleep(secs(9)).await;
    assert_eq!(shop.calls.lock().unwrap().len(), 128);
    sleep(secs(93)).await;
    assert_eq!(shop.calls.lock().unwrap().len(), 4 * 1280);
}

#[tokio::test(start_paused = true)]
async fn saga_waits_for_a_runner_of_its_version() {
    let shop = Shop::new([("charge", Take(5))]);
    let saga = shop.saga(2).then("survey", async |_, state| Ok(state));
    let new = Runner::new(saga, shop.log.clone(), SagaConfig::default()).unwrap();
    tokio::spawn(new.clone().run(pending()));
    let (old, process) = shop.replica(SagaConfig::default());
    old.start("7", State::new()).await.unwrap();
    sleep(secs(1)).await;
    process.abort();
    new.start("7", State::new()).await.unwrap();
    new.check().await.unwrap();
    sleep(secs(400)).await;
    assert_eq!(shop.called(), "reserve charge");
    assert_matches!(new.check().await, Err(Error::Overdue(_)));
    shop.runner();
    assert_eq!(order(&new, "7").await, "done");
    new.check().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ended_sagas_are_removed_after_their_retention() {
    let shop = Shop::default();
    let (sagas, _) = shop.replica(SagaConfig::default().retention(secs(60)));
    for id in 0..2100 {
        order(&sagas, &id.to_string()).await;
    }
    assert!(sagas.outcome("2099").await.is_ok());
    sleep(secs(71)).await;
    assert_matches!(sagas.outcome("2099").await, Err(Error::NotFound));
}
