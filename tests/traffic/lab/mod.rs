//! The traffic lab: sends the same seeded traffic through different stacks, in virtual time.
//!
//! A [`Scenario`] describes the clients and the behaviour of the service. [`run`] sends its calls
//! through one stack and returns a [`Report`]. The lab treats all stacks alike.

mod callers;
mod mixed;
pub(crate) mod random;
mod report;
mod scenarios;
mod service;
pub(crate) mod stacks;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::{Deadline, Rng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceExt};

pub(crate) use callers::{Arrivals, Call, Callers};
pub(crate) use report::Report;
pub(crate) use scenarios::{Scenario, all, at_a_limit};
pub(crate) use service::{ReceivedRequest, Reply, Service};
use stacks::Stack;

pub(crate) type Request = http::Request<()>;
pub(crate) type Response = http::Response<bytes::Bytes>;
/// A client, or the service behind it.
pub(crate) type Remote = BoxCloneService<Request, Response, BoxError>;

/// Sends the calls of `scenario` through `stack`.
pub(crate) fn run(scenario: &Scenario, stack: Stack) -> Report {
    in_virtual_time(|| simulate(scenario, stack))
}

/// Runs each scenario with each stack.
pub(crate) fn run_all(scenarios: &[Scenario], stacks: &[Stack]) -> Vec<Vec<Report>> {
    in_parallel(scenarios, |scenario| {
        stacks.iter().map(|stack| run(scenario, *stack)).collect()
    })
}

/// Runs a model on its own thread, with its own paused clock.
pub(crate) fn in_virtual_time<F: Future<Output: Send>>(
    model: impl FnOnce() -> F + Send,
) -> F::Output {
    std::thread::scope(|scope| {
        let run = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .expect("a runtime without I/O needs nothing of the system");
            runtime.block_on(model())
        };
        scope.spawn(run).join().expect("the model does not panic")
    })
}

/// Maps the items on all processors, and keeps their order.
pub(crate) fn in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(result) = items.get(number).map(&map) else {
                return;
            };
            results.lock().expect("no panic").insert(number, result);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let results = results.into_inner().expect("no panic");
    results.into_values().collect()
}

async fn simulate(scenario: &Scenario, stack: Stack) -> Report {
    let began = Instant::now();
    let service = Service::new(scenario, began);
    let report = Arc::new(Mutex::new(Report::new(scenario)));
    let callers = scenario.callers;
    let remote = scenario.chain.lead_to(service.remote(), stack);
    let mut clients = JoinSet::new();
    for number in 0..callers.clients {
        let sequence = u64::from(scenario.seed) << 32 | u64::from(number);
        let rng = |part| random::rng(sequence, part);
        let client = (stack.client)(remote.clone(), rng(1));
        clients.spawn(drive(client, callers, rng(2), Arc::clone(&report)));
    }
    clients.join_all().await;
    let mut report = Arc::into_inner(report)
        .expect("all calls have ended")
        .into_inner()
        .expect("no call panicked");
    report.requests = service.requests();
    report
}

/// Runs one client. Starts each call when it is due, even if earlier calls are still running.
async fn drive(client: Remote, callers: Callers, rng: Rng, report: Arc<Mutex<Report>>) {
    let began = Instant::now();
    let mut calls = JoinSet::new();
    for (number, at) in callers.arrivals(&rng).enumerate() {
        sleep_until(began + at).await;
        while calls.try_join_next().is_some() {}
        let call = (callers.call)(number, random::uniform(&rng));
        let (client, report) = (client.clone(), Arc::clone(&report));
        calls.spawn(async move {
            let answered = send(client, &call).await;
            let took = began.elapsed().saturating_sub(at);
            report
                .lock()
                .expect("no call panics")
                .add(&call, at, took, answered);
        });
    }
    calls.join_all().await;
}

/// Sends one call. Returns whether the caller got a response in time.
async fn send(client: Remote, call: &Call) -> bool {
    let result = call.priority.scope(client.oneshot(call.request()));
    let result = match call.leaves {
        Some(after) => timeout(after, result).await,
        None => {
            Deadline::within(call.patience)
                .scope(timeout(call.patience, result))
                .await
        }
    };
    matches!(result, Ok(Ok(response)) if counts_as_success(response.status()))
}

/// Returns true if the service decided about the request itself. The lab counts such a call as a
/// success, even with a status like 404.
pub(crate) fn counts_as_success(status: http::StatusCode) -> bool {
    !status.is_server_error() && !matches!(status.as_u16(), 408 | 425 | 429)
}

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
