//! Random changes of the settings while calls run.

use std::fmt::{Debug, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::breaker::State;
use mainstay::retry::{ConcurrencyBudget, RetryConfig};
use mainstay::stack::{Part, PerKeyLayer, Registry, Stack, StackHandle};
use mainstay::{Attempt, Rng};
use test_support::rounds;
use tower::{BoxError, Layer as _, Service, ServiceExt as _};

use crate::file::Folder;

/// Settings with which no call fails. Only the last one is always rejected.
const CHOICES: &[(&str, &[&str; 2])] = &[
    ("timeout.limit", &["'20s'", "'never'"]),
    ("retry.attempts", &["2", "10"]),
    ("retry.max_delay", &["'1us'", "'0s'"]),
    ("retry.jitter", &["'none'", "'decorrelated'"]),
    ("breaker.min_calls", &["50", "1000"]),
    ("breaker.consecutive_failures", &["'off'", "1000"]),
    (
        "breaker.window",
        &[
            "{ count = { calls = 1000 } }",
            "{ time = { length = '1s', buckets = 3 } }",
        ],
    ),
    ("bulkhead.concurrency", &["2", "50"]),
    ("bulkhead.queue", &["0", "5"]),
    (
        "bulkhead.order",
        &["'fifo'", "{ lifo_under_backlog = 0.5 }"],
    ),
    ("breaker.probes", &["0", "65"]),
];

/// Writes a file with some of the settings for each stack. Returns whether it is valid.
fn random_file(rng: &Rng) -> (String, bool) {
    let (mut text, mut is_valid) = (String::from("# random\n"), true);
    for stack in ["payments", "partners"] {
        writeln!(text, "[{stack}]").unwrap();
        for (key, values) in CHOICES {
            if rng.bits().is_multiple_of(4) {
                let value = values[usize::from(rng.bits().is_multiple_of(2))];
                writeln!(text, "{key} = {value}").unwrap();
                is_valid &= *key != "breaker.probes";
            }
        }
    }
    (text, is_valid)
}

/// A service that fails the first attempt of every fourth call.
async fn unsteady(_: Request<String>) -> Result<Response<String>, BoxError> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    tokio::task::yield_now().await;
    let mut response = Response::new(String::new());
    let is_first = Attempt::current().is_none_or(|attempt| attempt.number() == 1);
    if is_first && CALLS.fetch_add(1, Ordering::Relaxed).is_multiple_of(4) {
        *response.status_mut() = StatusCode::BAD_GATEWAY;
    }
    Ok(response)
}

/// Makes calls until `done`, with a new host after 500 calls. Returns their number.
fn call<S, B>(service: S, progress: &AtomicU32, done: &AtomicBool) -> u32
where
    S: Service<Request<String>, Response = Response<B>, Error: Debug> + Clone,
{
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().build().unwrap().block_on(async {
        let mut calls = 0;
        while !done.load(Ordering::Relaxed) {
            let uri = format!("http://host-{}/", calls / 500);
            let request = Request::get(uri).body(String::new()).unwrap();
            let response = service.clone().oneshot(request).await;
            let response = response.expect("no call fails because of a change");
            assert_eq!(response.status(), StatusCode::OK);
            calls += 1;
            progress.store(calls, Ordering::Relaxed);
        }
        calls
    })
}

/// Checks that no call has left anything behind.
fn assert_idle(stack: &StackHandle) {
    for part in stack.parts() {
        match part {
            Part::Bulkhead(bulkhead) => {
                assert_eq!((bulkhead.in_flight(), bulkhead.waiting()), (0, 0));
            }
            Part::Breaker(breaker) => assert_eq!(breaker.state(), State::Closed),
            _ => {}
        }
    }
}

#[test]
fn thousand_random_changes_disturb_no_call() {
    let seed = std::env::var("MAINSTAY_SEED").map_or(7, |seed| seed.parse().unwrap());
    println!("MAINSTAY_SEED={seed}");
    let (folder, registry, rng) = (Folder::new(), Registry::new(), Rng::seeded(seed));

    let budget = Arc::new(ConcurrencyBudget::default());
    let retry = RetryConfig::default().max_delay(Duration::ZERO);
    let build = {
        let (budget, retry) = (Arc::clone(&budget), retry);
        move |name: mainstay::Name| {
            let stack = Stack::client(name).retry(retry.clone());
            let budget = Arc::clone(&budget);
            stack.map_retry(|layer| layer.budget(budget))
        }
    };
    let payments = build("payments".into())
        .registry(&registry)
        .build()
        .unwrap();
    let partners = PerKeyLayer::per_host("partners", move |host| build(host).build()).unwrap();
    let partners = partners.registry(&registry);

    let done = AtomicBool::new(false);
    let progress = [AtomicU32::new(0), AtomicU32::new(0)];
    std::thread::scope(|scope| {
        let first = scope.spawn(|| {
            call(
                payments.service(tower::service_fn(unsteady)),
                &progress[0],
                &done,
            )
        });
        let second = scope.spawn(|| {
            call(
                partners.layer(tower::service_fn(unsteady)),
                &progress[1],
                &done,
            )
        });
        // The changes go on until each caller has used three hosts, however busy the machine is.
        let needs_more_calls = || {
            let has_panicked = first.is_finished() || second.is_finished();
            let is_behind = |calls: &AtomicU32| calls.load(Ordering::Relaxed) <= 1000;
            !has_panicked && progress.iter().any(is_behind)
        };
        let mut changes = 0;
        while changes < rounds(1000) || needs_more_calls() {
            changes += 1;
            let (text, is_valid) = random_file(&rng);
            let result = registry.load(folder.write(&text));
            assert_eq!(result.is_ok(), is_valid, "{result:?}\n{text}");
        }
        done.store(true, Ordering::Relaxed);

        let calls = [first.join().unwrap(), second.join().unwrap()];
        assert!(calls.iter().all(|calls| *calls > 100), "{calls:?}");
    });

    assert_eq!((budget.calls(), budget.extras()), (0, 0));
    assert_idle(payments.handle());
    let shared = partners.handle();
    let settings =
        |stack: &StackHandle| -> Vec<_> { stack.parts().iter().map(Part::config).collect() };
    for (key, stack) in shared.keys() {
        assert_idle(&stack);
        assert_eq!(settings(&stack), settings(&shared), "{key}");
    }
}
