//! The readiness of an instance whose essential dependency refuses, fails slowly or hangs.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use mainstay::stack::{FunctionStack, Registry, Stack};
use mainstay::status::Health;
use test_support::{MS, Manner, SECOND, few_of};
use tokio::time::{Instant, sleep};

use crate::reader::Reader;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Traffic {
    /// Ten calls a second, with the default breaker.
    Busy,
    /// A call every 3 s, with the default breaker.
    Quiet,
    /// The same, with a breaker that opens for 30 s after five failures.
    QuietWithTextbookBreaker,
}

impl Traffic {
    const ALL: [Self; 3] = [Self::Busy, Self::Quiet, Self::QuietWithTextbookBreaker];

    fn gap(self) -> Duration {
        match self {
            Self::Busy => 100 * MS,
            Self::Quiet | Self::QuietWithTextbookBreaker => 3 * SECOND,
        }
    }

    fn breaker(self) -> BreakerConfig {
        match self {
            Self::Busy | Self::Quiet => BreakerConfig::default(),
            Self::QuietWithTextbookBreaker => {
                BreakerConfig::textbook(30 * SECOND).consecutive_failures(NonZeroU32::new(5))
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Case {
    manner: Manner,
    traffic: Traffic,
    timeout: Duration,
}

/// Returns each manner in each traffic, with the default timeout and with a short one.
fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for manner in Manner::ALL {
        for traffic in Traffic::ALL {
            for timeout in few_of([30 * SECOND, 2 * SECOND]) {
                cases.push(Case {
                    manner,
                    traffic,
                    timeout,
                });
            }
        }
    }
    cases
}

#[derive(Clone, Copy, PartialEq)]
enum Callers {
    Direct,
    /// A proxy sends calls only while the instance is ready.
    BehindProxy,
}

struct Instance {
    case: Case,
    callers: Callers,
    stack: FunctionStack,
    reader: Reader,
    is_down: Arc<AtomicBool>,
}

impl Instance {
    /// Returns an instance whose dependency has worked for 20 s, and has then failed for a minute.
    async fn in_outage(case: Case, callers: Callers) -> Self {
        let registry = Registry::new();
        let stack = Stack::plain_client("db").retry(3).timeout(case.timeout);
        let stack = stack.breaker(case.traffic.breaker()).registry(&registry);
        let instance = Self {
            case,
            callers,
            stack: stack.build().unwrap().into(),
            reader: Reader::of(&Health::new(&registry).essential_circuit("db")),
            is_down: Arc::default(),
        };
        sleep(MS).await;
        assert_eq!(instance.percent_ready(20 * SECOND).await, 100);
        instance.is_down.store(true, Relaxed);
        instance.percent_ready(MINUTE).await;
        instance
    }

    fn start_call(&self) {
        let case = self.case;
        let is_down = Arc::clone(&self.is_down);
        let query = move || {
            let is_down = is_down.load(Relaxed);
            async move {
                if is_down {
                    return Err(case.manner.fail(case.timeout / 2).await);
                }
                sleep(5 * MS).await;
                Ok(())
            }
        };
        let stack = self.stack.clone();
        tokio::spawn(async move { drop(stack.run(query).await) });
    }

    /// Makes calls for `time`, and reads the readiness about once a second. Returns the percentage
    /// of the readings in which the instance was ready.
    async fn percent_ready(&self, time: Duration) -> usize {
        let end = Instant::now() + time;
        let mut readings = Vec::new();
        while Instant::now() < end {
            let is_ready = self.reader.get("/health/ready").await.status() == 200;
            readings.push(is_ready);
            let next_reading = Instant::now() + SECOND;
            while Instant::now() < next_reading {
                if is_ready || self.callers == Callers::Direct {
                    self.start_call();
                }
                sleep(self.case.traffic.gap()).await;
            }
        }
        100 * readings.iter().filter(|is_ready| **is_ready).count() / readings.len()
    }
}

#[tokio::test(start_paused = true)]
async fn instance_is_mostly_unready_in_each_manner_of_outage() {
    for case in cases() {
        let instance = Instance::in_outage(case, Callers::Direct).await;
        let percent = instance.percent_ready(10 * MINUTE).await;
        if case.traffic == Traffic::Quiet {
            // The exception: these calls are rarer than the default breaker's probes.
            assert!(percent > 90, "{case:?}: ready for {percent} %");
        } else {
            assert!(percent < 50, "{case:?}: ready for {percent} %");
        }
    }
}

/// An unready instance gets no calls, so its readiness must return without a successful probe.
#[tokio::test(start_paused = true)]
async fn instance_behind_a_proxy_returns_after_the_recovery() {
    for case in cases() {
        let instance = Instance::in_outage(case, Callers::BehindProxy).await;
        instance.is_down.store(false, Relaxed);
        // A last probe can hang for 30 s, and open the circuit for 30 s. Two checks must then pass.
        instance.percent_ready(90 * SECOND).await;
        assert_eq!(instance.percent_ready(MINUTE).await, 100, "{case:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hang_does_not_end_the_readiness_in_a_dry_run() {
    let registry = Registry::new();
    let breaker = Traffic::QuietWithTextbookBreaker.breaker().trial(true);
    let stack = Stack::plain_client("db").retry(3).breaker(breaker);
    let stack: FunctionStack = stack.registry(&registry).build().unwrap().into();
    let reader = Reader::of(&Health::new(&registry).essential_circuit("db"));
    for _ in 0..300 {
        let stack = stack.clone();
        let query = async || Err::<(), _>(Manner::Hangs.fail(SECOND).await);
        tokio::spawn(async move { drop(stack.run(query).await) });
        sleep(SECOND).await;
        assert_eq!(reader.get("/health/ready").await.status(), 200);
    }
}
