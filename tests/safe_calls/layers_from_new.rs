//! A retry or hedge layer from `new` cannot tell a GET from a POST, so it repeats neither.

use std::io;

use mainstay::hedge::HedgeLayer;
use mainstay::http::{ByStatus, RequestContext};
use mainstay::replay::ByClone;
use mainstay::retry::RetryLayer;
use test_support::{Events, MS, passes_in_own_process, runtime};
use tower::Layer as _;

use crate::backend::Step::{IsSlow, Refuses, Resets, Responds, Succeeds};
use crate::backend::{Backend, Call, READ, Step, WRITE};
use crate::clients::{
    Client, bare, boxed, client, eager_hedge, http_stack, plain_stack, status_of, transport,
};
use crate::ways_in::Wrap;

fn retry() -> RetryLayer {
    RetryLayer::new("till", 3).unwrap()
}

fn hedge() -> HedgeLayer {
    HedgeLayer::new("till", eager_hedge()).unwrap()
}

async fn attempts(wrap: Wrap, call: Call, step: Step) -> usize {
    let backend = Backend::new(&[step]);
    status_of(&wrap(bare(&backend)), call.http()).await;
    backend.attempts().len()
}

/// Sends quick calls, and then a slow one. Returns how often the slow call ran.
async fn runs_of_slow_call(client: impl Fn(&Backend) -> Client, call: Call) -> usize {
    let backend = Backend::from_fn(move |it, _| (MS, if it == call { IsSlow } else { Succeeds }));
    let client = client(&backend);
    for id in 1..20 {
        status_of(&client, Call { id, ..call }.http()).await;
    }
    assert_eq!(status_of(&client, call.http()).await, Some(200));
    backend.runs_of(call)
}

#[tokio::test(start_paused = true)]
async fn retry_from_new_repeats_no_request_that_may_have_run() {
    let plain: Wrap = |inner| boxed(retry().layer(inner));
    let by_status: Wrap = |inner| boxed(retry().classify(ByStatus).layer(inner));
    for call in [READ, WRITE] {
        assert_eq!(attempts(plain, call, Resets).await, 1);
        assert_eq!(attempts(by_status, call, Resets).await, 1);
        assert_eq!(attempts(by_status, call, Responds(503)).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_from_new_resends_a_request_that_did_not_run() {
    let by_status: Wrap = |inner| boxed(retry().classify(ByStatus).layer(inner));
    assert_eq!(attempts(by_status, WRITE, Refuses).await, 3);
}

#[tokio::test(start_paused = true)]
async fn retry_from_http_repeats_only_the_read() {
    let http: Wrap = |inner| boxed(RetryLayer::http("till", 3).unwrap().layer(inner));
    assert_eq!(attempts(http, READ, Resets).await, 3);
    assert_eq!(attempts(http, WRITE, Resets).await, 1);
}

#[tokio::test(start_paused = true)]
async fn rule_of_the_user_lets_a_retry_from_new_repeat() {
    let rules: [Wrap; 3] = [
        |inner| boxed(retry().replay(ByClone).layer(inner)),
        |inner| boxed(retry().retry_if(|_: &io::Error| true).layer(inner)),
        |inner| {
            let retry = retry().context(RequestContext::default());
            boxed(retry.retry_methods(["POST"]).unwrap().layer(inner))
        },
    ];
    for rule in rules {
        assert_eq!(attempts(rule, WRITE, Resets).await, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn stack_inside_a_retry_from_new_keeps_its_retries() {
    let backend = Backend::new(&[Responds(502), Succeeds]);
    let nested = boxed(retry().layer(client(http_stack(), transport(&backend))));
    assert_eq!(status_of(&nested, READ.http()).await, Some(200));
    assert_eq!(backend.runs(), 2);
}

#[tokio::test(start_paused = true)]
async fn hedge_from_new_hedges_only_with_a_replay_rule() {
    for call in [READ, WRITE] {
        let without_rule = |to: &Backend| boxed(hedge().layer(bare(to)));
        assert_eq!(runs_of_slow_call(without_rule, call).await, 1);
        let with_rule = |to: &Backend| boxed(hedge().replay(ByClone).layer(bare(to)));
        assert_eq!(runs_of_slow_call(with_rule, call).await, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_methods_does_not_let_a_plain_stack_hedge() {
    let stack = || {
        let stack = plain_stack().map_retry(|it| it.context(RequestContext::default()));
        stack.retry_methods(["POST"]).hedge(eager_hedge())
    };
    let listed = |to: &Backend| boxed(stack().build().unwrap().service(transport(to)));
    assert_eq!(runs_of_slow_call(listed, WRITE).await, 1);

    let with_rule = |to: &Backend| {
        let stack = stack().map_retry(|it| it.replay(ByClone));
        boxed(stack.build().unwrap().service(transport(to)))
    };
    assert_eq!(runs_of_slow_call(with_rule, WRITE).await, 2);
}

#[test]
fn layers_from_new_warn_once_for_the_process() {
    if passes_in_own_process("layers_from_new::layers_from_new_warn_once_for_the_process") {
        return;
    }
    let events = Events::capture();
    let warnings = || events.warnings_with("a layer from `new` does not read HTTP");
    runtime().block_on(async {
        let http: Wrap = |inner| boxed(RetryLayer::http("till", 3).unwrap().layer(inner));
        attempts(http, READ, Resets).await;
        assert_eq!(warnings().len(), 0);

        // With this classifier, only the missing replay rule can cause the warning.
        let layers: [Wrap; 3] = [
            |inner| boxed(retry().classify(ByStatus).layer(inner)),
            |inner| boxed(retry().layer(inner)),
            |inner| boxed(hedge().layer(inner)),
        ];
        for layer in layers {
            attempts(layer, READ, Succeeds).await;
            assert_eq!(warnings().len(), 1);
        }
    });
    assert!(warnings()[0].contains("`::http`"));
    assert_eq!(events.warnings_with("").len(), 1);
}
