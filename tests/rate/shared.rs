//! Limits that several processes share through a store.

use std::assert_matches;
use std::collections::HashMap;
use std::error::Error as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use mainstay::http::RateLimitFields;
use mainstay::rate::{
    Meter, Rate, RateConfig, RateExceeded, RateKey, RateLayer, RateStore, Sharing,
};
use mainstay::{Deadline, Kind, Rng};
use test_support::{Events, MS, Metrics, SECOND, rejection};
use tokio::time::{Instant, sleep, sleep_until};
use tower::{BoxError, Layer as _, ServiceExt as _};

use crate::{
    Order, OrderCost, OrderKey, OrderLayer, by_tenant, cost, layer, order, pass, rejected, service,
};

/// A store that follows the docs of `RateStore`.
#[derive(Clone, Default)]
pub(crate) struct MapStore(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The times at which the limits of each key are full, and their last meters.
    keys: HashMap<String, HashMap<u64, (Instant, Meter)>>,
    health: Health,
    requests: u32,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Health {
    #[default]
    Works,
    Fails,
    Hangs,
    /// Charges each request, and responds at this time.
    StallsUntil(Instant),
}

impl MapStore {
    pub(crate) fn set(&self, health: Health) {
        self.0.lock().unwrap().health = health;
    }

    pub(crate) fn requests(&self) -> u32 {
        std::mem::take(&mut self.0.lock().unwrap().requests)
    }

    /// Creates the layer of one of three processes.
    pub(crate) fn layer(&self, config: impl Into<RateConfig>) -> OrderLayer {
        let layer = RateLayer::shared("desk", config, Sharing::new(self.clone(), 3)).unwrap();
        layer.key(by_tenant as OrderKey).cost(cost as OrderCost)
    }
}

impl RateStore for MapStore {
    type Error = BoxError;

    async fn charge(
        &self,
        key: &str,
        meters: &mut [Meter],
        max_wait: Duration,
    ) -> Result<Duration, BoxError> {
        let health = {
            let mut state = self.0.lock().unwrap();
            state.requests += 1;
            state.health
        };
        match health {
            Health::Works => Ok(self.apply(key, meters, max_wait)),
            Health::Fails => Err("connection refused".into()),
            Health::Hangs => std::future::pending().await,
            Health::StallsUntil(end) => {
                let wait = self.apply(key, meters, max_wait);
                sleep_until(end).await;
                Ok(wait)
            }
        }
    }
}

impl MapStore {
    pub(crate) fn apply(&self, key: &str, meters: &mut [Meter], max_wait: Duration) -> Duration {
        let (now, mut state) = (Instant::now(), self.0.lock().unwrap());
        let full = state.keys.entry(key.to_owned()).or_default();
        let mut wait = Duration::ZERO;
        for meter in &mut *meters {
            let (at, old) = *full.get(&meter.id).unwrap_or(&(now, *meter));
            let convert = |time: Duration| {
                let nanos = time.as_nanos() * meter.unit.as_nanos() / old.unit.as_nanos();
                Duration::from_nanos(nanos.try_into().unwrap())
            };
            let mut stored = convert(at - now);
            if meter.unit <= old.unit {
                stored =
                    stored.saturating_sub(convert(old.capacity).saturating_sub(meter.capacity));
            }
            meter.used = meter.used.max(stored) + meter.unreported;
            wait = wait.max((meter.used + meter.price).saturating_sub(meter.capacity));
        }
        for meter in meters {
            if wait <= max_wait {
                meter.used = meter.used.max(wait) + meter.price;
            }
            full.insert(meter.id, (now + meter.used, *meter));
        }
        wait
    }
}

#[tokio::test(start_paused = true)]
async fn three_processes_decide_like_one_layer() {
    for seed in 0..20 {
        let limits = [Rate::per_second(10), Rate::per_minute(200).burst(25)];
        let config = RateConfig::from(limits).max_wait(MS * 150 * (seed % 2));
        let (store, rng) = (MapStore::default(), Rng::seeded(seed.into()));
        let processes = [(); 3].map(|()| service(&store.layer(config.clone())));
        let one = service(&layer(config));
        for _ in 0..200 {
            let below = |end| u32::try_from(rng.bits() % end).unwrap();
            sleep(MS * below(100)).await;
            let (tenant, cost) = (below(3).into(), below(13));
            let order = Order { tenant, cost };
            let started = Instant::now();
            let outcome = |result: Result<u64, BoxError>| {
                let result = result.map_err(|error| rejection::<(), BoxError>(Err(error)));
                let result =
                    result.map_err(|rejection| (rejection.kind(), rejection.retry_after()));
                (result, started.elapsed())
            };
            let process = processes[below(3) as usize].clone();
            let (shared, local) =
                tokio::join!(async { outcome(process.oneshot(order).await) }, async {
                    outcome(one.clone().oneshot(order).await)
                });
            assert_eq!(shared, local, "seed {seed}");
            assert_eq!(store.requests(), u32::from((1..=10).contains(&cost)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn local_share_and_store_continue_from_each_other() {
    let (store, events) = (MapStore::default(), Events::capture());
    let metrics = Metrics::of("rate", "desk");
    let service = service(&metrics.record(|| store.layer(Rate::per_hour(90))));
    service
        .clone()
        .oneshot(Order {
            tenant: 1,
            cost: 30,
        })
        .await
        .unwrap();

    store.set(Health::Fails);
    assert_eq!(pass(&service, order(1)).await, 20, "a third of the rest");
    assert_eq!(pass(&service, order(2)).await, 30);
    assert_eq!(
        rejected(&service, order(2)).await.retry_after(),
        Some(SECOND * 120)
    );
    assert!((metrics.totals()["rate_local_total"] - 53.0).abs() < 0.1);
    let lines = events.lines().into_iter();
    let warnings: Vec<_> = lines
        .filter(|line| line.level == tracing::Level::WARN)
        .collect();
    assert_matches!(&*warnings, [only] if only.fields.ends_with("connection refused"));

    // The store is back without its data.
    *store.0.lock().unwrap() = State::default();
    sleep(SECOND).await;
    assert_eq!(pass(&service, order(1)).await, 90 - 30 - 20);
    assert_eq!(pass(&service, order(3)).await, 90);
}

#[tokio::test(start_paused = true)]
async fn calls_of_each_share_are_charged_once() {
    let store = MapStore::default();
    let processes = [(); 3].map(|()| service(&store.layer(Rate::per_day(90))));
    store.set(Health::Fails);
    for (process, cost) in processes.iter().zip([40, 5]) {
        process
            .clone()
            .oneshot(Order { tenant: 1, cost })
            .await
            .unwrap();
    }
    store.set(Health::Works);
    sleep(SECOND).await;
    for process in processes.iter().cycle().take(6) {
        process.clone().oneshot(order(1)).await.unwrap();
    }
    assert_eq!(pass(&processes[2], order(1)).await, 90 - 40 - 5 - 6);
}

#[tokio::test(start_paused = true)]
async fn used_units_survive_a_change_of_the_limits() {
    for health in [Health::Works, Health::Fails] {
        let store = MapStore::default();
        let layer = store.layer(Rate::per_day(90));
        let (handle, service) = (layer.handle(), service(&layer));
        assert_eq!(pass(&service, order(1)).await, 90);
        store.set(health);
        handle
            .reconfigure([Rate::per_hour(900), Rate::per_day(120)])
            .unwrap();
        let more = if health == Health::Works { 30 } else { 10 };
        assert_eq!(pass(&service, order(1)).await, more);
        handle.reconfigure(Rate::per_day(60)).unwrap();
        assert_eq!(pass(&service, order(1)).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn limits_with_one_period_are_counted_apart() {
    let limits = [Rate::per_hour(10), Rate::per_hour(3_600).burst(2)];
    let service = service(&MapStore::default().layer(limits));
    let mut passed = Vec::new();
    for _ in 0..6 {
        passed.push(pass(&service, order(1)).await);
        sleep(SECOND * 2).await;
    }
    assert_eq!(passed, [2, 2, 2, 2, 2, 0]);
}

#[tokio::test(start_paused = true)]
async fn long_timeout_does_not_make_each_call_a_probe() {
    let store = MapStore::default();
    store.set(Health::Hangs);
    let sharing = Sharing::new(store, 1).timeout(SECOND);
    let layer = RateLayer::shared("desk", Rate::per_hour(100), sharing).unwrap();
    let (service, started) = (service(&layer.cost(cost as OrderCost)), Instant::now());
    assert_eq!(pass(&service, order(0)).await, 100);
    assert_eq!(started.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn long_timeout_grants_no_burst_after_an_outage() {
    let store = MapStore::default();
    let sharing = Sharing::new(store.clone(), 1).timeout(SECOND * 10);
    let layer = RateLayer::shared("desk", Rate::per_second(100), sharing).unwrap();
    let service = service(&layer.cost(cost as OrderCost));
    store.set(Health::Fails);
    assert_eq!(pass(&service, order(0)).await, 100);
    store.set(Health::Works);
    sleep(MS * 200).await;
    assert_eq!(pass(&service, order(0)).await, 20);
    assert_eq!(store.0.lock().unwrap().keys.len(), 1, "the store decided");
}

#[tokio::test(start_paused = true)]
async fn call_above_the_burst_of_a_share_leaves_a_debt() {
    let store = MapStore::default();
    store.set(Health::Fails);
    let service = service(&store.layer(Rate::per_second(10)));
    let large = Order {
        tenant: 1,
        cost: 10,
    };
    service.clone().oneshot(large).await.unwrap();
    assert_eq!(rejected(&service, order(1)).await.kind(), Kind::RateLimited);
    assert_eq!(
        rejected(&service, large).await.retry_after(),
        Some(SECOND * 3)
    );
    sleep(SECOND * 3).await;
    service.oneshot(large).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn store_that_hangs_delays_only_probes() {
    let store = MapStore::default();
    store.set(Health::Hangs);
    let service = service(&store.layer(Rate::per_second(10_000)));
    let (began, mut waits) = (Instant::now(), Vec::new());
    while began.elapsed() < SECOND {
        let started = Instant::now();
        service.clone().oneshot(order(1)).await.unwrap();
        waits.push(started.elapsed());
        sleep(MS).await;
    }
    waits.retain(|wait| !wait.is_zero());
    assert_eq!(waits, [MS * 50; 4]);
    assert_eq!(store.requests(), 4);
}

#[tokio::test(start_paused = true)]
async fn call_with_a_short_deadline_uses_the_share_in_time() {
    let store = MapStore::default();
    store.set(Health::Hangs);
    let service = service(&store.layer(Rate::per_second(30)));
    let started = Instant::now();
    let call = Deadline::within(MS * 20).scope(service.clone().oneshot(order(1)));
    call.await.unwrap();
    assert_eq!(started.elapsed(), MS * 10);
    store.set(Health::Works);
    assert_eq!(
        pass(&service, order(2)).await,
        30,
        "the store is still asked"
    );
}

#[tokio::test(start_paused = true)]
async fn limit_holds_for_more_keys_than_the_table_has() {
    let (store, rng) = (MapStore::default(), Rng::seeded(1));
    let config = RateConfig::from(Rate::per_day(4)).keys(10);
    let processes = [(); 3].map(|()| service(&store.layer(config.clone())));
    let mut passed = [0; 200];
    for tenant in (0..200_u8).cycle().take(200 * 12) {
        let process = processes[usize::try_from(rng.bits() % 3).unwrap()].clone();
        let result = process.oneshot(order(u64::from(tenant) + 1)).await;
        passed[usize::from(tenant)] += u32::from(result.is_ok());
    }
    assert_eq!(passed, [4; 200]);
}

#[tokio::test(start_paused = true)]
async fn short_stall_rejects_no_call_within_the_limit() {
    let stalls = [60, 100, 400, 950].map(|stall| [0, 5, 30].map(|gap| (stall, gap)));
    for (stall, gap) in stalls.into_iter().flatten() {
        let store = MapStore::default();
        let layer = RateLayer::shared("desk", Rate::per_day(100), Sharing::new(store.clone(), 20));
        let service = service(
            &layer
                .unwrap()
                .key(by_tenant as OrderKey)
                .cost(cost as OrderCost),
        );
        store.set(Health::StallsUntil(Instant::now() + MS * stall));
        let page = join_all((0..20).map(async |call| {
            sleep(MS * gap * call).await;
            service.clone().oneshot(order(1)).await
        }));
        let passed = page.await.iter().flatten().count();
        sleep(SECOND).await;
        let left = pass(&service, order(1)).await;
        assert_eq!((passed, left), (20, 80), "stall {stall}, gap {gap}");
    }
}

#[tokio::test(start_paused = true)]
async fn burst_long_after_one_late_reply_gets_the_whole_limit() {
    let store = MapStore::default();
    let service = service(&store.layer(Rate::per_day(90)));
    store.set(Health::StallsUntil(Instant::now() + MS * 60));
    service.clone().oneshot(order(1)).await.unwrap();
    sleep(SECOND * 60).await;
    // The burst arrives during the first probe.
    store.set(Health::StallsUntil(Instant::now() + MS));
    let burst = join_all((0..60).map(|_| service.clone().oneshot(order(2)))).await;
    assert_eq!(burst.iter().flatten().count(), 60);
    assert_eq!(pass(&service, order(2)).await, 30);
}

#[tokio::test(start_paused = true)]
async fn share_rejects_after_a_second_of_silence() {
    let store = MapStore::default();
    store.set(Health::Hangs);
    let (service, started) = (service(&store.layer(Rate::per_day(90))), Instant::now());
    assert_eq!(pass(&service, order(1)).await, 30);
    assert_eq!(started.elapsed(), SECOND);
    assert_eq!(pass(&service, order(1)).await, 0);
    assert!(started.elapsed() <= SECOND + MS * 50);
}

#[tokio::test(start_paused = true)]
async fn busy_key_outside_of_the_table_gets_the_whole_limit() {
    let store = MapStore::default();
    let service = service(&store.layer(RateConfig::from(Rate::per_hour(90)).keys(2)));
    for tenant in 1..=2 {
        service.clone().oneshot(order(tenant)).await.unwrap();
    }
    assert_eq!(pass(&service, order(3)).await, 90);
}

#[tokio::test(start_paused = true)]
async fn queue_is_bounded_with_and_without_the_store() {
    for health in [Health::Works, Health::Fails] {
        let store = MapStore::default();
        store.set(health);
        let config = RateConfig::from(Rate::per_second(1)).max_wait(Duration::MAX);
        let service = service(&store.layer(config.queue(2)));
        let results = join_all((0..10).map(|_| service.clone().oneshot(order(1)))).await;
        assert_eq!(results.iter().flatten().count(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn new_period_keeps_the_use_that_the_process_knows() {
    let layer = MapStore::default().layer(Rate::per_day(90));
    let service = service(&layer);
    assert_eq!(pass(&service, order(1)).await, 90);
    layer.handle().reconfigure(Rate::per_hour(100)).unwrap();
    assert_eq!(pass(&service, order(1)).await, 10);
}

/// A change would give each key a new burst during an upgrade.
#[cfg(all(target_endian = "little", target_pointer_width = "64"))]
#[tokio::test(start_paused = true)]
async fn names_of_keys_are_the_same_in_every_process() {
    let store = MapStore::default();
    service(&store.layer(Rate::per_second(10)))
        .oneshot(order(7))
        .await
        .unwrap();
    let keys: Vec<_> = store.0.lock().unwrap().keys.keys().cloned().collect();
    assert_eq!(keys, ["desk:b6ea513a7ef62bf0"]);
}

#[cfg(all(target_endian = "little", target_pointer_width = "64"))]
#[tokio::test(start_paused = true)]
async fn key_inside_a_key_has_one_name_in_every_process() {
    let store = MapStore::default();
    let with_route = |order: &Order| Some(RateKey::of(&(by_tenant(order)?, "/login")));
    let layer = store.layer(Rate::per_second(10)).key(with_route);
    service(&layer).oneshot(order(7)).await.unwrap();
    let keys: Vec<_> = store.0.lock().unwrap().keys.keys().cloned().collect();
    assert_eq!(keys, ["desk:4244234a0e9b874b"]);
}

#[tokio::test(start_paused = true)]
async fn responses_show_the_calls_of_other_processes() {
    let store = MapStore::default();
    let call = || {
        let layer = RateLayer::shared("api", Rate::per_minute(2), Sharing::new(store.clone(), 3));
        let respond = |()| async { Ok::<_, BoxError>(http::Response::new(())) };
        let layer = layer.unwrap().report(RateLimitFields);
        layer.layer(tower::service_fn(respond)).oneshot(())
    };
    for left in ["a=1;w=30", "a=0;w=30"] {
        let response = call().await.unwrap();
        assert_eq!(
            response.headers()["ratelimit"],
            format!("\"2 per 60s\";{left}")
        );
    }
    let rejection = rejection(call().await);
    let exceeded: &RateExceeded = rejection.source().unwrap().downcast_ref().unwrap();
    assert_eq!(exceeded.to_string(), "2 per 60s has 0 left");
}

#[test]
fn settings_are_checked_at_their_edges() {
    let build = |processes, timeout| {
        let sharing = Sharing::new(MapStore::default(), processes).timeout(timeout);
        let layer = RateLayer::shared("desk", Rate::per_second(1), sharing);
        layer.err().map(|error| error.field())
    };
    assert_eq!(build(0, MS), Some("processes"));
    assert_eq!(build(1, Duration::ZERO), Some("timeout"));
    assert_eq!(build(1, Duration::from_nanos(1)), None);
    assert_eq!(build(u32::MAX, Duration::MAX), None);
}

#[tokio::test(start_paused = true)]
async fn late_response_counts_within_a_long_timeout() {
    let store = MapStore::default();
    let rate = Rate::per_hour(10);
    assert_eq!(pass(&service(&store.layer(rate)), order(0)).await, 10);
    let sharing = Sharing::new(store.clone(), 1).timeout(5 * SECOND);
    let patient = RateLayer::shared("desk", rate, sharing).unwrap();
    let patient = patient.cost(cost as OrderCost);
    store.set(Health::StallsUntil(Instant::now() + 3 * SECOND));
    let call = async { service(&patient).oneshot(order(0)).await };
    Deadline::within(100 * MS).scope(call).await.unwrap();
    sleep(4 * SECOND).await;
    assert_eq!(patient.handle().remaining(None)[0].units(), 0);
}
