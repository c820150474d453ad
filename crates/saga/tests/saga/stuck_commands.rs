//! An operator continues a stuck saga.

use mainstay_saga::SagaConfig;

use super::Act::{Decline, Fail};
use super::{Shop, order, secs};

#[tokio::test(start_paused = true)]
async fn retry_and_confirm_no_effect_end_a_stuck_saga() {
    for (script, end) in [
        (&[("ship", Fail)][..], "done"),
        (&[("ship", Fail), ("ship", Decline)], "undone"),
    ] {
        let shop = Shop::new(script.to_vec());
        let (sagas, _) = shop.replica(SagaConfig::default().stuck_after(secs(0)));
        assert!(order(&sagas, "7").await.starts_with("stuck"));
        assert!(sagas.retry("7").await.unwrap());
        if order(&sagas, "7").await.starts_with("stuck") {
            let seen = sagas.inspect("7").await.unwrap().revision();
            assert!(sagas.confirm_no_effect("7", seen).await.unwrap());
        }
        let ended = order(&sagas, "7").await;
        assert!(ended.starts_with(end), "{ended}");
    }
}
