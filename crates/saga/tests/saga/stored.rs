//! The stored form, and the log in memory.

use std::assert_matches;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::context::{TraceContext, TraceState};
use mainstay_saga::log::{self, SagaLog as _};
use mainstay_saga::{Ended, MemoryLog, Runner, Saga, SagaConfig, StepError};

use super::{Shop, State, order};

const SAMPLE: &str = include_str!("first_release.json");

/// Runs a saga with this stored form, and returns its outcome.
async fn open(shop: &Shop, data: &[u8]) -> String {
    let sagas = shop.idle(SagaConfig::default());
    let mut record = sagas.prepare("7", State::new()).unwrap();
    record.data = data.to_vec();
    shop.log.create(&record, Duration::ZERO).await.unwrap();
    order(&shop.runner(), "7").await
}

#[tokio::test(start_paused = true)]
async fn log_in_memory_conforms() {
    log::check(&MemoryLog::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn saga_of_an_old_release_continues_with_the_same_keys() {
    let shop = Shop::default();
    let ended = open(&shop, SAMPLE.as_bytes()).await;
    assert_eq!(ended, "undone at charge: no funds");
    let expected = [
        ("refund", "68c59b285f7174299399d7540296aea8".to_owned()),
        ("release", "5a67ca48d2c0d788240bc7d0cf814a50".to_owned()),
    ];
    assert_eq!(*shop.calls.lock().unwrap(), expected);
    let record = shop.log.get("checkout", "7").await.unwrap().unwrap();
    assert_eq!(record.fingerprint, "4f53cda18c2baa0c0354bb5f9a3ecbe5");
}

#[tokio::test(start_paused = true)]
async fn traced_sample_is_still_written_and_continues_its_trace() {
    let sample = include_str!("release-3685f7a6.json").trim_end().as_bytes();
    let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let trace: TraceContext = parent.parse().unwrap();
    let trace = trace.with_state(TraceState::parse(b"vendor=7").unwrap());
    let shop = Shop::new([("charge", super::Act::Take(50))]);
    let (sagas, process) = shop.replica(SagaConfig::default());
    let start = sagas.start("7", State::new());
    trace.clone().in_scope(start).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    process.abort();
    let mut record = shop.log.get("checkout", "7").await.unwrap().unwrap();
    assert_eq!(record.data, sample);

    let charge = move |_, state: State| {
        assert_eq!(TraceContext::current(), Some(trace.clone()));
        async { Ok(state) }
    };
    let saga = Saga::new("checkout", 1).then("reserve", async |_, _| Err("ran again".into()));
    let log = MemoryLog::new();
    record.data = sample.to_vec();
    log.create(&record, Duration::ZERO).await.unwrap();
    let sagas = Runner::new(saga.then("charge", charge), log, SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(std::future::pending()));
    let ended = sagas.outcome("7").await.unwrap();
    assert_eq!(ended, Ended::Done(vec!["reserve".to_owned()]));
}

/// Runners of the first release reject unknown fields.
#[tokio::test(start_paused = true)]
async fn traced_saga_has_only_the_fields_of_the_first_release() {
    let fields = |data: &[u8]| {
        let progress: serde_json::Value = serde_json::from_slice(data).unwrap();
        assert_eq!(progress["format"], 1);
        let names = progress.as_object().unwrap().keys();
        names.cloned().collect::<Vec<_>>()
    };
    let sagas = Shop::default().idle(SagaConfig::default());
    let trace = TraceContext::root(&mainstay::Rng::seeded(1));
    let record = trace.in_scope(async { sagas.prepare("7", State::new()) });
    assert_eq!(
        fields(&record.await.unwrap().data),
        fields(SAMPLE.as_bytes())
    );
}

#[test]
fn fingerprint_has_all_digits_but_not_the_order_of_maps() {
    type Input = Vec<HashMap<u8, u128>>;
    let saga = Saga::<Input>::new("pay", 1).then("pay", async |_, input| Ok(input));
    let sagas = Runner::new(saga, MemoryLog::new(), SagaConfig::default()).unwrap();
    let fingerprint = |amount| {
        let input = vec![(0..20).map(|key| (key, amount)).collect()];
        sagas.prepare("7", input).unwrap().fingerprint
    };
    assert_eq!(fingerprint(1 << 70), fingerprint(1 << 70));
    assert_ne!(fingerprint(1 << 70), fingerprint((1 << 70) + 1));
}

#[tokio::test(start_paused = true)]
async fn each_undo_gets_the_state_that_its_step_returned() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let mut saga = Saga::<u32>::new("pay", 1);
    // `d` has an unknown outcome, so its undo gets its input.
    let steps = [("a", Some(1)), ("b", Some(0)), ("c", Some(30)), ("d", None)];
    for (name, fee) in steps {
        let run = move |_, cents| async move {
            let fee = fee.ok_or(std::io::Error::other("lost"))?;
            Ok::<_, StepError>(cents - fee)
        };
        let seen = Arc::clone(&seen);
        saga = saga.step(name, run, move |_, cents| {
            seen.lock().unwrap().push((name, cents));
            async { Ok(()) }
        });
    }
    let config = SagaConfig::default().give_up(Duration::ZERO);
    let sagas = Runner::new(saga, MemoryLog::new(), config).unwrap();
    let ended = sagas.start("7", 1001).await.unwrap().outcome().await;
    assert_matches!(ended, Ok(Ended::Undone(_)));
    let expected = [("d", 970), ("c", 970), ("b", 1000), ("a", 1000)];
    assert_eq!(*seen.lock().unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn unreadable_saga_is_stuck_alone_and_keeps_its_data() {
    let changed = |from, to| SAMPLE.replacen(from, to, 1).into_bytes();
    let cases = [
        (Vec::new(), "progress cannot be read"),
        (vec![0xff; 9], "progress cannot be read"),
        (SAMPLE.as_bytes()[..99].to_vec(), "progress cannot be read"),
        (changed("\"format\":1", "\"format\":2"), "has format 2"),
        (changed("undoing", "undone"), "unknown field"),
        (changed("\"unsure\":true,", ""), "missing field"),
        (changed("\"reserve\",", "\"hold\","), "stored steps"),
        (
            changed("\"charge\"]", "\"charge\",\"ship\"]"),
            "stored steps",
        ),
        (changed("\"reserve\",\"charge\"", ""), "stored steps"),
        (changed(":[\"reserve\"]", ":7"), "state cannot be read"),
    ];
    for (data, reason) in cases {
        let shop = Shop::default();
        let ended = open(&shop, &data).await;
        assert!(
            ended.starts_with("stuck") && ended.contains(reason),
            "{ended}"
        );
        assert_eq!(shop.called(), "");
        let kept = shop.log.get("checkout", "7").await.unwrap().unwrap().data;
        assert!(kept == data || kept.ends_with(b"\"state\":7}"));
        assert_eq!(order(&shop.runner(), "8").await, "done");
    }
}
