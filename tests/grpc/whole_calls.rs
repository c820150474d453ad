//! Tests of a tonic client's whole call: its key, its timeout and its outage.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::grpc::IdempotentMethods;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::retry::RetryConfig;
use mainstay::stack::{Outage, Part, Stack, StackBuilder, TonicChannel, TonicClient};
use mainstay::{Deadline, Executed};
use test_support::connection::connection;
use test_support::tonic_fixtures::{BytesCodec, Kit, KitClient, one};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::service::LayerExt as _;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Status};
use tower::util::{MapErr, MapRequestLayer};

const READ: &str = "/kit.Kit/Read";
const WRITE: &str = "/kit.Kit/Write";
const OTHER: &str = "/kit.Kit/Other";

type Seen = Arc<Mutex<Vec<Option<String>>>>;

fn stack(reads: &str) -> StackBuilder<TonicClient> {
    Stack::tonic_client("kit", IdempotentMethods::new([reads]).unwrap())
}

fn serve(kit: Kit) -> Channel {
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    channel
}

/// Creates a service that records one header of each call, and is `UNAVAILABLE` after `delay`.
fn unavailable(header: &'static str, delay: Duration) -> (Kit, Seen) {
    let seen = Seen::default();
    let record = Arc::clone(&seen);
    let kit = Kit::new(move |_, request| {
        let value = request.metadata().get(header);
        let value = value.map(|value| value.to_str().unwrap().to_owned());
        record.lock().unwrap().push(value);
        async move {
            sleep(delay).await;
            Err(Status::unavailable("down"))
        }
    });
    (kit, seen)
}

fn with_keys(kit: Kit) -> Channel {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store).unwrap();
    let stack = Stack::grpc_server("kit").idempotency(once.single_tenant());
    let (channel, incoming) = connection();
    let boxed = MapRequestLayer::new(|request: http::Request<_>| request.map(Body::new));
    let router = Server::builder().add_service((stack.build().unwrap(), boxed).named_layer(kit));
    tokio::spawn(router.serve_with_incoming(incoming));
    channel
}

async fn send(
    channel: &TonicChannel,
    path: &'static str,
    change: impl FnOnce(&mut Request<Bytes>),
) -> Result<Bytes, Status> {
    let mut request = Request::new(Bytes::new());
    change(&mut request);
    let mut client = Grpc::new(channel.clone());
    client.ready().await?;
    let response = client.unary(request, path.parse().unwrap(), BytesCodec);
    Ok(response.await?.into_inner())
}

#[tokio::test(start_paused = true)]
async fn only_listed_writes_get_one_key_for_all_attempts() {
    for (reads, path, attempts, has_key) in [
        (READ, WRITE, 3, true),
        (READ, READ, 3, false),
        (READ, OTHER, 1, false),
        (WRITE, WRITE, 3, true),
    ] {
        let (kit, seen) = unavailable("idempotency-key", Duration::ZERO);
        let stack = stack(reads).keyed_writes([WRITE]).build().unwrap();
        let channel = stack.boxed(serve(kit));
        send(&channel, path, |_| {}).await.unwrap_err();
        let first = seen.lock().unwrap().split_off(0);
        assert_eq!(first, vec![first[0].clone(); attempts], "{reads} {path}");
        assert_eq!(first[0].is_some(), has_key, "{reads} {path}");

        send(&channel, path, |_| {}).await.unwrap_err();
        assert_eq!(seen.lock().unwrap()[0] != first[0], has_key, "a new call");
    }
}

#[tokio::test(start_paused = true)]
async fn own_key_is_kept_and_retried_only_if_listed() {
    for (path, key, attempts) in [(WRITE, "order-7", 3), (OTHER, "order-7", 1), (WRITE, "", 1)] {
        let (kit, seen) = unavailable("idempotency-key", Duration::ZERO);
        let stack = stack(READ).keyed_writes([WRITE]).build().unwrap();
        let set_key = |request: &mut Request<_>| {
            let metadata = request.metadata_mut();
            metadata.insert("idempotency-key", key.parse().unwrap());
        };
        send(&stack.boxed(serve(kit)), path, set_key)
            .await
            .unwrap_err();
        assert_eq!(*seen.lock().unwrap(), vec![Some(key.to_owned()); attempts]);
    }
}

#[tokio::test(start_paused = true)]
async fn write_is_not_retried_if_a_layer_removes_its_key() {
    let (kit, seen) = unavailable("idempotency-key", Duration::ZERO);
    let remove = MapRequestLayer::new(|mut request: http::Request<_>| {
        request.headers_mut().remove("idempotency-key");
        request
    });
    let stack = stack(READ).keyed_writes([WRITE]).around_call(remove);
    let channel = stack.build().unwrap().boxed(serve(kit));
    send(&channel, WRITE, |_| {}).await.unwrap_err();
    assert_eq!(*seen.lock().unwrap(), [None]);
}

#[test]
fn wildcard_or_malformed_write_is_rejected() {
    for method in ["/kit.Kit/*", "Write", "kit.Kit/Write", ""] {
        let error = stack(READ)
            .keyed_writes([WRITE, method])
            .build()
            .unwrap_err();
        assert_eq!(error.field(), "keyed_writes", "{method}");
    }
}

#[test]
fn wildcard_in_reads_is_rejected_beside_keyed_writes() {
    let error = stack("/kit.Kit/*").trace().keyed_writes([WRITE]).build();
    assert_eq!(error.unwrap_err().field(), "methods");
}

#[tokio::test(start_paused = true)]
async fn write_that_still_runs_is_an_outage() {
    let channel = with_keys(Kit::new(async |_, _| {
        sleep(20 * SECOND).await;
        Ok(one("receipt"))
    }));
    let stack = stack(READ).keyed_writes([WRITE]).timeout(2 * SECOND);
    let result = send(&stack.build().unwrap().boxed(channel), WRITE, |_| {}).await;
    assert_eq!(result.outage(), Some(Executed::Unknown));
    assert_eq!(result.unwrap_err().code(), Code::Aborted);
}

#[tokio::test(start_paused = true)]
async fn write_that_is_too_large_is_no_outage() {
    let channel = with_keys(Kit::new(async |_, _| Ok(one("receipt"))));
    let channel = stack(READ)
        .keyed_writes([WRITE])
        .build()
        .unwrap()
        .boxed(channel);
    let enlarge = |request: &mut Request<Bytes>| *request.get_mut() = vec![0; 2 << 20].into();
    let result = send(&channel, WRITE, enlarge).await;
    assert_eq!(result.outage(), None, "{result:?}");
    assert_eq!(result.unwrap_err().code(), Code::ResourceExhausted);
}

#[tokio::test(start_paused = true)]
async fn write_that_times_out_runs_once_and_streams_start() {
    let runs = Seen::default();
    let record = Arc::clone(&runs);
    let channel = with_keys(Kit::new(move |method, _| {
        record.lock().unwrap().push(Some(method.clone()));
        async move {
            if method == "Write" {
                sleep(1500 * MS).await;
                return Ok(one("receipt"));
            }
            assert!(Deadline::current().is_some());
            let first = futures::stream::iter([Ok(Bytes::from("first"))]);
            Ok(tonic::Response::new(
                first.chain(futures::stream::pending()).boxed(),
            ))
        }
    }));
    let stack = stack(READ)
        .keyed_writes([WRITE])
        .timeout(800 * MS)
        .deadline(10 * SECOND);
    let mut client = KitClient::new(stack.build().unwrap().service(channel));
    assert_eq!(client.unary(WRITE, Bytes::new()).await.unwrap(), "receipt");
    assert_eq!(runs.lock().unwrap().len(), 1);

    let start = Instant::now();
    let mut stream = client.stream(READ, Bytes::new()).await.unwrap();
    assert_eq!(stream.next().await.unwrap().unwrap(), "first");
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn timeout_of_request_limits_all_attempts() {
    for delay in [1, 300, 900, 1500, 1999, 2001, 600_000] {
        for path in [READ, WRITE] {
            let (kit, seen) = unavailable("grpc-timeout", delay * MS);
            let retry = RetryConfig::default().attempts(10);
            let stack = stack(READ)
                .keyed_writes([WRITE])
                .retry(retry)
                .timeout(1700 * MS);
            let channel = stack.build().unwrap().boxed(serve(kit));
            let start = Instant::now();
            let result = send(&channel, path, |request| request.set_timeout(2 * SECOND)).await;
            assert!(result.outage().is_some(), "{result:?}");
            assert!(
                start.elapsed() <= 2001 * MS,
                "{delay}: {:?}",
                start.elapsed()
            );

            let parse = |value: &Option<String>| {
                let format = mainstay::deadline::Format::GRPC_TIMEOUT;
                format.parse(value.as_ref().unwrap().as_bytes()).unwrap()
            };
            let sent: Vec<_> = seen.lock().unwrap().iter().map(parse).collect();
            assert!(
                sent[0] <= 2 * SECOND && sent.is_sorted_by(|a, b| a > b),
                "{sent:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_of_request_covers_a_queue_without_retry() {
    let (kit, _) = unavailable("grpc-timeout", 1500 * MS);
    let one_at_once = BulkheadConfig::default()
        .concurrency(1)
        .queue(1)
        .max_wait(9 * SECOND);
    let stack = stack(READ).bulkhead(one_at_once).without_retry();
    let channel = stack.build().unwrap().boxed(serve(kit));
    let start = Instant::now();
    let queued = send(&channel, READ, |request| request.set_timeout(2 * SECOND));
    let (_, queued) = tokio::join!(biased; send(&channel, READ, |_| {}), queued);
    assert_eq!(queued.unwrap_err().code(), Code::DeadlineExceeded);
    assert!(start.elapsed() <= 2001 * MS, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn shorter_of_timeout_and_deadline_applies() {
    for (timeout, deadline) in [(SECOND, 5 * SECOND), (5 * SECOND, SECOND)] {
        let (kit, _) = unavailable("grpc-timeout", 60 * SECOND);
        let channel = stack(READ)
            .deadline(deadline)
            .build()
            .unwrap()
            .boxed(serve(kit));
        let start = Instant::now();
        let result = send(&channel, READ, |request| request.set_timeout(timeout)).await;
        assert_eq!(result.unwrap_err().code(), Code::DeadlineExceeded);
        assert!((990..=1001).contains(&start.elapsed().as_millis()));
    }
}

#[tokio::test(start_paused = true)]
async fn only_four_codes_of_a_server_are_an_outage() {
    let down = [
        Code::Cancelled,
        Code::Unavailable,
        Code::ResourceExhausted,
        Code::DeadlineExceeded,
    ];
    for code in (1..=16).map(Code::from_i32) {
        let kit = Kit::new(move |_, _| async move { Err(Status::new(code, "")) });
        let channel = stack(READ).build().unwrap().boxed(serve(kit));
        let expected = down.contains(&code).then_some(Executed::Unknown);
        assert_eq!(
            send(&channel, READ, |_| {}).await.outage(),
            expected,
            "{code:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn open_circuit_is_an_outage_in_which_nothing_ran() {
    let stack = stack(READ).build().unwrap();
    let channel = stack.boxed(serve(Kit::new(async |_, _| Ok(one("")))));
    assert_eq!(send(&channel, READ, |_| {}).await.outage(), None);
    for part in stack.handle().parts() {
        if let Part::Breaker(breaker) = part {
            breaker.force_open();
        }
    }
    assert_eq!(
        send(&channel, READ, |_| {}).await.outage(),
        Some(Executed::No)
    );
}

#[tokio::test(start_paused = true)]
async fn connection_that_breaks_in_a_call_is_an_outage() {
    let (channel, mut incoming) = connection();
    tokio::spawn(async move {
        let _connection = incoming.next().await;
        sleep(SECOND).await;
    });
    let channel = stack(READ).build().unwrap().boxed(channel);
    let result = send(&channel, OTHER, |_| {}).await;
    assert_eq!(result.outage(), Some(Executed::Unknown), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_has_no_content_length() {
    let (kit, seen) = unavailable("content-length", MS);
    let channel = stack(READ).build().unwrap().boxed(serve(kit));
    send(&channel, READ, |_| {}).await.unwrap_err();
    assert_eq!(*seen.lock().unwrap(), [None, None, None]);

    let (kit, seen) = unavailable("content-length", MS);
    let transport = MapErr::new(serve(kit), tower::BoxError::from);
    let channel = stack(READ).boxed_errors().build().unwrap().boxed(transport);
    send(&channel, READ, |_| {}).await.unwrap_err();
    assert_eq!(*seen.lock().unwrap(), [None, None, None]);
}
