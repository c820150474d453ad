//! The circuit waits for the retries of a burst, also after some calls have used up their attempts.

use futures::future::join_all;
use mainstay::Rng;
use mainstay::breaker::State;
use mainstay::retry::{Jitter, RetryConfig, RetryLayer};
use test_support::MS;
use tokio::time::{Instant, sleep};
use tower::service_fn;
use tower::util::BoxCloneSyncService;

use super::*;

type Client = BoxCloneSyncService<(), (), BoxError>;

/// Returns a client with the default breaker. Its service is down for the time `fault`.
fn client(retry: RetryLayer, fault: Duration) -> (Client, BreakerHandle) {
    let began = Instant::now();
    let service = service_fn(move |()| async move {
        let is_down = began.elapsed() < fault;
        sleep(5 * MS).await;
        if is_down { Err("down".into()) } else { Ok(()) }
    });
    let breaker = BreakerLayer::new("upstream", BreakerConfig::default()).unwrap();
    let handle = breaker.handle();
    (Client::new((retry, breaker).layer(service)), handle)
}

async fn burst(client: &Client) -> Vec<Result<(), BoxError>> {
    join_all((0..20).map(|_| client.clone().oneshot(()))).await
}

#[tokio::test(start_paused = true)]
async fn short_fault_rejects_no_retry_of_a_burst() {
    for seed in 0..20 {
        let retry = RetryLayer::new("upstream", 3).unwrap();
        let (client, handle) = client(retry.rng(Rng::seeded(seed)), 100 * MS);
        let successes = burst(&client).await.iter().flatten().count();
        assert!((1..20).contains(&successes), "seed {seed}: {successes}");
        assert_eq!(handle.snapshot().epoch(), 0, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn outage_opens_at_the_first_failure_after_250_ms() {
    for (span, state) in [(249 * MS, State::Closed), (250 * MS, State::Open)] {
        let config = RetryConfig::from(2).jitter(Jitter::None);
        let retry = RetryLayer::new("upstream", config).unwrap();
        let (client, handle) = client(retry, Duration::MAX);
        let began = Instant::now();
        burst(&client).await;
        assert_eq!(handle.state(), State::Closed);
        tokio::time::sleep_until(began + span).await;
        tokio::spawn(client.oneshot(()));
        sleep(6 * MS).await;
        assert_eq!(handle.state(), state, "{span:?}");
    }
}
