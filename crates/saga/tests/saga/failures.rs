//! Each row of the table of failures, and bad input.

use std::assert_matches;
use std::iter::repeat_n;
use std::time::Duration;

use mainstay_saga::{Ended, Error, MemoryLog, Runner, Saga, SagaConfig, StepError};
use tokio::time::Instant;

use super::Act::{Decline, DeclineForGood, Fail, Grow, Panic, Take};
use super::{Act, Shop, State, order, secs};

/// Checks the beginning of the outcome, and the calls after `reserve charge`.
async fn ends(script: &[(&'static str, Act)], outcome: &str, calls: &str) {
    let shop = Shop::new(script.to_vec());
    let ended = order(&shop.runner(), "7").await;
    assert!(ended.starts_with(outcome), "{script:?}: {ended}");
    assert_eq!(shop.called(), format!("reserve charge {calls}"));
}

#[tokio::test(start_paused = true)]
async fn steps_run_in_order_and_pass_the_state_on() {
    let started = Shop::default().runner().start("7", vec!["in".into()]).await;
    let state = ["in", "reserve", "charge", "ship", "mail"].map(String::from);
    let ended = started.unwrap().outcome().await.unwrap();
    assert_eq!(ended, Ended::Done(state.into()));
}

#[tokio::test(start_paused = true)]
async fn decline_undoes_the_earlier_steps_in_reverse() {
    ends(&[("charge", Decline)], "undone at charge: no", "release").await;
    ends(
        &[("ship", Decline)],
        "undone at ship",
        "ship refund release",
    )
    .await;
    let shop = Shop::new([("reserve", Decline)]);
    assert_eq!(order(&shop.runner(), "7").await, "undone at reserve: no");
    assert_eq!(shop.called(), "reserve");
}

#[tokio::test(start_paused = true)]
async fn decline_after_an_unknown_outcome_undoes_the_step_too() {
    for unknown in [Fail, Panic, Take(61)] {
        let script = [("charge", unknown), ("charge", Decline)];
        ends(&script, "undone at charge: no", "charge refund release").await;
    }
    let script = [("charge", Fail), ("charge", DeclineForGood)];
    ends(&script, "undone at charge: never", "charge release").await;
}

#[tokio::test(start_paused = true)]
async fn step_without_an_undo_that_may_have_run_is_never_undone() {
    let script = [("ship", Fail), ("ship", Decline)];
    ends(&script, "stuck at ship: declined after", "ship ship").await;
    let script = [("ship", Fail), ("ship", DeclineForGood)];
    ends(&script, "undone", "ship ship refund release").await;
    let script = [("mail", Decline), ("mail", DeclineForGood)];
    ends(&script, "done", "ship mail mail mail").await;
}

#[tokio::test(start_paused = true)]
async fn failing_step_is_retried_under_one_key_and_then_undone() {
    let (shop, began) = (Shop::new(repeat_n(("charge", Fail), 100)), Instant::now());
    let ended = order(&shop.runner(), "7").await;
    assert_eq!(ended, "undone at charge: <refused>");
    assert!((secs(899)..secs(962)).contains(&began.elapsed()));
    assert!(shop.called().ends_with("charge refund release"));
    let calls = shop.calls.lock().unwrap();
    assert!((20..45).contains(&calls.len()), "{}", calls.len());
    for (name, key) in calls.iter() {
        let step = usize::from(["charge", "refund"].contains(name));
        assert_eq!(key, &calls[step].1);
    }
    assert_ne!(calls[0].1, calls[1].1);
}

#[tokio::test(start_paused = true)]
async fn failing_undo_or_last_step_is_stuck_until_it_is_retried() {
    let undo = [("ship", Decline)].into_iter();
    let undo: Vec<_> = undo.chain(repeat_n(("refund", Decline), 200)).collect();
    let cases = [
        (
            undo,
            "stuck at charge: the undo fails: no",
            "undone at ship: no",
        ),
        (
            vec![("ship", Fail); 200],
            "stuck at ship: <refused>",
            "done",
        ),
    ];
    for (script, stuck, retried) in cases {
        let (shop, began) = (Shop::new(script), Instant::now());
        let sagas = shop.runner();
        assert_eq!(order(&sagas, "7").await, stuck);
        assert!((secs(3599)..secs(3662)).contains(&began.elapsed()));
        assert!(!shop.called().contains("release"));
        shop.script.lock().unwrap().truncate(3);
        assert!(shop.runner().retry("7").await.unwrap());
        assert!(!sagas.retry("7").await.unwrap());
        assert_eq!(order(&sagas, "7").await, retried);
    }
}

#[tokio::test(start_paused = true)]
async fn oversized_state_stops_only_its_saga() {
    let shop = Shop::new([("charge", Grow(100)), ("charge", Decline)]);
    let (sagas, _) = shop.replica(SagaConfig::default().max_state_bytes(100));
    let stuck = "stuck at charge: the state has 123 bytes, and `max_state_bytes` is 100";
    assert_eq!(order(&sagas, "7").await, stuck);
    // The charge has happened, although its result is not stored.
    sagas.retry("7").await.unwrap();
    order(&sagas, "7").await;
    assert_eq!(shop.called(), "reserve charge charge refund release");
    assert_eq!(order(&sagas, "8").await, "done");
    assert!(sagas.prepare("9", vec!["x".repeat(96)]).is_ok());
    let large = sagas.start("9", vec!["x".repeat(97)]).await;
    assert_matches!(large, Err(Error::State(_)));
}

#[tokio::test(start_paused = true)]
async fn numbers_stay_exact_or_are_rejected() {
    let keep = async |_, state: (f64, u128)| {
        let left = mainstay::Deadline::current().unwrap().time_left();
        assert_eq!(left, secs(60));
        Ok(state)
    };
    let saga = Saga::new("numbers", 1).then("keep", keep);
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    for divisor in 1..200 {
        let state = (1234.56 / f64::from(divisor), u128::MAX);
        let started = sagas.start(divisor.to_string(), state).await.unwrap();
        assert_eq!(started.outcome().await.unwrap(), Ended::Done(state));
    }
    let error = sagas.start("nan", (f64::NAN, 0)).await.unwrap_err();
    assert!(error.to_string().starts_with("the state cannot be read"));
}

#[tokio::test(start_paused = true)]
async fn invalid_and_unknown_ids_are_errors() {
    let sagas = Shop::default().runner();
    for id in ["", "a\0", "a\n", "ä", &"x".repeat(256)] {
        let started = sagas.start(id, State::new()).await;
        assert_matches!(started, Err(Error::InvalidId(_)), "{id:?}");
    }
    assert_eq!(order(&sagas, &"~".repeat(255)).await, "done");
    assert_matches!(sagas.outcome("7").await, Err(Error::NotFound));
    assert_matches!(sagas.retry("7").await, Err(Error::NotFound));
}

#[tokio::test(start_paused = true)]
async fn invalid_declarations_and_settings_name_their_field() {
    let wrong = |saga, config| Runner::new(saga, MemoryLog::new(), config).unwrap_err();
    let (shop, config) = (Shop::default(), SagaConfig::default);
    let run = async |_, state: State| Ok::<_, StepError>(state);
    let sagas = [
        ("steps", Saga::new("a", 1)),
        ("name", Saga::new("a b", 1).then("a", run)),
        ("step", Saga::new("a", 1).then("", run)),
        ("step", shop.saga(1).then("ship", run)),
        ("step", shop.saga(1).step("late", run, async |_, _| Ok(()))),
    ];
    for (field, saga) in sagas {
        assert_eq!(wrong(saga, config()).field(), field);
    }
    let configs = [
        ("concurrency", config().concurrency(0)),
        ("concurrency", config().concurrency(100_001)),
        ("lease", config().lease(Duration::from_millis(999))),
        ("poll_interval", config().poll_interval(Duration::ZERO)),
        ("step_timeout", config().step_timeout(Duration::MAX)),
        ("base_delay", config().base_delay(Duration::ZERO)),
        ("max_delay", config().base_delay(secs(61))),
        ("retention", config().retention(secs(29))),
        ("max_state_bytes", config().max_state_bytes(0)),
    ];
    for (field, config) in configs {
        assert_eq!(wrong(shop.saga(1), config).field(), field);
    }
    let (never, shop) = (Duration::MAX, Shop::new(repeat_n(("charge", Fail), 80)));
    let largest = config().give_up(never).stuck_after(never).retention(never);
    assert_eq!(order(&shop.replica(largest).0, "7").await, "done");
}
