//! tower's `buffer`, `timeout` and `load_shed` box the errors of the layers below them.

use std::future::pending;
use std::io;

use axum::Router;
use axum::routing::post;
use bytes::Bytes;
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::http::route;
use mainstay::idempotency::{
    ByMessageId, IdempotencyConfig, IdempotencyLayer, OnError, RecordValue, release_key,
};
use mainstay::rate::RateLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{Outage as _, Stack};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Executed, Kind, Rate, Rejection, StackError as _, error};
use test_support::SECOND;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tonic::Code;
use tower::buffer::BufferLayer;
use tower::load_shed::LoadShedLayer;
use tower::load_shed::error::Overloaded;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use super::app::{RunCounter, send, store, with_key};

/// Runs `$test` with each of the three layers, which `$between` creates.
macro_rules! with_each_layer {
    (|$between:ident| $test:block) => {{
        {
            macro_rules! $between {
                () => {
                    BufferLayer::new(8)
                };
            }
            $test
        }
        {
            macro_rules! $between {
                () => {
                    LoadShedLayer::new()
                };
            }
            $test
        }
        {
            macro_rules! $between {
                () => {
                    tower::timeout::TimeoutLayer::new(60 * SECOND)
                };
            }
            $test
        }
    }};
}

#[tokio::test(start_paused = true)]
async fn boxed_rejection_keeps_its_http_status() {
    with_each_layer!(|between| {
        let limit = RateLayer::http("api", Rate::per_minute(1)).unwrap();
        let layers = (
            between!(),
            limit,
            TimeoutLayer::http("api", SECOND).unwrap(),
        );
        let app = Router::new()
            .route("/", post(pending::<()>))
            .layer(route(layers));
        assert_eq!(send(&app, with_key("/", "k", "")).await.status, 504);
        let limited = send(&app, with_key("/", "k", "")).await;
        assert_eq!(limited.status, 429);
        assert!(limited.headers.contains_key("retry-after"));
    });
}

#[tokio::test(start_paused = true)]
async fn boxed_rejection_keeps_its_grpc_code() {
    with_each_layer!(|between| {
        let hangs = Kit::new(|_, _| pending());
        let timed = (TimeoutLayer::grpc("api", SECOND).unwrap(), error::layer()).layer(hangs);
        let server = (grpc::RespondLayer::new(), between!()).layer(timed.clone());
        let client = (grpc::StatusLayer::new(), between!()).layer(timed);
        let of_server = KitClient::new(server)
            .unary("/kit.Kit/Pay", Bytes::new())
            .await;
        let of_client = KitClient::new(client)
            .unary("/kit.Kit/Pay", Bytes::new())
            .await;
        for result in [of_server, of_client] {
            assert_eq!(result.unwrap_err().code(), Code::DeadlineExceeded);
        }
    });
}

type Ids = ByMessageId<fn(&u8) -> Option<[u8; 1]>>;

/// Returns an idempotency layer that frees the key after an error of the handler.
fn releasing_keys() -> IdempotencyLayer<Ids, RecordValue, mainstay::idempotency::MemoryStore> {
    let ids: Ids = ByMessageId::new(|id| Some([*id]));
    let responses = RecordValue::new().on_error(OnError::Release);
    IdempotencyLayer::new(
        "ledger",
        IdempotencyConfig::at_most_once(),
        ids,
        responses,
        store(),
    )
    .unwrap()
}

#[tokio::test(start_paused = true)]
async fn timeout_does_not_free_a_key_through_a_box() {
    // With the longer limit, tower's own timeout ends the call.
    for limit in [SECOND, 90 * SECOND] {
        with_each_layer!(|between| {
            let runs = RunCounter::default();
            let bookings = runs.clone();
            let book = service_fn(move |_: u8| {
                bookings.count_run();
                pending::<io::Result<u8>>()
            });
            let timeout = TimeoutLayer::new("ledger", limit).unwrap();
            let keys = releasing_keys().single_tenant();
            let ledger = (keys, between!(), timeout, error::layer()).layer(book);
            for _ in 0..2 {
                ledger.clone().oneshot(7).await.unwrap_err();
            }
            assert_eq!(runs.count(), 1);
        });
    }
}

#[tokio::test(start_paused = true)]
async fn handler_frees_the_key_of_its_boxed_timeout_by_a_call() {
    for (is_safe_again, expected) in [(false, 1), (true, 2)] {
        let runs = RunCounter::default();
        let bookings = runs.clone();
        let book = service_fn(move |_: u8| {
            bookings.count_run();
            async move {
                if is_safe_again {
                    release_key();
                }
                Err::<u8, BoxError>(tower::timeout::error::Elapsed::new().into())
            }
        });
        let ledger = releasing_keys().single_tenant().layer(book);
        for _ in 0..2 {
            ledger.clone().oneshot(7).await.unwrap_err();
        }
        assert_eq!(runs.count(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_that_the_handler_has_boxed_may_have_run() {
    let runs = RunCounter::default();
    let charges = runs.clone();
    let handler = service_fn(move |_: u8| {
        charges.count_run();
        let open = Rejection::new(Kind::CircuitOpen, Executed::No, "mail".into());
        let of_client = mainstay::Error::<io::Error>::Rejected(open);
        std::future::ready(Err::<u8, BoxError>(of_client.into()))
    });
    let keys = || releasing_keys().capture(RecordValue::new()).single_tenant();
    for (keys, total) in [(keys(), 1), (keys().trust_rejections(), 2)] {
        let service = keys.layer(handler.clone());
        for _ in 0..2 {
            let error = service.clone().oneshot(7).await.unwrap_err();
            assert_eq!(error.rejection().unwrap().executed(), Executed::Unknown);
        }
        assert_eq!(runs.count(), total);
    }
    let wrapped = (keys(), error::layer()).layer(handler);
    for _ in 0..2 {
        wrapped.clone().oneshot(7).await.unwrap_err();
    }
    assert_eq!(runs.count(), 3);
}

#[tokio::test(start_paused = true)]
async fn shed_retry_does_not_report_that_nothing_ran() {
    let attempts = RunCounter::default();
    let service = service_fn(move |_: u8| {
        let error: BoxError = match attempts.count_run() {
            1 => "reset".into(),
            _ => Overloaded::new().into(),
        };
        std::future::ready(Err::<u8, _>(error))
    });
    let retry = RetryLayer::new("ledger", RetryConfig::default()).unwrap();
    let error = retry.layer(service).oneshot(7).await.unwrap_err();
    assert_eq!(error.rejection().unwrap().executed(), Executed::Unknown);
    assert!(error.source().unwrap().is::<Overloaded>());
}

#[tokio::test(start_paused = true)]
async fn tonic_client_retries_the_timeout_of_a_boxed_transport() {
    for (slow_attempts, expected) in [(1, Ok("done".into())), (9, Err(Code::DeadlineExceeded))] {
        let attempts = RunCounter::default();
        let kit = Kit::new(move |_, _| {
            let is_slow = attempts.count_run() <= slow_attempts;
            async move {
                tokio::time::sleep(if is_slow { 5 * SECOND } else { SECOND / 2 }).await;
                Ok(one("done"))
            }
        });
        let reads = IdempotentMethods::new(["/kit.Kit/Get"]).unwrap();
        let stack = Stack::tonic_client("kit", reads)
            .boxed_errors()
            .build()
            .unwrap();
        let transport = tower::timeout::Timeout::new(kit, SECOND);
        let mut client = KitClient::new(stack.boxed(transport));
        let result = client.unary("/kit.Kit/Get", Bytes::new()).await;
        assert_eq!(result.outage().is_some(), expected.is_err());
        assert_eq!(result.map_err(|status| status.code()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_connector_is_retried_for_a_write() {
    let connects = RunCounter::default();
    let counted = connects.clone();
    let hangs = service_fn(move |_: http::Uri| {
        counted.count_run();
        pending::<io::Result<hyper_util::rt::TokioIo<tokio::io::DuplexStream>>>()
    });
    let connector = tower::timeout::Timeout::new(hangs, SECOND);
    let endpoint = tonic::transport::Endpoint::from_static("http://127.0.0.1:1");
    let channel = endpoint.connect_with_connector_lazy(connector);
    let stack = Stack::tonic_client("kit", IdempotentMethods::default());
    let mut client = KitClient::new(stack.build().unwrap().boxed(channel));
    let result = client.unary("/kit.Kit/Pay", Bytes::new()).await;
    assert_eq!(result.unwrap_err().code(), Code::Unavailable);
    assert_eq!(connects.count(), 3);
}

#[tokio::test(start_paused = true)]
async fn tonic_client_resends_a_message_of_4_mib() {
    for (length, sent) in [(4 << 20, 3), ((4 << 20) + 1, 1)] {
        let requests = RunCounter::default();
        let counted = requests.clone();
        let down = service_fn(move |request: http::Request<tonic::body::Body>| {
            counted.count_run();
            async move {
                let body = http_body_util::BodyExt::collect(request.into_body()).await?;
                assert_eq!(body.to_bytes().len(), length + 5);
                Ok::<_, tonic::Status>(
                    tonic::Status::unavailable("down").into_http::<tonic::body::Body>(),
                )
            }
        });
        let reads = IdempotentMethods::new(["/kit.Kit/Get"]).unwrap();
        let stack = Stack::tonic_client("kit", reads).build().unwrap();
        let mut client = KitClient::new(stack.boxed(down));
        let result = client.unary("/kit.Kit/Get", vec![7; length].into()).await;
        assert_eq!(result.unwrap_err().code(), Code::Unavailable);
        assert_eq!(requests.count(), sent);
    }
}

#[tokio::test(start_paused = true)]
async fn running_write_below_a_box_is_retried_until_its_reply() {
    with_each_layer!(|between| {
        let runs = RunCounter::default();
        let counted = runs.clone();
        let slow = Kit::new(move |_, _| {
            counted.count_run();
            async {
                tokio::time::sleep(5 * SECOND / 2).await;
                Ok(one("paid"))
            }
        });
        let slow = slow.map_request(|it: http::Request<_>| it.map(tonic::body::Body::new));
        let once = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store());
        let once = once.unwrap().single_tenant();
        let server = (grpc::RespondLayer::new(), between!(), once, error::layer()).layer(slow);
        let stack = Stack::tonic_client("kit", IdempotentMethods::default())
            .keyed_writes(["/kit.Kit/Pay"])
            .timeout(2 * SECOND);
        let mut client = KitClient::new(stack.build().unwrap().boxed(server));
        let reply = client.unary("/kit.Kit/Pay", Bytes::new()).await;
        assert_eq!((reply.unwrap(), runs.count()), ("paid".into(), 1));
    });
}

#[tokio::test(start_paused = true)]
async fn in_flight_that_the_handler_has_boxed_keeps_its_key() {
    let runs = RunCounter::default();
    let charges = runs.clone();
    let handler = service_fn(move |_: axum::extract::Request| {
        charges.count_run();
        let running = Rejection::new(Kind::InFlight, Executed::No, "mail".into());
        let of_client = mainstay::Error::<io::Error>::Rejected(running);
        std::future::ready(Err::<axum::response::Response, BoxError>(of_client.into()))
    });
    let app = Router::new()
        .route_service("/", mainstay::http::RespondLayer::new().layer(handler))
        .layer(route(super::app::layer().single_tenant()));
    for _ in 0..2 {
        assert_eq!(send(&app, with_key("/", "k", "")).await.status, 409);
    }
    assert_eq!(runs.count(), 1);
}
