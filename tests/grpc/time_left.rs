//! Each attempt on a channel sends the time that is left of the request's `grpc-timeout`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig, DeadlineServerLayer, Format};
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::retry::RetryLayer;
use mainstay::stack::{Part, Stack, TonicChannel};
use mainstay::{Deadline, Kind, Rejection};
use test_support::connection::connection;
use test_support::tonic_fixtures::{BytesCodec, Kit, one};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tonic::client::Grpc;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Status};
use tower::util::MapErr;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

const READ: &str = "/kit.Kit/Read";
const LIMIT: Duration = Duration::from_secs(2);
const HANG: Duration = Duration::from_hours(1);

/// The arrival of each attempt, and its `grpc-timeout`.
type Attempts = Arc<Mutex<Vec<(Instant, String)>>>;

/// Starts a server. `script` gets the number of earlier attempts, and returns the duration and the
/// code of this attempt.
fn serve(script: fn(usize) -> (Duration, Code)) -> (Channel, Attempts) {
    let attempts = Attempts::default();
    let record = Arc::clone(&attempts);
    let kit = Kit::new(move |_, request| {
        let timeout = request.metadata().get("grpc-timeout").unwrap();
        let mut attempts = record.lock().unwrap();
        let (takes, code) = script(attempts.len());
        attempts.push((Instant::now(), timeout.to_str().unwrap().to_owned()));
        async move {
            sleep(takes).await;
            match code {
                Code::Ok => Ok(one("done")),
                _ => Err(Status::new(code, "failed")),
            }
        }
    });
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    (channel, attempts)
}

fn fails_and_then_hangs(earlier: usize) -> (Duration, Code) {
    let takes = if earlier == 0 { 1400 * MS } else { HANG };
    (takes, Code::Unavailable)
}

fn reads() -> IdempotentMethods {
    IdempotentMethods::new([READ]).unwrap()
}

async fn send(channel: &TonicChannel, mut request: Request<Bytes>) -> Result<(), Status> {
    request.set_timeout(LIMIT);
    let mut client = Grpc::new(channel.clone());
    client.ready().await?;
    let response = client.unary(request, READ.parse().unwrap(), BytesCodec);
    response.await.map(drop)
}

async fn call(channel: &TonicChannel) -> Result<(), Status> {
    send(channel, Request::new(Bytes::new())).await
}

/// Makes a call whose last attempt begins late and hangs. That attempt and the call must both end
/// at the call's limit.
async fn assert_ends_at_the_limit(channel: &TonicChannel, attempts: &Attempts) {
    let start = Instant::now();
    let status = call(channel).await.unwrap_err();
    let (arrived, timeout) = attempts.lock().unwrap().pop().unwrap();
    assert!(arrived > start + 100 * MS, "the attempt was not late");
    let left = Format::GRPC_TIMEOUT.parse(timeout.as_bytes()).unwrap();
    assert_eq!(arrived + left - start, LIMIT);
    assert_eq!(start.elapsed(), LIMIT);
    let kind = grpc::rejection(&status).map(Rejection::kind);
    assert_eq!(kind, Some(Kind::DeadlineExceeded), "{status}");
}

#[tokio::test(start_paused = true)]
async fn retry_sends_the_time_left() {
    let (channel, attempts) = serve(fails_and_then_hangs);
    let retry = RetryLayer::grpc("kit", 3).unwrap().replay(reads());
    let channel = TonicChannel::new(grpc::channel(retry).layer(channel));
    assert_ends_at_the_limit(&channel, &attempts).await;
    assert_eq!(attempts.lock().unwrap()[0].1, "2000000u", "the first one");
}

#[tokio::test(start_paused = true)]
async fn send_deadline_keeps_the_header_and_its_max_ends_the_call() {
    for (max, sent) in [(Duration::MAX, 1995 * MS), (500 * MS, 500 * MS)] {
        let (channel, attempts) = serve(|_| (HANG, Code::Ok));
        let stack = Stack::tonic_client("kit", IdempotentMethods::default())
            .send_deadline(DeadlineClientConfig::default().max(max));
        let start = Instant::now();
        call(&stack.build().unwrap().boxed(channel))
            .await
            .unwrap_err();
        assert!(start.elapsed() <= sent + 5 * MS, "{:?}", start.elapsed());
        let (_, timeout) = attempts.lock().unwrap().pop().unwrap();
        assert_eq!(Format::GRPC_TIMEOUT.parse(timeout.as_bytes()), Some(sent));
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_sends_the_time_left() {
    let (channel, attempts) = serve(|earlier| match earlier {
        ..100 => (300 * MS, Code::Ok),
        _ => (HANG, Code::Ok),
    });
    let config = HedgeConfig::default().window(60 * SECOND);
    let hedge = HedgeLayer::grpc("kit", config).unwrap().replay(reads());
    let channel = TonicChannel::new(grpc::channel(hedge).layer(channel));
    for _ in 0..100 {
        call(&channel).await.unwrap();
    }
    assert_ends_at_the_limit(&channel, &attempts).await;
}

#[tokio::test(start_paused = true)]
async fn call_that_waited_in_a_queue_sends_the_time_left() {
    let (channel, attempts) = serve(fails_and_then_hangs);
    let config = BulkheadConfig::default().concurrency(1).queue(1);
    let bulkhead = BulkheadLayer::grpc("kit", config.max_wait(LIMIT)).unwrap();
    let channel = TonicChannel::new(grpc::channel(bulkhead).layer(channel));
    let second = async {
        sleep(10 * MS).await;
        assert_ends_at_the_limit(&channel, &attempts).await;
    };
    let (first, ()) = tokio::join!(call(&channel), second);
    assert_eq!(first.unwrap_err().code(), Code::Unavailable);
}

/// A server's deadline layer attaches the deadline to the request, and sets it for the handler.
#[tokio::test(start_paused = true)]
async fn forwarded_request_sends_the_deadline_of_its_caller() {
    let (channel, attempts) = serve(|_| (Duration::ZERO, Code::Ok));
    let bulkhead = BulkheadLayer::grpc("kit", 1).unwrap();
    let channel = TonicChannel::new(grpc::channel(bulkhead).layer(channel));
    for (is_forwarded, expected) in [(true, 500 * MS), (false, LIMIT)] {
        let deadline = Deadline::within(500 * MS);
        let mut request = Request::new(Bytes::new());
        if is_forwarded {
            deadline.attach(request.extensions_mut());
        }
        deadline.scope(send(&channel, request)).await.unwrap();
        let (_, timeout) = attempts.lock().unwrap().pop().unwrap();
        let sent = Format::GRPC_TIMEOUT.parse(timeout.as_bytes());
        assert_eq!(sent, Some(expected), "forwarded: {is_forwarded}");
    }
}

/// One permit serves 25 calls in 10 s, and 50 calls arrive.
#[tokio::test(start_paused = true)]
async fn overloaded_queue_needs_a_wait_below_the_limit() {
    for (max_wait, expected) in [(LIMIT, 0..15), (SECOND, 25..30)] {
        let (channel, _) = serve(|_| (400 * MS, Code::Ok));
        let config = BulkheadConfig::default().concurrency(1).queue(100);
        let bulkhead = BulkheadLayer::grpc("kit", config.max_wait(max_wait)).unwrap();
        let channel = &TonicChannel::new(grpc::channel(bulkhead).layer(channel));
        let calls = (0..50).map(async |nth| {
            sleep(nth * 200 * MS).await;
            call(channel).await
        });
        let successes = join_all(calls).await.iter().flatten().count();
        assert!(expected.contains(&successes), "{max_wait:?}: {successes}");
    }
}

#[tokio::test(start_paused = true)]
async fn boxed_errors_send_the_time_left_without_a_deadline_layer() {
    let (channel, attempts) = serve(fails_and_then_hangs);
    let stack = Stack::tonic_client("kit", reads()).boxed_errors();
    let stack = stack.build().unwrap();
    let off = DeadlineClientConfig::default().enabled(false);
    for part in stack.handle().parts() {
        if let Part::DeadlineClient(handle) = part {
            handle.reconfigure(off.clone()).unwrap();
        }
    }
    let channel = stack.boxed(MapErr::new(channel, BoxError::from));
    assert_ends_at_the_limit(&channel, &attempts).await;
}

/// A gateway forwards a request with its extensions. `grpc-timeout` also ends the reply's stream,
/// which the server's default time does not limit.
#[tokio::test(start_paused = true)]
async fn deadline_of_the_headers_does_not_shorten_the_timeout() {
    let config = DeadlineServerConfig::default().default_time(SECOND);
    let extensions = service_fn(async |request: http::Request<()>| {
        Ok::<_, BoxError>(request.into_parts().0.extensions)
    });
    let server = DeadlineServerLayer::new("gateway", config).unwrap();
    let response = server.layer(extensions).oneshot(http::Request::new(()));
    let mut request = Request::new(Bytes::new());
    *request.extensions_mut() = response.await.unwrap();
    let deadline = request.extensions().get::<Deadline>().unwrap();
    assert_eq!(deadline.time_left(), SECOND);

    let (channel, attempts) = serve(|_| (MS, Code::Ok));
    let retry = RetryLayer::grpc("kit", 3).unwrap();
    let channel = TonicChannel::new(grpc::channel(retry).layer(channel));
    send(&channel, request).await.unwrap();
    assert_eq!(attempts.lock().unwrap()[0].1, "2000000u");
}
