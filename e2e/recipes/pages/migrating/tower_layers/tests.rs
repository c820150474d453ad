use std::future::{Ready, ready};

use futures::future::join_all;
use mainstay::Kind;
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate};
use mainstay::retry::{RetryConfig, RetryLayer, Unlimited};
use tokio::time::{Instant, sleep};
use tower::load_shed::error::Overloaded;
use tower::retry::Policy;
use tower::timeout::error::Elapsed;
use tower::{Layer as _, Service, ServiceBuilder};

use super::*;
use crate::migrating::situations::{self, Situation};
use crate::ms;

/// Translates an error as the page's table does.
fn towers_error(error: Error<io::Error>) -> BoxError {
    match error {
        Error::Inner(error) => error.into(),
        Error::Rejected(it) if it.kind() == Kind::Timeout => Elapsed::new().into(),
        Error::Rejected(it) if it.kind() == Kind::BulkheadFull => Overloaded::new().into(),
        other @ Error::Rejected(_) => other.into(),
    }
}

#[tokio::test(start_paused = true)]
async fn port_has_the_results_runs_and_times_of_tower() {
    let old = ServiceBuilder::new()
        .load_shed()
        .concurrency_limit(64)
        .timeout(Duration::from_secs(10));
    for situation in situations::COMMON {
        let before = situation.through(|inner| old.service(inner)).await;
        let after = situation
            .through(|inner| protect(inner).unwrap().map_err(towers_error))
            .await;
        after.assert_same_work(&before);
        assert_eq!(after.elapsed, before.elapsed, "{situation:?}");
        match situation {
            Situation::SlowCall => assert_eq!(after.only_call(), ("request timed out", 1)),
            Situation::Burst(_) => assert_eq!(after.runs.iter().sum::<u32>(), 64),
            _ => assert!(after.runs.iter().all(|&runs| runs == 1)),
        }
    }
}

/// Returns a service that is not ready while four calls run. Each call takes 4 s.
fn limited_to_four() -> Prices<io::Error> {
    let service = ServiceBuilder::new()
        .concurrency_limit(4)
        .service_fn(async |item| {
            sleep(ms(4000)).await;
            Ok(item)
        });
    Prices::new(service)
}

#[tokio::test(start_paused = true)]
async fn only_load_shed_rejects_calls_to_an_unready_service() {
    let old = ServiceBuilder::new().load_shed().concurrency_limit(64);
    assert_eq!(successes_of_100(old.service(limited_to_four())).await, 4);

    let start = Instant::now();
    let port = protect(limited_to_four()).unwrap();
    assert_eq!(successes_of_100(port).await, 64);
    assert_eq!(start.elapsed().as_secs(), 64, "far above the timeout");

    let builder = Stack::plain_client("prices").bulkhead(64).own_error();
    let stack = builder.without_retry().without_breaker().build().unwrap();
    let shedding = ServiceBuilder::new().load_shed().service(limited_to_four());
    assert_eq!(successes_of_100(stack.boxed(shedding)).await, 4);
}

fn is_transient(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::NotFound
}

#[derive(Clone)]
struct Retries {
    left: u32,
}

impl Policy<u32, u32, io::Error> for Retries {
    type Future = Ready<()>;

    fn retry(&mut self, _: &mut u32, result: &mut io::Result<u32>) -> Option<Ready<()>> {
        self.left = self.left.checked_sub(1)?;
        result.as_ref().is_err_and(is_transient).then(|| ready(()))
    }

    fn clone_request(&mut self, request: &u32) -> Option<u32> {
        Some(*request)
    }
}

#[tokio::test(start_paused = true)]
async fn retry_layer_has_the_results_and_runs_of_a_policy() -> Result<(), ConfigError> {
    let name = "prices";
    let attempts = 4;
    let old = ServiceBuilder::new().retry(Retries { left: 3 });
    for situation in situations::COMMON {
        let retry = RetryLayer::new(name, attempts)?
            .retry_if(is_transient)
            .budget(Unlimited);
        let port = (retry, mainstay::error::layer());
        let before = situation.through(|inner| old.service(inner)).await;
        let after = situation
            .through(|inner| port.layer(inner).map_err(towers_error))
            .await;
        assert_eq!(before.runs, situation.runs_with_three_retries());
        after.assert_same_work(&before);
        if matches!(situation, Situation::LongOutage) {
            assert!(
                after.elapsed > before.elapsed,
                "only the port has a backoff"
            );
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retry_if_needs_a_setting_for_the_ports_timeouts() {
    let runs = async |config| {
        let retry = RetryLayer::new("prices", config).unwrap();
        let retry = retry.retry_if(|_: &io::Error| false);
        let port = |inner| retry.layer(protect(inner).unwrap());
        Situation::SlowCall.through(port).await.runs
    };
    let config = || RetryConfig::from(4);
    assert_eq!(runs(config().retry_timeouts(true)).await, [4]);
    assert_eq!(runs(config()).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn quota_delays_every_call_that_towers_limit_delays() {
    let n: u32 = 10;
    let period = ms(1000);
    let old = ServiceBuilder::new()
        .buffer(1024)
        .rate_limit(n.into(), period);
    for situation in situations::COMMON
        .into_iter()
        .chain([Situation::Burst(3000)])
    {
        let config = QuotaConfig::default()
            .requests([Rate::new(n, period)])
            .max_wait(Duration::MAX)
            .queue(u32::MAX);
        let port = (
            QuotaLayer::new("prices", config).unwrap(),
            mainstay::error::layer(),
        );
        let before = situation.through(|inner| old.service(inner)).await;
        let after = situation
            .through(|inner| port.layer(inner).map_err(towers_error))
            .await;
        after.assert_same_work(&before);
        let difference = after.elapsed.abs_diff(before.elapsed);
        assert!(difference <= period, "{situation:?}: {difference:?}");
    }
}

/// Returns a service that refuses connections for `outage`. A successful call takes 200 ms.
fn restarting(outage: Duration) -> Prices<io::Error> {
    let start = Instant::now();
    Prices::new(service_fn(move |item| async move {
        if start.elapsed() < outage {
            sleep(ms(1)).await;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        sleep(ms(200)).await;
        Ok(item)
    }))
}

async fn successes_of_100(service: impl Service<u32> + Clone) -> usize {
    let results = join_all((0..100).map(|item| service.clone().oneshot(item))).await;
    results.iter().filter(|result| result.is_ok()).count()
}

#[tokio::test(start_paused = true)]
async fn only_towers_limit_delays_refused_connections() {
    let limit = ServiceBuilder::new().buffer(100).rate_limit(5, ms(1000));
    let before = limit.service(restarting(ms(1500)));
    assert_eq!(successes_of_100(before).await, 90);

    let kept = limit.service(protect(restarting(ms(1500))).unwrap());
    assert_eq!(successes_of_100(kept).await, 90);

    let quota = QuotaLayer::new("prices", Rate::per_second(5)).unwrap();
    let replaced = (quota, mainstay::error::layer()).layer(restarting(ms(1500)));
    assert_eq!(successes_of_100(replaced).await, 0);
}

#[tokio::test(start_paused = true)]
async fn retries_around_towers_limit_need_a_long_ready_max() {
    let successes = async |config| {
        let service = ServiceBuilder::new()
            .layer(RetryLayer::new("prices", config).unwrap().budget(Unlimited))
            .layer(mainstay::error::layer())
            .concurrency_limit(5)
            .service(restarting(ms(1)));
        successes_of_100(service).await
    };
    let config = || RetryConfig::from(4);
    assert_eq!(successes(config()).await, 95);
    assert_eq!(successes(config().ready_max(Duration::MAX)).await, 100);
}
