//! Compares the backoff and the budgets of gRPC and AWS with models of their docs, decision by
//! decision. The histories have bursts, cancellations, and gaps from a millisecond to hours.

use std::future::pending;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use mainstay::retry::{
    Jitter, RetryConfig, RetryLayer, ThrottleBudget, ThrottleBudgetConfig, TokenBudget,
    TokenConfig, Unlimited,
};
use mainstay::{Failure, Outcome, Pushback, Ratio, Rng};
use test_support::{MS, SECOND, runtime, seeds, short_or};
use tokio::time::{Instant, sleep_until};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

#[derive(Debug)]
struct Backoff {
    attempts: u32,
    base: Option<Duration>,
    overload: Option<Duration>,
    max: Option<Duration>,
    factor: u32,
    jitter: Jitter,
}

impl Backoff {
    /// Returns the range of the next wait, or `None` if the call is not retried.
    fn wait(&self, call: &Call, failure: Failure) -> Option<RangeInclusive<Duration>> {
        let usual = self.base.unwrap_or(50 * MS);
        let overload = self.overload.unwrap_or(usual.max(SECOND));
        let times = if self.jitter == Jitter::Decorrelated {
            3
        } else {
            1
        };
        let max = self
            .max
            .unwrap_or((usual.max(overload) * times).max(20 * SECOND));
        let base = if failure.is_overload() {
            overload
        } else {
            usual
        };
        let backoff = max.min(base * self.factor.pow(call.backoffs));
        let least = base.min(max / 3);
        Some(match (failure.requested_pushback(), self.jitter) {
            _ if !failure.is_transient() || call.attempts == self.attempts => return None,
            (Pushback::Never, _) => return None,
            (Pushback::After(asked), _) if asked > max => return None,
            (Pushback::After(asked), Jitter::None) => asked..=asked,
            (Pushback::After(asked), _) => asked..=asked + asked.min(overload),
            (_, Jitter::None) => backoff..=backoff,
            (_, Jitter::Full) => Duration::ZERO..=backoff,
            (_, Jitter::Equal) => backoff / 2..=backoff,
            _ => least..=max.min(3 * call.previous.max(least)),
        })
    }
}

#[derive(Debug)]
enum Bucket {
    Unlimited,
    Aws {
        left: u32,
        most: u32,
    },
    /// In hundredths of a token.
    Grpc {
        left: u32,
        most: u32,
        ratio: u32,
    },
}

impl Bucket {
    fn settle(&mut self, paid: Option<u32>, outcome: Outcome) {
        match (&mut *self, outcome) {
            (Self::Aws { .. }, Outcome::Success) => self.put(paid.unwrap_or(1)),
            (&mut Self::Grpc { ratio, .. }, Outcome::Success) => self.put(ratio),
            (Self::Grpc { left, .. }, Outcome::Failure(failure))
                if failure.is_transient() || failure.requested_pushback() == Pushback::Never =>
            {
                *left = left.saturating_sub(100);
            }
            _ => {}
        }
    }

    /// Returns the cost of a retry, if it is allowed.
    fn withdraw(&mut self, failure: Failure) -> Option<u32> {
        match self {
            Self::Unlimited => Some(0),
            Self::Aws { left, .. } => {
                let cost = if failure.is_overload() { 5 } else { 14 };
                *left = left.checked_sub(cost)?;
                Some(cost)
            }
            Self::Grpc { left, most, .. } => (*left * 2 > *most).then_some(0),
        }
    }

    fn put(&mut self, tokens: u32) {
        if let Self::Aws { left, most } | Self::Grpc { left, most, .. } = self {
            *left = (*left + tokens).min(*most);
        }
    }
}

struct Call {
    future: LocalBoxFuture<'static, ()>,
    attempts: u32,
    backoffs: u32,
    previous: Duration,
    paid: Option<u32>,
    /// The time of the next attempt. `None` if an attempt hangs.
    due: Option<Instant>,
}

/// The mailbox between a history and its layer.
#[derive(Default)]
struct Script {
    /// The outcome of the next attempt, which takes it. With `Ignored`, the attempt hangs.
    outcome: Option<Outcome>,
    wait: Option<Duration>,
}

struct History {
    rng: Rng,
    backoff: Backoff,
    bucket: Bucket,
    script: Arc<Mutex<Script>>,
    calls: Vec<Call>,
    /// The percentage of attempts that fail.
    failing: u64,
    retries: u64,
}

fn pick<T: Copy>(rng: &Rng, choices: &[T]) -> T {
    choices[usize::try_from(rng.bits() % choices.len() as u64).unwrap()]
}

impl History {
    fn new(rng: Rng, bucket: Bucket) -> Self {
        let times = [10 * MS, 700 * MS, 10 * SECOND, 60 * SECOND, 3600 * SECOND];
        let time = || pick(&rng, &[None, Some(pick(&rng, &times))]);
        let jitters = [
            Jitter::None,
            Jitter::Full,
            Jitter::Equal,
            Jitter::Decorrelated,
        ];
        let backoff = Backoff {
            attempts: pick(&rng, &[2, 3, 8]),
            base: time(),
            overload: time(),
            max: time(),
            factor: pick(&rng, &[1, 2, 3]),
            jitter: pick(&rng, &jitters),
        };
        Self {
            rng,
            backoff,
            bucket,
            script: Arc::default(),
            calls: Vec::new(),
            failing: 100,
            retries: 0,
        }
    }

    fn layer(&self) -> RetryLayer {
        let own = &self.backoff;
        let mut config = RetryConfig::from(own.attempts).factor(own.factor);
        config = own.max.into_iter().fold(config, RetryConfig::max_delay);
        config = own.base.into_iter().fold(config, RetryConfig::base_delay);
        config = own
            .overload
            .into_iter()
            .fold(config, RetryConfig::base_overload);
        let script = Arc::clone(&self.script);
        let layer = RetryLayer::new("test", config.jitter(own.jitter)).unwrap();
        let layer = layer
            .rng(Rng::seeded(self.rng.bits()))
            .on_retry(move |retry| script.lock().unwrap().wait = Some(retry.wait()));
        match self.bucket {
            Bucket::Unlimited => layer.budget(Unlimited),
            Bucket::Aws { most, .. } => {
                layer.budget(TokenBudget::new(TokenConfig::default().capacity(most)).unwrap())
            }
            Bucket::Grpc { most, ratio, .. } => {
                let ratio = Ratio::percent(ratio.try_into().unwrap()).unwrap();
                let config = ThrottleBudgetConfig::default().token_ratio(ratio);
                layer.budget(ThrottleBudget::new(config.tokens_max(most / 100)).unwrap())
            }
        }
    }

    fn outcome(&self) -> Outcome {
        let asked = Pushback::After(pick(&self.rng, &[MS, 2 * SECOND, 30 * SECOND]));
        match self.rng.bits() % 16 {
            0 => Outcome::Ignored,
            _ if self.rng.bits() % 100 >= self.failing => Outcome::Success,
            1 => Outcome::Failure(Failure::permanent()),
            2 => Outcome::Failure(Failure::transient().with_pushback(Pushback::Never)),
            3 | 4 => Outcome::Failure(Failure::overload().with_pushback(asked)),
            5..9 => Outcome::Failure(Failure::overload()),
            _ => Outcome::Failure(Failure::transient()),
        }
    }

    /// Lets a call send its next attempt, and compares the decision after it.
    fn attempt(&mut self, mut call: Call) {
        let outcome = self.outcome();
        self.script.lock().unwrap().outcome = Some(outcome);
        let has_ended = (&mut call.future).now_or_never().is_some();
        let seen = std::mem::take(&mut *self.script.lock().unwrap());
        assert_eq!(seen.outcome, None, "no attempt was sent");
        call.attempts += 1;
        call.due = None;
        self.bucket.settle(call.paid.take(), outcome);
        let expected = outcome.failure().and_then(|failure| {
            let range = self.backoff.wait(&call, failure)?;
            call.paid = Some(self.bucket.withdraw(failure)?);
            Some((range, failure.requested_pushback()))
        });
        match (seen.wait, expected) {
            (Some(wait), Some((range, pushback))) if range.contains(&wait) => {
                // The timers of tokio fire at whole milliseconds.
                let millis = u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap();
                call.due = Some(Instant::now() + millis * MS);
                (call.backoffs, call.previous) = match pushback {
                    Pushback::After(_) => (0, Duration::ZERO),
                    _ => (call.backoffs + 1, wait),
                };
                self.retries += 1;
            }
            (None, None) => assert_eq!(has_ended, outcome != Outcome::Ignored),
            other => panic!(
                "{other:?} after {outcome:?}: {:?}",
                (&self.backoff, &self.bucket)
            ),
        }
        self.calls.extend((!has_ended).then_some(call));
    }

    /// Sends the retries that are due until `end`, in their order.
    async fn pass(&mut self, end: Instant) {
        loop {
            let dues = self.calls.iter().enumerate();
            let next = dues
                .filter_map(|(index, call)| Some((call.due?, index)))
                .min();
            let Some((due, index)) = next.filter(|(due, _)| *due <= end) else {
                return sleep_until(end).await;
            };
            sleep_until(due).await;
            let call = self.calls.swap_remove(index);
            self.attempt(call);
        }
    }

    async fn run(mut self) -> u64 {
        let script = Arc::clone(&self.script);
        let inner = service_fn(move |()| {
            let outcome = script.lock().unwrap().outcome.take();
            async move {
                match outcome.expect("no attempt is due") {
                    Outcome::Ignored => pending().await,
                    outcome => Ok::<_, BoxError>(outcome),
                }
            }
        });
        let classify = |result: Result<&Outcome, &BoxError>| *result.unwrap();
        let service = self.layer().classify(classify).layer(inner);
        for _ in 0..40 {
            let burst = pick(&self.rng, &[1, 1, 1, 3, 12]);
            match self.rng.bits() % 10 {
                0..4 => (0..burst).for_each(|_| {
                    self.attempt(Call {
                        future: service.clone().oneshot(()).map(drop).boxed_local(),
                        attempts: 0,
                        backoffs: 0,
                        previous: Duration::ZERO,
                        paid: None,
                        due: None,
                    });
                }),
                4 => {
                    // A retry that is cancelled before it is sent gets its tokens back.
                    for call in self.calls.drain(..burst.min(self.calls.len())) {
                        self.bucket.put(call.paid.unwrap_or(0));
                    }
                }
                5 => self.failing = pick(&self.rng, &[0, 10, 50, 100]),
                _ => {
                    let longest = pick(&self.rng, &[1, 100, 5000, 100_000, 10_000_000]);
                    let gap = Duration::from_millis(1 + self.rng.bits() % longest);
                    self.pass(Instant::now() + gap).await;
                }
            }
        }
        self.retries
    }
}

fn compare(bucket: impl Fn(&Rng) -> Bucket) {
    let (histories, mut retries) = (short_or(50, 5000), 0);
    let mut seeds = seeds(0..histories);
    for seed in &mut seeds {
        let rng = Rng::seeded(seed);
        let history = History::new(rng.clone(), bucket(&rng));
        retries += runtime().block_on(tokio::task::unconstrained(history.run()));
    }
    assert!(retries > 5 * histories || !seeds.is_complete(), "{retries}");
}

#[test]
fn backoff_decides_as_its_model() {
    compare(|_| Bucket::Unlimited);
}

#[test]
fn budget_of_aws_decides_as_its_model() {
    compare(|rng| {
        let most = pick(rng, &[14, 100, 500]);
        Bucket::Aws { left: most, most }
    });
}

#[test]
fn budget_of_grpc_decides_as_its_model() {
    compare(|rng| {
        let most = 100 * pick(rng, &[3, 10, 50]);
        let ratio = pick(rng, &[10, 33, 100]);
        Bucket::Grpc {
            left: most,
            most,
            ratio,
        }
    });
}
