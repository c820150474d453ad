use backon::{ExponentialBuilder, Retryable as _};
use tower::{ServiceExt as _, service_fn};

use super::*;
use crate::migrating::situations::{self, Inner, Situation};

async fn old(inner: Inner, item: u32) -> io::Result<u32> {
    let call = || inner.clone().oneshot(item);
    let retry = call.retry(ExponentialBuilder::default()).when(is_transient);
    retry.sleep(tokio::time::sleep).await
}

#[tokio::test(start_paused = true)]
async fn port_has_the_results_runs_and_waits_of_backon() {
    let above_default_bulkhead = Situation::Burst(10_001);
    for situation in situations::COMMON
        .into_iter()
        .chain([above_default_bulkhead])
    {
        let stack = &build_stack().unwrap();
        let port = |inner: Inner, item| with_retries(stack, move || inner.clone().oneshot(item));
        let before = situation
            .through(|inner| service_fn(move |item| old(inner.clone(), item)))
            .await;
        let after = situation
            .through(|inner| service_fn(move |item| port(inner.clone(), item)))
            .await;
        assert_eq!(before.runs, situation.runs_with_three_retries());
        after.assert_same_work(&before);
        assert_eq!(after.elapsed, before.elapsed, "{situation:?}");
    }
}
