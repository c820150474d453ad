//! Limits, hedges and keys.

use std::future::pending;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::quota::QuotaLayer;
use mainstay::rate::{Rate, RateConfig, RateKey, RateLayer};
use mainstay::stack::{PerKeyLayer, Stack};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::TestResult;
use crate::monitor::Monitor;
use crate::traffic::{Tally, millis, seconds, send};

async fn succeed<T>(_: T) -> Result<(), BoxError> {
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn adaptive_limit_equals_the_calls_that_it_admits() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let layer = BulkheadLayer::new("db", BulkheadConfig::from(200).adaptive(true))?;
    let first_limit = f64::from(layer.handle().limit());
    let workers = &Semaphore::new(10);
    let busy = layer.layer(service_fn(move |()| async move {
        let _worker = workers.acquire().await?;
        sleep(millis(50)).await;
        Ok::<_, BoxError>(())
    }));
    let hung = layer.layer(service_fn(move |()| {
        tally.add("admitted");
        pending::<Result<(), BoxError>>()
    }));
    let call = async |_| _ = busy.clone().oneshot(()).await;
    // An overload lowers the limit. Then a burst of hung calls takes all permits.
    let calls = async {
        send(500, millis(20), call).await;
        send(5000, millis(3), call).await;
        send(300, millis(0), async |_| _ = hung.clone().oneshot(()).await).await;
    };
    let dashboard = monitor.minute(calls).await;

    let limit = tally.count("admitted");
    assert_ne!(limit, first_limit);
    dashboard.assert_lines(
        "Limits of bulkheads",
        &[("db", limit), ("db (adaptive)", limit)],
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn bulkhead_that_is_off_still_shows_its_limit() -> TestResult {
    let monitor = Monitor::install();
    let _layer = BulkheadLayer::new("db", BulkheadConfig::from(7).enabled(false))?;
    let dashboard = monitor.minute(async {}).await;

    dashboard.assert_lines("Limits of bulkheads", &[("db", 7.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn quota_shows_the_calls_that_wait() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let service = QuotaLayer::new("maps", Rate::per_second(1))?.layer(service_fn(succeed));
    let calls = send(190, millis(310), async |_| {
        tally.add_result(service.clone().oneshot(()).await);
    });
    let dashboard = monitor.minute(calls).await;

    let rejected = tally.count("quota_exhausted");
    let waiting = 190.0 - tally.count("ok") - rejected;
    dashboard.assert_lines("Calls that wait for a quota", &[("maps", waiting)]);
    dashboard.assert_lines("Rejections by kind", &[("maps quota_exhausted", rejected)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn rate_limit_shows_the_calls_that_wait() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let config = RateConfig::from(Rate::per_second(1)).max_wait(seconds(10));
    let service = RateLayer::new("api", config)?.layer(service_fn(succeed));
    let calls = send(190, millis(310), async |_| {
        tally.add_result(service.clone().oneshot(()).await);
    });
    let dashboard = monitor.minute(calls).await;

    let rejected = tally.count("rate_limited");
    let waiting = 190.0 - tally.count("ok") - rejected;
    dashboard.assert_lines("Calls that wait for a rate limit", &[("api", waiting)]);
    dashboard.assert_lines("Rejections by kind", &[("api rate_limited", rejected)]);
    dashboard.assert_lines("Calls without a key", &[]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hedges_show_as_won_lost_or_denied() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let service = service_fn(move |(number, sent): (u32, Instant)| async move {
        let is_hedge = !sent.elapsed().is_zero();
        if is_hedge {
            tally.add("hedge");
        }
        let is_fast = number < 1000 || (is_hedge && number % 3 == 0);
        sleep(if is_fast { millis(10) } else { seconds(1) }).await;
        Ok::<_, BoxError>(if is_hedge { "won" } else { "first" })
    });
    let service = HedgeLayer::new("search", HedgeConfig::default())?.layer(service);
    // The last 50 calls are slow, which is more than the layer may hedge.
    let calls = send(1050, millis(5), async |number| {
        let request = (number, Instant::now());
        tally.add(service.clone().oneshot(request).await.unwrap());
    });
    let dashboard = monitor.minute(calls).await;

    let sent = tally.count("hedge");
    let won = tally.count("won");
    dashboard.assert_lines(
        "Hedges, sent and denied",
        &[
            ("search won", won),
            ("search lost", sent - won),
            ("search denied", 50.0 - sent),
        ],
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn rate_limit_shows_missing_keys_and_a_full_table() -> TestResult {
    let monitor = Monitor::install();
    let config = RateConfig::from(Rate::per_hour(10)).keys(8);
    let service = RateLayer::new("api", config)?
        .key(|user: &u32| (*user < 30).then(|| RateKey::of(user)))
        .layer(service_fn(succeed));
    // All calls pass, so the 22 keys without room do not share one limit of 10.
    let calls = send(35, seconds(1), async |user| {
        service.clone().oneshot(user).await.unwrap();
    });
    let dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Calls whose key had no room", &[("api rate", 22.0)]);
    dashboard.assert_lines("Calls without a key", &[("api", 5.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn stacks_of_keys_show_their_overflow_and_summed_limits() -> TestResult {
    let monitor = Monitor::install();
    let stack = |name| Stack::plain_client(name).bulkhead(10).build();
    let service = PerKeyLayer::new("hosts", u32::to_string, 3, stack)?.layer(service_fn(succeed));
    let calls = send(50, seconds(1), async |number| {
        service.clone().oneshot(number % 5).await.unwrap();
    });
    let dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Calls whose key had no room", &[("hosts per_key", 20.0)]);
    // Three keys and the overflow stack.
    dashboard.assert_lines("Limits of bulkheads", &[("hosts", 40.0)]);
    Ok(())
}
