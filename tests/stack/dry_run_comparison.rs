//! A bulkhead and a breaker in a dry run, compared with enforcing layers that get the same calls.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::rate::{RateConfig, RateKey, RateLayer};
use mainstay::{Priority, Ratio, Rng, StackError as _};
use test_support::{Events, MS, Metrics, seeds, short_or};
use tokio::time::{Instant, advance};
use tower::util::BoxCloneService;
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};
use tracing::Level;

#[derive(Clone, Copy, Debug)]
struct Call {
    key: u32,
    ends: Instant,
    fails: bool,
}

type Backend = BoxCloneService<Call, (), BoxError>;
type Running = <Backend as Service<Call>>::Future;

fn backend() -> Backend {
    Backend::new(service_fn(async |call: Call| {
        poll_fn(|_| {
            // `run` polls each call at each step, so no waker is needed.
            if Instant::now() >= call.ends {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        if call.fails {
            Err(BoxError::from("down"))
        } else {
            Ok(())
        }
    }))
}

/// A service with its calls in flight.
struct Side {
    service: Backend,
    running: Vec<(u32, Running)>,
}

impl Side {
    fn new(service: Backend) -> Self {
        Self {
            service,
            running: Vec::new(),
        }
    }

    /// Starts a call. Returns the kind of its rejection.
    fn start(&mut self, number: u32, call: Call, priority: Priority) -> Option<&'static str> {
        let start = priority.scope(async { Some(self.service.ready().await.unwrap().call(call)) });
        let mut running = start
            .now_or_never()
            .flatten()
            .expect("the service is ready");
        if let Some(result) = (&mut running).now_or_never() {
            return Some(result.unwrap_err().rejection().unwrap().kind().label());
        }
        self.running.push((number, running));
        None
    }

    /// Ends the calls that are due, and the call whose caller `leaves`.
    fn settle(&mut self, leaves: u32) {
        self.running
            .retain_mut(|(number, call)| *number != leaves && call.now_or_never().is_none());
    }
}

/// Sends the same random calls to both services, with outages between healthy periods, and compares
/// each decision. `check` runs after each call. Returns the kinds of the enforcing layer's
/// rejections.
async fn run(
    rng: &Rng,
    metrics: &Metrics,
    shadow: Backend,
    enforcing: Backend,
    check: impl Fn(),
) -> Vec<&'static str> {
    let below = |end: u32| u32::try_from(rng.bits() % u64::from(end)).unwrap();
    let mut shadow = Side::new(shadow);
    let mut enforcing = Side::new(enforcing);
    let mut kinds = Vec::new();
    for number in 0..600_u32 {
        advance(MS * below(40)).await;
        let leaves = number.wrapping_sub(below(30));
        shadow.settle(leaves);
        enforcing.settle(leaves);
        let is_outage = number / 100 % 2 == 1;
        let call = Call {
            key: below(10).min(2),
            ends: Instant::now() + MS * (1 + below(400)),
            fails: below(100) < if is_outage { 97 } else { 3 },
        };
        let priority = if below(4) == 0 {
            Priority::Background
        } else {
            Priority::Critical
        };
        assert_eq!(shadow.start(number, call, priority), None, "call {number}");
        let expected = enforcing.start(number, call, priority);
        let mut counted = Vec::new();
        for change in metrics.read() {
            match &*change.metric {
                "trial_rejections_total" => counted.push(change.label),
                "rejections_total" | "bulkhead_shed_total" | "breaker_transitions_total" => {
                    panic!("a trial has changed {change}")
                }
                "breaker_state" => assert_eq!(change.label, "closed"),
                _ => {}
            }
        }
        assert_eq!(counted, Vec::from_iter(expected), "call {number}");
        check();
        kinds.extend(expected);
    }
    kinds
}

#[tokio::test(start_paused = true)]
async fn bulkhead_dry_run_counts_the_calls_that_enforcing_rejects() {
    for seed in seeds(0..short_or(2, 100)) {
        let config = BulkheadConfig::from(6).by_priority(seed % 2 == 0);
        let metrics = Metrics::of("bulkhead", "a");
        let shadow =
            metrics.record(|| BulkheadLayer::new("a", config.clone().trial(true)).unwrap());
        let enforcing = BulkheadLayer::new("a", config).unwrap();
        let keyed = |bulkhead: &BulkheadLayer, is_dry_run| {
            let rate = RateLayer::new("a", RateConfig::default().trial(is_dry_run))
                .unwrap()
                .key(|call: &Call| Some(RateKey::of(&call.key)));
            Backend::new((rate, bulkhead).layer(backend()))
        };
        let check = || assert_eq!(shadow.handle().in_flight(), enforcing.handle().in_flight());
        let kinds = run(
            &Rng::seeded(seed),
            &metrics,
            keyed(&shadow, true),
            keyed(&enforcing, false),
            check,
        )
        .await;
        assert!(kinds.contains(&"bulkhead_full") && kinds.contains(&"rate_limited"));
        assert_eq!(shadow.handle().in_flight(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn breaker_dry_run_counts_the_calls_that_enforcing_rejects() {
    for seed in seeds(0..short_or(2, 100)) {
        let mut config = BreakerConfig::default().failure_ratio(Ratio::percent(50).unwrap());
        if seed % 2 == 0 {
            config = config.ramp(Duration::from_secs(1));
        }
        let metrics = Metrics::of("breaker", "a");
        let make = |name, config| {
            BreakerLayer::new(name, config)
                .unwrap()
                .rng(Rng::seeded(seed))
        };
        let shadow = metrics.record(|| make("a", config.clone().trial(true)));
        let enforcing = make("twin", config);
        let events = Events::capture();
        let watch = shadow.handle().watch();
        let check = || {
            let snapshot = shadow.handle().snapshot();
            let expected = enforcing.handle().snapshot();
            assert_eq!(snapshot.trial_state(), Some(expected.state()));
            assert_eq!(snapshot.epoch(), expected.epoch());
            assert_eq!(snapshot.calls(), expected.calls());
            assert_eq!(snapshot.stale(), expected.stale());
            assert_eq!(snapshot.time_left(), None);
            let shown = [snapshot.state(), shadow.handle().state(), watch.state()];
            assert_eq!(shown, [State::Closed; 3]);
        };
        let service = |layer: &BreakerLayer| Backend::new(layer.layer(backend()));
        let kinds = run(
            &Rng::seeded(seed),
            &metrics,
            service(&shadow),
            service(&enforcing),
            check,
        )
        .await;
        assert!(kinds.contains(&"circuit_open"));
        for line in events.lines() {
            assert!(
                line.level == Level::DEBUG || line.fields.contains("name=twin"),
                "{line:?}"
            );
        }
    }
}
