//! A backlog delays only itself, and a saga that crashes its process blocks no other saga.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Ended, MemoryLog, Runner, Saga, SagaConfig, Status, StepContext, StepError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::Act::{Decline, Fail, Take};
use super::{Sagas, Shop, State, order, secs};

/// The shop behind a step `gate`, which fails after `takes` for a saga with a state.
fn gated(shop: &Shop, takes: Duration, config: SagaConfig, most: &Arc<AtomicU32>) -> Sagas {
    let (most, running) = (Arc::clone(most), Arc::new(()));
    let (run, undo) = (shop.clone(), shop.clone());
    let gate = move |context, state: State| {
        let (shop, running) = (run.clone(), Arc::clone(&running));
        most.fetch_max(
            u32::try_from(Arc::strong_count(&running) - 1).unwrap(),
            SeqCst,
        );
        async move {
            if state.is_empty() {
                return shop.call("gate", context, state).await;
            }
            sleep(takes).await;
            drop(running);
            Err(StepError::from("down"))
        }
    };
    let open = move |context, state| {
        let called = undo.clone().call("open", context, state);
        async { called.await.map(drop) }
    };
    let carrier = shop.clone();
    let deliver = move |context, state| carrier.clone().call("ship", context, state);
    let saga = Saga::new("checkout", 1).step("gate", gate, open);
    Runner::new(saga.then("ship", deliver), shop.log.clone(), config).unwrap()
}

/// Returns the time until a saga has ended, without waiting for its outcome.
async fn time_to_end(sagas: &Sagas, id: &str) -> Duration {
    let began = Instant::now();
    while sagas.inspect(id).await.unwrap().status() == Status::Running {
        assert!(began.elapsed() < secs(40), "{id} waits");
        sleep(Duration::from_millis(50)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn other_sagas_overtake_a_backlog_whose_attempts_hang() {
    for (concurrency, has_failed) in [(16, false), (16, true), (128, false), (128, true)] {
        let (shop, most) = (Shop::default(), Arc::default());
        let config = SagaConfig::default().concurrency(concurrency);
        let runner = || gated(&shop, secs(59), config.clone(), &most);
        let act = |acts: &[_]| shop.script.lock().unwrap().extend(acts);
        let (sagas, other) = (runner(), runner());
        let mut record = sagas.prepare("0", vec!["fails".into()]).unwrap();
        record.reason = if has_failed { "down" } else { "" }.into();
        for id in 0..3000 {
            record.id = id.to_string();
            shop.log.create(&record, secs(0)).await.unwrap();
        }
        tokio::spawn(sagas.clone().run(pending()));
        sleep(secs(1)).await;
        assert!(most.load(SeqCst) >= concurrency / 2);

        // The burst is larger than the share.
        act(&[("gate", Take(1)); 5]);
        for id in 0..10 {
            sagas
                .start(format!("started {id}"), State::new())
                .await
                .unwrap();
        }
        assert!(time_to_end(&sagas, "started 9").await < secs(6));
        sleep(secs(1)).await;

        let mut staged = sagas.prepare("awaited", State::new()).unwrap();
        shop.log.create(&staged, secs(0)).await.unwrap();
        assert_eq!(order(&sagas, "awaited").await, "done");
        if has_failed {
            staged.id = "staged".into();
            shop.log.create(&staged, secs(0)).await.unwrap();
            assert!(time_to_end(&sagas, "staged").await < secs(1));
        }

        act(&[("gate", Fail)]);
        let began = Instant::now();
        assert_eq!(order(&sagas, "awaited retry").await, "done");
        assert!(began.elapsed() < secs(2));

        act(&[("ship", Decline), ("open", Fail)]);
        sagas.start("undo", State::new()).await.unwrap();
        assert!(time_to_end(&sagas, "undo").await < secs(2));

        for (id, reason) in [("takeover", ""), ("failing takeover", "down")] {
            (staged.id, staged.claims, staged.reason) = (id.into(), 1, reason.into());
            shop.log.create(&staged, secs(3)).await.unwrap();
            assert!(time_to_end(&sagas, id).await < secs(4));
        }

        act(&[("gate", Take(1))]);
        other.start("handed over", State::new()).await.unwrap();
        other.run(async {}).await;
        assert!(time_to_end(&sagas, "handed over").await < secs(1));
        assert!(most.load(SeqCst) <= concurrency);
    }
}

#[tokio::test(start_paused = true)]
async fn staged_saga_overtakes_the_sagas_of_retry_all() {
    let (shop, config) = (Shop::default(), SagaConfig::default().concurrency(16));
    let sagas = gated(&shop, secs(59), config, &Arc::default());
    let mut record = sagas.prepare("0", vec!["fails".into()]).unwrap();
    record.status = Status::Stuck;
    for id in 0..500 {
        record.id = id.to_string();
        shop.log.create(&record, secs(0)).await.unwrap();
    }
    tokio::spawn(sagas.clone().run(pending()));
    assert_eq!(sagas.retry_all().await.unwrap(), 500);
    sleep(secs(1)).await;
    let staged = sagas.prepare("staged", State::new()).unwrap();
    shop.log.create(&staged, secs(0)).await.unwrap();
    assert!(time_to_end(&sagas, "staged").await < secs(1));
}

#[tokio::test(start_paused = true)]
async fn awaited_saga_overtakes_a_flood_of_starts_that_hang() {
    let (shop, began) = (Shop::default(), Instant::now());
    let config = SagaConfig::default().concurrency(4);
    let sagas = gated(&shop, secs(59), config, &Arc::default());
    tokio::spawn(sagas.clone().run(pending()));
    for id in 0..1000 {
        sagas
            .start(id.to_string(), vec!["fails".into()])
            .await
            .unwrap();
    }
    assert_eq!(order(&sagas, "healthy").await, "done");
    assert!(began.elapsed() < secs(1));
}

/// Two runners of different names share a process, and one saga crashes it.
#[tokio::test(start_paused = true)]
async fn only_the_saga_that_crashes_its_process_gets_stuck() {
    for (neighbours, lasts) in [(1, 50), (30, 400), (60, 2000)] {
        let (log, crash) = (MemoryLog::new(), Arc::new(Notify::new()));
        let crashes = Arc::new(Mutex::new(0));
        let runner = |name| {
            let (crash, crashes) = (Arc::clone(&crash), Arc::clone(&crashes));
            let step = move |context: StepContext, ()| {
                let (crash, crashes) = (Arc::clone(&crash), Arc::clone(&crashes));
                async move {
                    if context.id() == "poisoned" {
                        sleep(Duration::from_millis(10)).await;
                        *crashes.lock().unwrap() += 1;
                        crash.notify_one();
                    }
                    sleep(Duration::from_millis(lasts)).await;
                    Ok(())
                }
            };
            let config = SagaConfig::default().lease(secs(3)).concurrency(40);
            Runner::new(Saga::new(name, 1).then("pay", step), log.clone(), config).unwrap()
        };
        let (first, second) = (runner("first"), runner("second"));
        let ids = (0..neighbours).map(|id| id.to_string());
        let all = ids.flat_map(|id| [(&first, id.clone()), (&second, id)]);
        let all: Vec<_> = [(&first, "poisoned".to_owned())]
            .into_iter()
            .chain(all)
            .collect();
        for (sagas, id) in &all {
            let staged = sagas.prepare(id, ()).unwrap();
            log.create(&staged, secs(0)).await.unwrap();
        }
        let all_ended = async || {
            let end = Instant::now() + secs(1200);
            for sagas in [&first, &second] {
                while !sagas
                    .list(Status::Running, None, 1)
                    .await
                    .unwrap()
                    .is_empty()
                {
                    assert!(Instant::now() < end);
                    sleep(secs(5)).await;
                }
            }
        };
        loop {
            tokio::select! {
                () = runner("first").run(pending()) => {}
                () = runner("second").run(pending()) => {}
                () = crash.notified() => {}
                () = all_ended() => break,
            }
        }
        assert_eq!(*crashes.lock().unwrap(), 10);
        for (sagas, id) in all {
            let is_done = sagas.outcome(&id).await.unwrap() == Ended::Done(());
            assert_eq!(is_done, id != "poisoned", "{id} of {neighbours}");
        }
    }
}
