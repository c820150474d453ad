//! How the layer uses its budget.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use mainstay::retry::{
    Budget, ConcurrencyBudget, Receipt, RetryConfig, Stop, ThrottleBudget, TokenBudget, Unlimited,
    WindowedBudget, WindowedConfig,
};
use mainstay::{Failure, Outcome, Ratio};
use test_support::MS;
use tokio::time::Instant;
use tower::{Layer, ServiceExt};

use crate::fixtures::*;
use crate::stops::stops;

fn quick() -> RetryConfig {
    exact().base_delay(Duration::ZERO)
}

/// Records all calls that it receives. Allows retries if `pays` is set.
#[derive(Debug, Default)]
struct RecordingBudget {
    pays: bool,
    lines: Mutex<Vec<String>>,
}

impl RecordingBudget {
    fn write(&self, line: impl Into<String>) {
        self.lines.lock().unwrap().push(line.into());
    }

    fn lines(&self) -> Vec<String> {
        std::mem::take(&mut *self.lines.lock().unwrap())
    }
}

fn note(receipt: Option<Receipt>) -> String {
    receipt.map_or("first".into(), |receipt| receipt.note().to_string())
}

impl Budget for RecordingBudget {
    fn enter(&self) {
        self.write("enter");
    }

    fn withdraw(&self, _now: Instant, failure: Option<Failure>) -> Option<Receipt> {
        assert!(failure.unwrap().is_transient());
        self.write("withdraw");
        self.pays.then(|| Receipt::new(7))
    }

    fn refund(&self, receipt: Receipt) {
        self.write(format!("refund {}", receipt.note()));
    }

    fn settle(&self, paid: Option<Receipt>, outcome: Outcome) {
        let word = match outcome {
            Outcome::Success => "ok",
            Outcome::Failure(_) => "failed",
            _ => "ignored",
        };
        self.write(format!("settle {} {word}", note(paid)));
    }

    fn leave(&self) {
        self.write("leave");
    }
}

#[tokio::test(start_paused = true)]
async fn denied_retry_returns_the_first_result() {
    let server = Server::new([respond(Failure::overload())]);
    let recorder = Arc::new(RecordingBudget::default());
    let layer = layer(quick()).budget(Arc::clone(&recorder));
    let service = layer.layer(server.handle());
    let reply = service.oneshot(Request::default()).await.unwrap();
    assert_eq!(reply.outcome, Outcome::Failure(Failure::overload()));
    assert_eq!(server.calls(), 1);
    assert_eq!(stops(&layer.handle()), [(Stop::Budget, 1)]);
    assert_eq!(
        recorder.lines(),
        ["enter", "settle first failed", "withdraw", "leave"]
    );
}

#[tokio::test(start_paused = true)]
async fn budget_gets_one_report_per_call_and_attempt() {
    let recorder = Arc::new(RecordingBudget {
        pays: true,
        ..RecordingBudget::default()
    });
    let run = |steps: Vec<Step>| {
        let service = layer(quick())
            .budget(Arc::clone(&recorder))
            .layer(Server::new(steps));
        service.oneshot(Request::default())
    };
    drop(run(vec![OK]).await);
    assert_eq!(recorder.lines(), ["enter", "settle first ok", "leave"]);
    drop(run(vec![fail(), OK]).await);
    assert_eq!(
        recorder.lines(),
        [
            "enter",
            "settle first failed",
            "withdraw",
            "settle 7 ok",
            "leave"
        ]
    );
    let permanent = Step::Fail(Failure::permanent());
    drop(run(vec![permanent]).await);
    assert_eq!(recorder.lines(), ["enter", "settle first failed", "leave"]);
    let slow = layer(exact()).budget(Arc::clone(&recorder));
    let call = slow.layer(Server::failing()).oneshot(Request::default());
    assert!(tokio::time::timeout(MS, call).await.is_err());
    assert_eq!(
        recorder.lines(),
        [
            "enter",
            "settle first failed",
            "withdraw",
            "refund 7",
            "leave"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn forwarded_calls_are_not_reported_to_the_inner_budget() {
    let recorder = Arc::new(RecordingBudget::default());
    let inner = layer(quick()).budget(Arc::clone(&recorder));
    let service = layer(quick()).layer(inner.layer(Server::failing()));
    drop(service.oneshot(Request::default()).await);
    assert_eq!(recorder.lines(), [] as [String; 0]);
}

async fn call_all(count: usize, layer: &mainstay::retry::RetryLayer<Classifier>, server: &Server) {
    let call = |_| layer.layer(server.handle()).oneshot(Request::default());
    drop(join_all((0..count).map(call)).await);
}

#[tokio::test(start_paused = true)]
async fn thousand_failing_calls_send_a_fifth_more() {
    let server = Server::failing();
    call_all(1000, &layer(quick()), &server).await;
    let sent = server.calls();
    assert!((1200..=1300).contains(&sent), "{sent}");

    let server = Server::failing();
    call_all(1000, &layer(quick()).budget(Unlimited), &server).await;
    assert_eq!(
        server.calls(),
        3000,
        "without a budget, every call is sent three times"
    );
}

#[tokio::test(start_paused = true)]
async fn lasting_outage_gets_a_fifth_more_load() {
    let server = Server::failing();
    let layer = layer(RetryConfig::default());
    for _ in 0..60 {
        // One second of 100 calls.
        for _ in 0..10 {
            call_all(10, &layer, &server).await;
            tokio::time::sleep(10 * MS).await;
        }
    }
    let (sent, seconds) = (
        server.calls(),
        server.call_times().last().unwrap().as_secs(),
    );
    let bound = 6000 + 1200 + 10 * (usize::try_from(seconds).unwrap() + 10);
    assert!(sent <= bound, "{sent} {bound}");
    assert!(sent > 6000 + 600, "{sent}");
}

#[tokio::test(start_paused = true)]
async fn successful_retries_do_not_increase_the_budget() {
    // Half of all attempts fail. A budget that grows with each success would never be exhausted.
    let server = Server::new((0..9000).map(|n| if n % 2 == 0 { fail() } else { OK }));
    let floorless = WindowedConfig::default().floor(0);
    let layer = layer(quick()).budget(WindowedBudget::new(floorless).unwrap());
    for _ in 0..1000 {
        drop(
            layer
                .layer(server.handle())
                .oneshot(Request::default())
                .await,
        );
    }
    // The budget allows a retry for a fifth of the 1,000 calls, and there are failures for all.
    let calls = server.calls();
    assert!((1190..=1200).contains(&calls), "{calls}");
}

#[tokio::test(start_paused = true)]
async fn layers_can_share_a_budget() {
    let only_floor = WindowedConfig::default()
        .ratio(Ratio::ZERO)
        .floor(1)
        .reserve(0);
    let budget = Arc::new(WindowedBudget::new(only_floor).unwrap());
    let one = layer(quick()).budget(Arc::clone(&budget));
    let two = layer(quick()).budget(Arc::clone(&budget));
    let server = Server::failing();
    call_all(4, &one, &server).await;
    assert_eq!(budget.balance(), 2);
    call_all(4, &two, &server).await;
    assert_eq!(budget.balance(), 0);
    assert_eq!(one.handle().snapshot().further_attempts(), 8);
    assert_eq!(two.handle().snapshot().further_attempts(), 2);
}

#[tokio::test(start_paused = true)]
async fn default_budget_is_shared_only_within_one_layer() {
    let (one, two) = (layer(quick()), layer(quick()));
    let server = Server::failing();
    call_all(1000, &one, &server).await;
    call_all(1000, &one.clone(), &server).await;
    let both = one.handle().snapshot().further_attempts();
    assert!(both <= 400 + 100, "{both}");
    call_all(10, &two, &server).await;
    assert_eq!(two.handle().snapshot().further_attempts(), 20);
}

#[tokio::test(start_paused = true)]
async fn other_budgets_limit_an_outage_too() {
    let server = Server::failing();
    call_all(
        1000,
        &layer(quick()).budget(TokenBudget::default()),
        &server,
    )
    .await;
    assert_eq!(server.calls(), 1035);
    let server = Server::failing();
    call_all(
        1000,
        &layer(quick()).budget(ThrottleBudget::default()),
        &server,
    )
    .await;
    assert_eq!(
        server.calls(),
        1003,
        "the fifth failure is the last to count"
    );
    let server = Server::failing();
    let budget = Arc::new(ConcurrencyBudget::default());
    call_all(1000, &layer(exact()).budget(Arc::clone(&budget)), &server).await;
    let sent = server.calls();
    assert!(sent <= 1000 + 2 * 200, "{sent}");
    assert_eq!((budget.calls(), budget.extras()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn only_the_default_budget_refills_with_time() {
    /// Returns the retries that the budget allows for calls that all fail.
    fn retries(budget: &dyn Budget) -> usize {
        let failure = Failure::transient();
        let retry = |_: &u32| {
            budget.enter();
            budget.settle(None, Outcome::Failure(failure));
            budget.withdraw(Instant::now(), Some(failure)).is_some()
        };
        (0..50).filter(retry).count()
    }
    let budgets: [(Box<dyn Budget>, bool); 3] = [
        (Box::new(WindowedBudget::default()), true),
        (Box::new(TokenBudget::default()), false),
        (Box::new(ThrottleBudget::default()), false),
    ];
    for (budget, refills) in budgets {
        let of_new = retries(&*budget);
        for _ in 0..100 {
            tokio::time::sleep(1000 * MS).await;
            assert!(retries(&*budget) < of_new, "the outage goes on");
        }
        tokio::time::sleep(60_000 * MS).await;
        assert_eq!(retries(&*budget), if refills { of_new } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_hang_for_long_do_not_refill_a_bucket() {
    let (budget, failure) = (TokenBudget::default(), Some(Failure::transient()));
    let mut retries = 0;
    for _ in 0..100 {
        budget.enter();
        tokio::time::sleep(30_000 * MS).await;
        retries += u32::from(budget.withdraw(Instant::now(), failure).is_some());
    }
    assert_eq!(retries, 500 / 14);
}
