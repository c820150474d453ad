//! The law: whatever fails, a write runs at most once, unless the user's words allow more.

use futures::future::join_all;
use http::{Method, Request};
use mainstay::Rate;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::grpc::IdempotentMethods;
use mainstay::hedge::HedgeLayer;
use mainstay::http::SafeMethods;
use mainstay::quota::QuotaLayer;
use mainstay::replay::ByClone;
use mainstay::retry::{Resend, RetryConfig, RetryLayer};
use mainstay::stack::{BuildWith as _, Preset, Stack};
use mainstay::timeout::TimeoutLayer;
use test_support::{MS, seeds};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::backend::{Backend, Call, WRITE_PATH, keyed};
use crate::clients::{
    Client, TIMEOUT, Transport, bare, boxed, chain, client, eager_hedge, for_reqwest,
    hedged_client, http_stack, plain_stack, plain_stack_with_file, reads, transport,
    without_network,
};
use crate::history::{History, MissingFaults, orders};
use crate::ways_in::{
    Caller, FROM_GRPC, FROM_HTTP, FROM_NEW, SingleLayers, Way, client_with_keys, function_stack,
    http_client, http_retry, inside_idempotency_layer, is_refusal, plain_service, retried_route,
    send_with, stack_layer, tonic_client, tonic_client_with_keys,
};

/// The number of calls in a history.
const CALLS: u32 = 30;
/// A test that waits for a fault or a repeat fails after this number of histories.
const MAX_SEEDS: u64 = 1_000;

type NamedWay = (&'static str, fn(&Backend) -> Way);

const HTTP_STACKS: &[NamedWay] = &[
    ("client", |to| http_client(http_stack(), to)),
    ("client with `retry`", |to| {
        http_client(http_stack().retry(5), to)
    }),
    ("client with `hedge`", |to| {
        hedged_client(http_stack(), transport(to)).into()
    }),
    ("Preset::Interactive", |to| preset(Preset::Interactive, to)),
    ("Preset::Critical", |to| preset(Preset::Critical, to)),
    ("Preset::Batch", |to| preset(Preset::Batch, to)),
    ("tonic_client", |to| tonic_client(reads(), to)),
];

const PLAIN_STACKS: &[NamedWay] = &[
    ("plain_client", |to| plain_service(plain_stack(), to)),
    ("plain_client with `on_retry`", |to| {
        plain_service(plain_stack().on_retry(|_| ()), to)
    }),
    ("plain_client with `retry`, around HTTP", |to| {
        let stack = plain_stack().retry(3).build().unwrap();
        boxed(stack.service(transport(to))).into()
    }),
    ("FunctionStack::run", |to| {
        function_stack(plain_stack(), None, to)
    }),
    ("FunctionStack::run_if", |to| {
        function_stack(plain_stack(), Some(is_refusal), to)
    }),
    ("FunctionStack::run_if with `retry`", |to| {
        function_stack(plain_stack().retry(3), Some(is_refusal), to)
    }),
    ("FunctionStack::run_if that accepts each error", |to| {
        function_stack(plain_stack(), Some(|_| true), to)
    }),
    ("plain_client with a preset in its file", |to| {
        plain_service(plain_stack_with_file("till.preset = 'interactive'"), to)
    }),
    ("StackLayer::run", |to| stack_layer(plain_stack(), None, to)),
    ("StackLayer::run_if", |to| {
        stack_layer(plain_stack(), Some(is_refusal), to)
    }),
];

const MIDDLEWARE: &[NamedWay] = &[
    ("with(StackLayer)", |to| {
        let chain = chain().with(http_stack().build().unwrap());
        chain.with(without_network(to)).build().into()
    }),
    ("with(ClientStack)", |to| {
        let chain = chain().with(for_reqwest(http_stack()));
        chain.with(without_network(to)).build().into()
    }),
    ("build_with", |to| {
        let stack = for_reqwest(http_stack());
        let chain = chain().build_with(stack, |attempts| attempts.with(without_network(to)));
        chain.into()
    }),
];

const ROUTES: &[NamedWay] = &[
    ("route", |to| retried_route(http_retry(), to).into()),
    ("route inside an idempotency layer", |to| {
        inside_idempotency_layer(retried_route(http_retry(), to)).into()
    }),
];

/// The exceptions to the law, each with the user's words that allow it.
const EXCEPTIONS: &[NamedWay] = &[
    ("`.retry(3)` on a plain stack", |to| {
        plain_service(plain_stack().retry(3), to)
    }),
    ("`retry.attempts` in the file of a plain stack", |to| {
        plain_service(plain_stack_with_file("till.retry.attempts = 3"), to)
    }),
    ("`.hedge(..)` on a plain stack", |to| {
        let stack = plain_stack().hedge(eager_hedge()).build().unwrap();
        let backend = to.clone();
        let service = stack.boxed(service_fn(move |call| backend.run(call)));
        Way::new(service, |service, request| {
            service.oneshot(Call::of(&request))
        })
    }),
    ("`.retry(3)`, and `run_if` accepts a write's error", |to| {
        function_stack(plain_stack().retry(3), Some(|_| true), to)
    }),
    ("`retry_timeouts(true)` beside `run_if`", |to| {
        let stack = plain_stack().retry(RetryConfig::default().retry_timeouts(true));
        function_stack(stack, Some(is_refusal), to)
    }),
    ("`retry_methods([\"POST\"])`", |to| {
        http_client(http_stack().retry_methods(["POST"]), to)
    }),
    ("`idempotent_methods()`, for a PUT", |to| {
        let methods = SafeMethods::default().idempotent_methods();
        http_client(http_stack().map_retry(|it| it.replay(methods)), to).after(as_put)
    }),
    ("a key of the program's own", |to| {
        http_client(http_stack(), to).after(keyed)
    }),
    ("a caller's key that is copied into a new request", |to| {
        let way = http_client(http_stack(), to).after(with_same_headers);
        way.called_by(Caller::RemoteWithKey)
    }),
    ("`idempotency_keys()`", client_with_keys),
    ("`trust_keys`, with a caller's key", |to| {
        let way = http_client(http_stack().map_retry(RetryLayer::trust_keys), to);
        way.called_by(Caller::RemoteWithKey)
    }),
    ("`resend(Resend::RateLimited)`", |to| {
        let retry = RetryConfig::default().resend(Resend::RateLimited);
        http_client(http_stack().retry(retry), to)
    }),
    ("`.quota(..)`, which resends after a 429", |to| {
        let quota = QuotaLayer::http("till", Rate::per_second(1_000)).unwrap();
        let stack = http_stack().quota(quota).build().unwrap();
        boxed(stack.service(transport(to))).into()
    }),
    ("`Preset::LanguageModel`", |to| {
        preset(Preset::LanguageModel, to)
    }),
    ("`failover_on([503])`", |to| {
        let endpoints = ["a", "b"].map(|name| Endpoint::new(name, to.clone()));
        let config = BalanceConfig::default().failover_on([503]);
        let pool = Balance::http("till", endpoints, config).unwrap();
        client(http_stack(), Transport::new(pool)).into()
    }),
    ("a write in `IdempotentMethods`", |to| {
        tonic_client(IdempotentMethods::new([WRITE_PATH]).unwrap(), to)
    }),
    ("`keyed_writes`", tonic_client_with_keys),
    ("`retry_if` on a retry layer from `new`", |to| {
        let retry = RetryLayer::new("till", 3).unwrap();
        let retry = retry.retry_if(|_: &std::io::Error| true);
        boxed(retry.layer(with_timeout(to))).into()
    }),
    ("`replay(ByClone)` on a retry layer from `new`", |to| {
        let retry = RetryLayer::new("till", 3).unwrap().replay(ByClone);
        boxed(retry.layer(with_timeout(to))).into()
    }),
    ("`replay(ByClone)` on a hedge layer from `new`", |to| {
        let hedge = HedgeLayer::new("till", eager_hedge()).unwrap();
        boxed(hedge.replay(ByClone).layer(with_timeout(to))).into()
    }),
];

fn preset(preset: Preset, backend: &Backend) -> Way {
    http_client(Stack::preset(preset, "till").timeout(TIMEOUT), backend)
}

fn with_timeout(backend: &Backend) -> Client {
    let timeout = TimeoutLayer::new("till", TIMEOUT).unwrap();
    boxed(timeout.layer(bare(backend)))
}

fn as_put(mut request: Request<String>) -> Request<String> {
    *request.method_mut() = Method::PUT;
    request
}

fn with_same_headers(request: Request<String>) -> Request<String> {
    let mut copy = Call::of(&request).http();
    *copy.headers_mut() = request.headers().clone();
    copy
}

/// Runs at least `rounds` seeds, and goes on until writes have met each fault. `run` returns the
/// histories of one seed, each with its description.
async fn assert_law(rounds: u64, run: impl AsyncFn(u64) -> Vec<(String, History)>) {
    let mut missing = MissingFaults::all();
    let mut seeds = seeds(0..MAX_SEEDS);
    for seed in seeds.by_ref() {
        for (description, history) in run(seed).await {
            assert_eq!(history.repeated_write(), None, "{description}");
            missing.remove_those_of(&history);
        }
        if seed + 1 >= rounds && missing.is_empty() {
            return;
        }
    }
    assert!(!seeds.is_complete(), "{missing:?}");
}

async fn assert_law_of_ways(ways: &[NamedWay]) {
    for (name, way) in ways {
        for caller in Caller::ALL {
            assert_law(40, async |seed| {
                let history = History::new(seed, CALLS);
                history.run(way(&history.backend).called_by(caller)).await;
                vec![(format!("{name}, {caller:?}"), history)]
            })
            .await;
        }
    }
}

/// Asserts the law in all 120 orders. Reads must be repeated in some of them, if `repeats_reads`.
async fn assert_law_of_layers(layers: SingleLayers, protocol: fn(Way) -> Way, repeats_reads: bool) {
    for caller in [Caller::Program, Caller::RemoteWithKey] {
        assert_law(6, async |seed| {
            let mut histories = Vec::new();
            for (number, order) in (0..).zip(orders(&layers)) {
                let history = History::new(seed * 120 + number, CALLS);
                let mut client = bare(&history.backend);
                for (_, wrap) in order.iter().rev() {
                    client = wrap(client);
                }
                history.run(protocol(client.into()).called_by(caller)).await;
                let names: Vec<_> = order.iter().map(|(name, _)| name).collect();
                histories.push((format!("{names:?}, {caller:?}"), history));
            }
            let has_repeated_read = histories.iter().any(|(_, it)| it.repeats_a_read());
            assert!(has_repeated_read || !repeats_reads);
            histories
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_through_http_and_grpc_stacks() {
    assert_law_of_ways(HTTP_STACKS).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_through_plain_stacks_and_run() {
    assert_law_of_ways(PLAIN_STACKS).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_through_the_middleware() {
    assert_law_of_ways(MIDDLEWARE).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_through_a_retry_in_a_server() {
    assert_law_of_ways(ROUTES).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_in_each_order_of_http_layers() {
    assert_law_of_layers(FROM_HTTP, |way| way, true).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_in_each_order_of_grpc_layers() {
    assert_law_of_layers(FROM_GRPC, Way::grpc, true).await;
}

#[tokio::test(start_paused = true)]
async fn post_runs_once_in_each_order_of_layers_from_new() {
    assert_law_of_layers(FROM_NEW, |way| way, false).await;
}

#[tokio::test(start_paused = true)]
async fn grpc_write_runs_once_in_each_order_of_layers_from_new() {
    assert_law_of_layers(FROM_NEW, Way::grpc, false).await;
}

/// `send_with` needs a socket, and so real time. A busy machine only adds timeouts, and the law
/// must hold with those too.
#[tokio::test]
async fn write_runs_once_through_send_with() {
    assert_law(10, async |seed| {
        let histories = Caller::ALL.map(async |caller| {
            let history = History::new(seed, 2 * CALLS).only_writes();
            let way = send_with(for_reqwest(http_stack()), &history.backend).await;
            history.run(way.called_by(caller)).await;
            (format!("{caller:?}"), history)
        });
        join_all(histories).await
    })
    .await;
}

/// Asserts that a write runs twice in some history.
async fn assert_repeats(words: &str, way: impl AsyncFn(&Backend) -> Way) {
    // The seeds are fixed, because a single history need not have a repeat.
    for seed in 0..20 {
        let history = History::new(seed, CALLS).only_writes();
        history.run(way(&history.backend).await).await;
        if history.repeated_write().is_some() {
            return;
        }
    }
    panic!("no write ran twice with {words}");
}

#[tokio::test(start_paused = true)]
async fn each_exception_repeats_a_write() {
    for (words, way) in EXCEPTIONS {
        assert_repeats(words, async |backend| way(backend)).await;
    }
}

#[tokio::test]
async fn own_key_repeats_a_write_through_send_with() {
    assert_repeats("a key of the program's own", async |backend| {
        let stack = http_stack().retry(RetryConfig::default().base_overload(MS));
        send_with(for_reqwest(stack), backend).await.after(keyed)
    })
    .await;
}
