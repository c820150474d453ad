//! Tests of call durations, metric labels and access to the inner service.

use mainstay::Name;
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyKeyLayer, IdempotencyLayer, StoreDown,
};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use test_support::{MS, Metrics, SECOND, runtime};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{App, pay};
use crate::map_store::{Fault, MapStore, Op};

#[tokio::test(start_paused = true)]
async fn timed_layer_records_durations_of_all_calls() {
    let metrics = Metrics::of("idempotency", "pay");
    let layer = metrics.record(|| {
        let id = ByMessageId::new(|millis: &u32| (*millis > 0).then(|| millis.to_be_bytes()));
        let config = IdempotencyConfig::default();
        let name = Name::from("pay").timed();
        let layer = IdempotencyLayer::new(name, config, id, DoneOnly::new(), store());
        layer.unwrap().single_tenant()
    });
    let service = layer.layer(tower::service_fn(async |millis: u32| {
        sleep(MS * millis.max(500)).await;
        Ok::<_, BoxError>(())
    }));
    for millis in [3000, 3000, 0] {
        service.clone().oneshot(millis).await.unwrap();
    }
    let cancelled = timeout(SECOND, service.oneshot(4000)).await;
    assert!(cancelled.is_err());

    let expected = [3.0, 0.0, 0.5];
    assert_eq!(
        metrics.durations(),
        expected,
        "an execution, a replay, no key"
    );
}

fn store() -> crate::map_store::Node {
    MapStore::default().node()
}

#[test]
fn bypass_counter_has_its_cause_under_both_label_names() {
    let recorder = DebuggingRecorder::new();
    metrics::with_local_recorder(&recorder, || {
        runtime().block_on(async {
            let config = IdempotencyConfig::default().store_down(StoreDown::Run);
            let app = App::new(config, []);
            app.node.always(Op::Claim, Fault::Error);
            app.call(pay()).await.unwrap();
        });
    });
    let mut labels = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        let is_bypassed = key.key().name() == "mainstay_idempotency_bypassed_total";
        if is_bypassed && value == DebugValue::Counter(1) {
            let own = key.key().labels().skip(2);
            labels.extend(own.map(|label| (label.key().to_owned(), label.value().to_owned())));
        }
    }
    assert_eq!(labels, [("reason".to_owned(), "store_down".to_owned())]);
}

#[test]
fn services_give_access_to_their_inner_service() {
    let id = ByMessageId::new(|id: &u32| Some(id.to_be_bytes()));
    let config = IdempotencyConfig::default();
    let layer = IdempotencyLayer::new("pay", config, id, DoneOnly::new(), store()).unwrap();
    let mut service = layer.single_tenant().layer(7);
    *service.get_mut() += 1;
    assert_eq!((*service.get_ref(), service.into_inner()), (8, 8));

    let mut service = IdempotencyKeyLayer::new("pay").layer(7);
    *service.get_mut() += 1;
    assert_eq!((*service.get_ref(), service.into_inner()), (8, 8));
}
