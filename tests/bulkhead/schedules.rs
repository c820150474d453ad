//! Compares the bulkhead with a naive model, over random schedules of calls.
//!
//! `MAINSTAY_SEED=<n>` runs only schedule `n`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;
use std::time::Duration;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer, Order, Permit};
use mainstay::{Deadline, Kind, Ratio, Rng, StackError};
use test_support::{seeds, short_or};
use tokio::sync::oneshot;
use tokio::time::{Instant, advance};
use tower::BoxError;

use crate::fixtures::{
    PANICS_IN_CALL, PANICS_IN_FUTURE, Response, TestBulkhead, TestResult, WithPermit, poll,
};

const SCHEDULES: u64 = 10_000;
const STEPS: u32 = 50;

struct Call {
    key: u32,
    id: u32,
    response: Response<(u32, Permit)>,
    reply: Option<oneshot::Sender<TestResult>>,
    responded: Option<bool>,
    deadline: Option<Instant>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Waiting { until: Instant },
    Granted,
    Running,
}

/// The expected result of a poll.
#[derive(Debug, PartialEq)]
enum End {
    Pending,
    Responded,
    Failed,
    Rejected(Kind),
    Panicked,
}

struct Schedule {
    rng: Rng,
    bulkhead: TestBulkhead<WithPermit>,
    config: Settings,
    calls: Vec<Call>,
    /// Keys of the waiting calls, oldest first.
    waiting: Vec<u32>,
    kept: Vec<Permit>,
    in_flight: u32,
    started: Vec<u32>,
}

#[derive(Clone, Copy)]
struct Settings {
    concurrency: u32,
    queue: u32,
    max_wait: Duration,
    lifo: Option<Ratio>,
}

impl Settings {
    fn random(rng: &Rng) -> Self {
        let share = Ratio::percent(u8::try_from(below(rng, 101)).unwrap()).unwrap();
        Self {
            concurrency: 1 + below(rng, 4),
            queue: below(rng, 6),
            max_wait: millis(1 + below(rng, 400)),
            lifo: (below(rng, 2) == 0).then_some(share),
        }
    }

    fn config(self) -> BulkheadConfig {
        BulkheadConfig::default()
            .concurrency(self.concurrency)
            .queue(self.queue)
            .max_wait(self.max_wait)
            .order(self.lifo.map_or(Order::Fifo, Order::LifoUnderBacklog))
    }
}

fn below(rng: &Rng, bound: u32) -> u32 {
    u32::try_from(rng.bits() % u64::from(bound)).unwrap()
}

fn millis(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let rng = Rng::seeded(seed);
        let config = Settings::random(&rng);
        let layer = BulkheadLayer::new("desk", config.config()).unwrap();
        Self {
            rng,
            bulkhead: TestBulkhead::over(layer.hold(WithPermit)),
            config,
            calls: Vec::new(),
            waiting: Vec::new(),
            kept: Vec::new(),
            in_flight: 0,
            started: Vec::new(),
        }
    }

    async fn step(&mut self, key: u32) {
        match below(&self.rng, 20) {
            0..=5 => self.arrive(key).await,
            6..=10 => self.poll(),
            11 | 12 => self.cancel(),
            13 | 14 => self.reply(),
            15 => self.release(),
            16 | 17 => advance(millis(below(&self.rng, 300))).await,
            18 => self.resize(),
            _ => self.reconfigure(),
        }
        self.compare();
    }

    async fn arrive(&mut self, key: u32) {
        let id = match below(&self.rng, 12) {
            0 => PANICS_IN_CALL,
            1 => PANICS_IN_FUTURE,
            _ => key,
        };
        let now = Instant::now();
        let deadline = match below(&self.rng, 6) {
            0 => Some(now),
            1 | 2 => Some(now + millis(1 + below(&self.rng, 400))),
            _ => None,
        };
        let bulkhead = &mut self.bulkhead;
        let called = deadline
            .map_or(Deadline::NEVER, Deadline::at)
            .scope(async { catch_unwind(AssertUnwindSafe(|| bulkhead.call_as(id))) })
            .await;
        let rejection = if deadline == Some(now) {
            Some(Kind::DeadlineExceeded)
        } else if self.waiting.is_empty() && self.in_flight < self.config.concurrency {
            None
        } else if self.waiting.len() < self.config.queue as usize {
            self.waiting.push(key);
            None
        } else {
            Some(Kind::BulkheadFull)
        };
        if let Some(kind) = rejection {
            let (_, mut response) = called.expect("the inner service is not called");
            assert_eq!(read(poll(&mut response)), End::Rejected(kind));
            return;
        }
        let waits = self.waiting.last() == Some(&key);
        if !waits && id == PANICS_IN_CALL {
            assert!(called.is_err(), "the panic propagates");
            return;
        }
        let stage = if waits {
            let until = now + self.config.max_wait;
            Stage::Waiting { until }
        } else {
            self.in_flight += 1;
            self.started.push(id);
            Stage::Running
        };
        let (reply, response) = called.expect("no panic");
        self.calls.push(Call {
            key,
            id,
            response,
            reply: Some(reply),
            responded: None,
            deadline,
            stage,
        });
    }

    fn any(&mut self) -> Option<Call> {
        let count = u32::try_from(self.calls.len()).unwrap();
        (count > 0).then(|| self.calls.remove(below(&self.rng, count) as usize))
    }

    /// Returns the result that the model expects from a poll of `call`.
    fn expected(&mut self, call: &mut Call) -> End {
        let now = Instant::now();
        let is_expired = call.deadline.is_some_and(|deadline| deadline <= now);
        match call.stage {
            Stage::Waiting { .. } | Stage::Granted if is_expired => {
                return End::Rejected(Kind::DeadlineExceeded);
            }
            Stage::Waiting { until } if until <= now => return End::Rejected(Kind::QueueTimeout),
            Stage::Waiting { .. } => return End::Pending,
            Stage::Granted if call.id == PANICS_IN_CALL => return End::Panicked,
            Stage::Granted => {
                call.stage = Stage::Running;
                self.started.push(call.id);
            }
            Stage::Running => {}
        }
        match call.responded {
            _ if call.id == PANICS_IN_FUTURE => End::Panicked,
            Some(true) => End::Responded,
            Some(false) => End::Failed,
            None => End::Pending,
        }
    }

    fn poll(&mut self) {
        let Some(mut call) = self.any() else {
            return;
        };
        let expected = self.expected(&mut call);
        let polled = catch_unwind(AssertUnwindSafe(|| poll(&mut call.response)));
        let end = match polled {
            Ok(Poll::Ready(Ok((_, permit)))) => {
                self.kept.push(permit);
                End::Responded
            }
            Ok(other) => read(other),
            Err(_) => End::Panicked,
        };
        assert_eq!(end, expected, "{:?} at {:?}", call.stage, Instant::now());
        match end {
            End::Pending => self.calls.push(call),
            End::Responded => {}
            End::Failed | End::Rejected(_) | End::Panicked => self.remove(call),
        }
    }

    /// Removes a call that has ended or was cancelled.
    fn remove(&mut self, call: Call) {
        let (key, stage) = (call.key, call.stage);
        drop(call);
        match stage {
            Stage::Waiting { .. } => self.waiting.retain(|waits| *waits != key),
            Stage::Granted | Stage::Running => {
                self.in_flight -= 1;
                self.grant_free_permits();
            }
        }
    }

    fn cancel(&mut self) {
        if let Some(call) = self.any() {
            self.remove(call);
        }
    }

    fn reply(&mut self) {
        let Some(mut call) = self.any() else {
            return;
        };
        let is_ok = below(&self.rng, 2) == 0;
        let reply = if is_ok { Ok(0) } else { Err("no".into()) };
        if let Some(sender) = call.reply.take() {
            sender.send(reply).expect("the call is alive");
            call.responded = Some(is_ok);
        }
        self.calls.push(call);
    }

    fn release(&mut self) {
        if self.kept.pop().is_some() {
            self.in_flight -= 1;
            self.grant_free_permits();
        }
    }

    fn resize(&mut self) {
        self.config.concurrency = 1 + below(&self.rng, 4);
        self.bulkhead
            .handle
            .resize(self.config.concurrency)
            .unwrap();
        self.grant_free_permits();
    }

    fn reconfigure(&mut self) {
        self.config = Settings::random(&self.rng);
        let config = self.config.config();
        self.bulkhead.handle.reconfigure(config).unwrap();
        self.grant_free_permits();
    }

    fn grant_free_permits(&mut self) {
        while self.in_flight < self.config.concurrency && !self.waiting.is_empty() {
            let count = self.waiting.len();
            let is_backlog = |share: Ratio| count as u64 > share.of(u64::from(self.config.queue));
            let newest = self.config.lifo.is_some_and(is_backlog);
            let key = self.waiting.remove(if newest { count - 1 } else { 0 });
            let call = self.calls.iter_mut().find(|call| call.key == key);
            call.expect("the call is waiting").stage = Stage::Granted;
            self.in_flight += 1;
        }
    }

    fn compare(&self) {
        let waiting = u32::try_from(self.waiting.len()).unwrap();
        assert_eq!(self.bulkhead.counts(), (self.in_flight, waiting));
        assert_eq!(self.bulkhead.inner.started(), self.started);
    }

    fn end(mut self) {
        self.kept.clear();
        self.calls.clear();
        assert_eq!(self.bulkhead.counts(), (0, 0), "everything is released");
        let (_, mut response) = self.bulkhead.call_as(0);
        assert!(poll(&mut response).is_pending());
        assert_eq!(
            self.bulkhead.counts(),
            (1, 0),
            "the permit can be taken again"
        );
    }
}

fn read(polled: Poll<Result<(u32, Permit), BoxError>>) -> End {
    match polled {
        Poll::Pending => End::Pending,
        Poll::Ready(Ok(_)) => End::Responded,
        Poll::Ready(Err(error)) => error
            .rejection()
            .map_or(End::Failed, |rejection| End::Rejected(rejection.kind())),
    }
}

#[tokio::test(start_paused = true)]
async fn random_schedules_match_the_model() {
    for seed in seeds(0..short_or(500, SCHEDULES)) {
        let mut schedule = Schedule::new(seed);
        for key in 0..STEPS {
            schedule.step(key).await;
        }
        schedule.end();
    }
}
