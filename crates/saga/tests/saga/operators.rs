//! The calls for operators.

use std::assert_matches;
use std::future::ready;
use std::iter::repeat_n;
use std::sync::{Arc, Mutex};

use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Ended, Error, MemoryLog, Revision, Runner, Saga, SagaConfig};
use mainstay_saga::{Settled, Status, StepError};
use tokio::time::sleep;

use super::Act::{Decline, Fail, Grow, Take};
use super::{Act, Sagas, Shop, State, order, secs};

/// Runs saga 7 until it is stuck, and forgets the calls so far.
async fn stuck(script: &[(&'static str, Act)]) -> (Shop, Sagas, Revision) {
    let shop = Shop::new(script.to_vec());
    let config = SagaConfig::default().stuck_after(secs(0));
    let (sagas, _) = shop.replica(config.max_state_bytes(100));
    assert!(order(&sagas, "7").await.starts_with("stuck"));
    shop.calls.lock().unwrap().clear();
    let revision = sagas.inspect("7").await.unwrap().revision();
    (shop, sagas, revision)
}

fn is_not_allowed(result: Result<bool, Error>, reason: &str) -> bool {
    matches!(result, Err(Error::NotAllowed(text)) if text.contains(reason))
}

#[tokio::test(start_paused = true)]
async fn retries_never_refund_an_order_that_may_be_shipped() {
    let script = [("ship", Fail), ("ship", Decline), ("ship", Decline)];
    let (shop, sagas, seen) = stuck(&script).await;
    for _ in 0..2 {
        assert!(sagas.retry("7").await.unwrap());
        let ended = order(&sagas, "7").await;
        assert!(
            ended.starts_with("stuck at ship: declined after"),
            "{ended}"
        );
    }
    assert!(!sagas.confirm_no_effect("7", seen).await.unwrap());
    let now = sagas.inspect("7").await.unwrap().revision();
    assert!(is_not_allowed(
        sagas.undo("7", now).await,
        "may have happened"
    ));
    assert_eq!(shop.called(), "ship ship");
}

#[tokio::test(start_paused = true)]
async fn step_that_has_happened_passes_its_state_on_once() {
    let (shop, sagas, seen) = stuck(&[("ship", Fail), ("mail", Fail)]).await;
    let confirm = || sagas.confirm_happened("7", seen, vec!["parcel".into()]);
    assert!(confirm().await.unwrap());
    assert_eq!(order(&sagas, "7").await, "stuck at mail: <refused>");
    assert!(!confirm().await.unwrap());
    // After the shipment, the saga only goes forward.
    let now = sagas.inspect("7").await.unwrap().revision();
    assert!(sagas.confirm_no_effect("7", now).await.unwrap());
    let state = ["parcel", "mail"].map(String::from).into();
    assert_eq!(sagas.outcome("7").await.unwrap(), Ended::Done(state));
    assert_eq!(shop.called(), "mail mail");
}

#[tokio::test(start_paused = true)]
async fn each_action_undoes_the_steps_that_may_have_an_effect() {
    let (forward, undoing) = (
        [("charge", Grow(100))],
        [("ship", Decline), ("refund", Fail)],
    );
    let cases = [
        (&[("ship", Fail)][..], "no effect", "refund release"),
        (&forward, "no effect", "release"),
        (&forward, "undo", "refund release"),
        (&undoing, "no effect", "release"),
        (&undoing, "undo", "refund release"),
        (&undoing, "happened", "refund release"),
    ];
    for (script, action, calls) in cases {
        let (shop, sagas, seen) = stuck(script).await;
        for is_first in [true, false] {
            let acted = match action {
                "no effect" => sagas.confirm_no_effect("7", seen).await,
                "undo" => sagas.undo("7", seen).await,
                _ => sagas.confirm_happened("7", seen, State::new()).await,
            };
            assert_eq!(acted.unwrap(), is_first);
        }
        assert!(order(&sagas, "7").await.starts_with("undone"));
        assert_eq!(shop.called(), calls, "{script:?}, {action}");
    }
}

/// Returns a saga whose state is the last receipt. The charge returns `charged`, or fails without
/// it. The refund needs the receipt `found`. Each undo that succeeds adds its state to `undone`.
fn with_receipts(charged: Option<&'static str>, undone: &Arc<Mutex<Vec<String>>>) -> Saga<String> {
    let run = |receipt: Option<&'static str>| {
        move |_, _| {
            ready(
                receipt
                    .map(str::to_owned)
                    .ok_or(StepError::from("no response")),
            )
        }
    };
    let undo = |is_refund: bool| {
        let undone = Arc::clone(undone);
        move |_, receipt: String| {
            if is_refund && receipt != "found" {
                return ready(Err(StepError::from("unknown receipt")));
            }
            undone.lock().unwrap().push(receipt);
            ready(Ok(()))
        }
    };
    Saga::new("checkout", 1)
        .step("quote", run(Some("quoted")), undo(false))
        .step("reserve", run(Some("reserved")), undo(false))
        .step("charge", run(charged), undo(true))
        .then("ship", |_, _| ready(Err(StepError::declined("no"))))
}

#[tokio::test(start_paused = true)]
async fn confirmed_state_reaches_only_the_undo_of_its_step() {
    // The charge has an unknown outcome, keeps the state, or changes it.
    for charged in [None, Some("reserved"), Some("charged")] {
        for receipts in [&["found"][..], &["mistyped", "found"]] {
            let undone = Arc::default();
            let saga = with_receipts(charged, &undone);
            let config = SagaConfig::default().stuck_after(secs(0));
            let sagas = Runner::new(saga, MemoryLog::new(), config).unwrap();
            tokio::spawn(sagas.clone().run(std::future::pending()));
            sagas.start("7", String::new()).await.unwrap();
            for &receipt in receipts {
                assert_matches!(sagas.outcome("7").await, Ok(Ended::Stuck(_)));
                let seen = sagas.inspect("7").await.unwrap().revision();
                let confirmed = sagas.confirm_happened("7", seen, receipt.to_owned());
                assert!(confirmed.await.unwrap());
            }
            assert_matches!(sagas.outcome("7").await, Ok(Ended::Undone(_)));
            let expected = ["found", "reserved", "quoted"];
            assert_eq!(
                *undone.lock().unwrap(),
                expected,
                "{charged:?}, {receipts:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn saga_can_be_undone_between_attempts_but_not_during_one() {
    let shop = Shop::new([("reserve", Take(5)), ("charge", Fail)]);
    let (sagas, _) = shop.replica(SagaConfig::default().base_delay(secs(60)));
    sagas.start("7", State::new()).await.unwrap();
    let undo = async || {
        let seen = sagas.inspect("7").await.unwrap();
        sagas.undo("7", seen.revision()).await
    };
    assert!(is_not_allowed(undo().await, "in an attempt"));
    sleep(secs(6)).await;
    assert!(undo().await.unwrap());
    let ended = order(&sagas, "7").await;
    assert_eq!(ended, "undone at charge: an operator undid the saga");
    assert_eq!(shop.called(), "reserve charge refund release");
    assert!(is_not_allowed(undo().await, "has ended"));
}

#[tokio::test(start_paused = true)]
async fn settling_ends_a_saga_of_any_version_without_a_call() {
    let (shop, sagas, seen) = stuck(&[("ship", Fail)]).await;
    let new = Runner::new(shop.saga(2), shop.log.clone(), SagaConfig::default()).unwrap();
    assert!(is_not_allowed(
        new.confirm_no_effect("7", seen).await,
        "version 1"
    ));
    let large = sagas.settle("7", seen, Settled::Done(vec!["x".repeat(100)]));
    assert_matches!(large.await, Err(Error::State(_)));
    let done = Settled::Done(vec!["by hand".into()]);
    assert!(new.settle("7", seen, done).await.unwrap());
    let refunded = || Settled::Undone("refunded by hand".into());
    assert!(!new.settle("7", seen, refunded()).await.unwrap());
    let ended = sagas.outcome("7").await.unwrap();
    assert_eq!(ended, Ended::Done(vec!["by hand".into()]));

    let mut unreadable = sagas.prepare("8", State::new()).unwrap();
    unreadable.data.truncate(9);
    shop.log.create(&unreadable, secs(0)).await.unwrap();
    order(&sagas, "8").await;
    assert!(sagas.retry("8").await.unwrap());
    order(&sagas, "8").await;
    let seen = sagas.inspect("8").await.unwrap();
    assert_eq!(seen.state_json(), None);
    assert!(is_not_allowed(
        sagas.undo("8", seen.revision()).await,
        "cannot be read"
    ));
    assert!(
        sagas
            .settle("8", seen.revision(), refunded())
            .await
            .unwrap()
    );
    assert_eq!(
        order(&sagas, "8").await,
        "undone at reserve: refunded by hand"
    );
    assert_eq!(shop.called(), "");
}

#[tokio::test(start_paused = true)]
async fn inspection_has_the_key_and_a_revision_that_survives_json() {
    let shop = Shop::new([("ship", Decline), ("refund", Fail)]);
    let (sagas, _) = shop.replica(SagaConfig::default().stuck_after(secs(0)));
    order(&sagas, "7").await;
    let seen = sagas.inspect("7").await.unwrap();
    let expected = serde_json::json!({
        "id": "7", "version": 1, "revision": seen.revision().to_string(), "status": "stuck",
        "step": "charge", "key": shop.calls.lock().unwrap()[1].1,
        "reason": "the undo fails: <refused>", "undoing": {"step": "ship", "reason": "no"},
        "state": ["reserve", "charge"],
    });
    assert_eq!(serde_json::to_value(&seen).unwrap(), expected);
    let revision: Revision = serde_json::from_value(expected["revision"].clone()).unwrap();
    assert_eq!(revision, seen.revision());
    assert!(!format!("{seen:?}").contains("reserve"));
}

#[tokio::test(start_paused = true)]
async fn pages_have_each_saga_once_and_all_are_retried_once() {
    // Half of the sagas are stuck again at once.
    let shop = Shop::new(repeat_n(("ship", Fail), 300));
    let (sagas, _) = shop.replica(SagaConfig::default().stuck_after(secs(0)));
    let ids: Vec<_> = (100..300).map(|id| id.to_string()).collect();
    for id in ids.iter().rev() {
        order(&sagas, id).await;
    }
    let mut listed = Vec::<String>::new();
    for size in [70, 70, 60, 0] {
        let page = sagas.list(Status::Stuck, listed.last().map(String::as_str), 70);
        let page = page.await.unwrap();
        assert_eq!(page.len(), size);
        listed.extend(page.iter().map(|saga| saga.id().to_owned()));
    }
    assert_eq!(listed, ids);
    assert_eq!(sagas.retry_all().await.unwrap(), 200);
    sleep(secs(1)).await;
    for (status, limit, size) in [
        (Status::Stuck, u32::MAX, 100),
        (Status::Done, 999, 100),
        (Status::Done, 0, 0),
    ] {
        assert_eq!(sagas.list(status, None, limit).await.unwrap().len(), size);
    }
    let invalid = sagas.list(Status::Done, Some("\0"), 1).await;
    assert_matches!(invalid, Err(Error::InvalidId(_)));
}

#[tokio::test(start_paused = true)]
async fn saga_of_a_dead_runner_is_settled_after_its_lease() {
    let shop = Shop::new([("reserve", Take(50))]);
    let (old, process) = shop.replica(SagaConfig::default());
    let new = Runner::new(shop.saga(2), shop.log.clone(), SagaConfig::default()).unwrap();
    old.start("7", State::new()).await.unwrap();
    let seen = new.inspect("7").await.unwrap().revision();
    let settle = async || {
        new.settle("7", seen, Settled::Undone("by hand".into()))
            .await
    };
    sleep(secs(45)).await;
    assert!(is_not_allowed(settle().await, "wait for the lease"));
    process.abort();
    sleep(secs(20)).await;
    assert!(is_not_allowed(settle().await, "wait for the lease"));
    sleep(secs(10)).await;
    assert!(settle().await.unwrap());
    assert!(!settle().await.unwrap());
    assert_eq!(
        order(&shop.runner(), "7").await,
        "undone at reserve: by hand"
    );
    assert_eq!(shop.called(), "reserve");
}
