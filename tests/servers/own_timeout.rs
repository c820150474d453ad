//! An app's own timeout around a client stack, as in `docs/breaker.md`.

use std::io;
use std::num::NonZeroU32;
use std::time::Duration;

use http::{Request, Response};
use mainstay::breaker::BreakerConfig;
use mainstay::stack::Stack;
use mainstay::{Kind, StackError as _};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, timeout};
use tower::{ServiceExt as _, service_fn};

const OWN_TIMEOUT: Duration = Duration::from_secs(10);
const HANG: Duration = Duration::from_hours(1);
/// The app makes ten calls a second.
const CALLS: u32 = 1000;
/// The service is fast for this time, which is that of the first 100 calls.
const HEALTHY_START: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
struct App {
    /// The deadline of the client stack.
    deadline: Option<Duration>,
    /// The part of the app's timeout that passes before the call.
    earlier_work: Duration,
}

const WITH_DEADLINE: App = App {
    deadline: Some(OWN_TIMEOUT),
    earlier_work: Duration::from_millis(5),
};

#[derive(Debug, Default)]
struct Counts {
    succeeded: u32,
    circuit_open: u32,
}

impl App {
    /// Calls a service that takes `latency` after its healthy start.
    async fn run(self, breaker: BreakerConfig, latency: Duration) -> Counts {
        let began = Instant::now();
        let service = service_fn(move |_: Request<String>| async move {
            let is_fast = began.elapsed() < HEALTHY_START;
            sleep(if is_fast { 50 * MS } else { latency }).await;
            io::Result::Ok(Response::new(String::new()))
        });
        let stack = Stack::client("stock").breaker(breaker);
        let client = if let Some(deadline) = self.deadline {
            let stack = stack.deadline(deadline).build().unwrap();
            stack.service(service).boxed_clone()
        } else {
            stack.build().unwrap().service(service).boxed_clone()
        };

        let mut handlers = Vec::new();
        for _ in 0..CALLS {
            let client = client.clone();
            handlers.push(tokio::spawn(timeout(OWN_TIMEOUT, async move {
                sleep(self.earlier_work).await;
                client.oneshot(Request::new(String::new())).await
            })));
            sleep(100 * MS).await;
        }

        let mut counts = Counts::default();
        for handler in handlers {
            match handler.await.unwrap() {
                Ok(Ok(_)) => counts.succeeded += 1,
                Ok(Err(error)) => {
                    let kind = error.rejection().map(mainstay::Rejection::kind);
                    counts.circuit_open += u32::from(kind == Some(Kind::CircuitOpen));
                }
                Err(_elapsed) => {}
            }
        }
        counts
    }
}

fn breakers() -> [BreakerConfig; 3] {
    let textbook = || BreakerConfig::textbook(30 * SECOND);
    [
        BreakerConfig::default(),
        textbook(),
        textbook().consecutive_failures(NonZeroU32::new(5)),
    ]
}

#[tokio::test(start_paused = true)]
async fn hang_opens_no_circuit_without_a_deadline() {
    let app = App {
        deadline: None,
        ..WITH_DEADLINE
    };
    for breaker in breakers() {
        let counts = app.run(breaker.clone(), HANG).await;
        assert_eq!(counts.circuit_open, 0, "{breaker:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hang_opens_each_circuit_with_the_same_deadline() {
    for breaker in breakers() {
        let counts = WITH_DEADLINE.run(breaker.clone(), HANG).await;
        assert!(counts.circuit_open > 400, "{counts:?} with {breaker:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_calls_succeed_with_the_same_deadline() {
    for breaker in breakers() {
        let counts = WITH_DEADLINE.run(breaker.clone(), 9500 * MS).await;
        assert_eq!(counts.succeeded, CALLS, "{breaker:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn long_earlier_work_needs_a_shorter_deadline() {
    for breaker in breakers() {
        for (deadline, opens) in [(OWN_TIMEOUT, false), (8500 * MS, true)] {
            let app = App {
                deadline: Some(deadline),
                earlier_work: 1500 * MS,
            };
            let counts = app.run(breaker.clone(), HANG).await;
            assert_eq!(counts.circuit_open > 400, opens, "{counts:?}, {breaker:?}");
        }
    }
}
