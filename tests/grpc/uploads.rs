//! The advice on uploads in `docs/grpc.md` and `src/grpc/mod.rs`.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use mainstay::stack::{Stack, TonicChannel};
use mainstay::{grpc, retry::RetryLayer, timeout::TimeoutLayer};
use test_support::connection::connection;
use test_support::tonic_fixtures::BytesCodec;
use test_support::{MS, SECOND};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Response, Status, Streaming, body::Body};
use tower::{Layer as _, ServiceExt as _, service_fn};

const END: &str = "end";

#[derive(Clone, Default)]
struct Storage {
    needs_end: bool,
    has_stack: bool,
    time_per_piece: Duration,
    /// The number of pieces in each saved upload.
    saved: watch::Sender<Vec<u32>>,
    /// The code of each error in a request stream.
    errors: watch::Sender<Vec<Code>>,
}

impl Storage {
    async fn store(self, request: Request<Streaming<Bytes>>) -> Result<Response<Bytes>, Status> {
        let mut messages = request.into_inner();
        let mut pieces = 0;
        loop {
            let record = |error: &Status| self.errors.send_modify(|all| all.push(error.code()));
            match messages.message().await.inspect_err(record)? {
                Some(message) if message != END => pieces += 1,
                None if self.needs_end => return Err(Status::aborted("incomplete")),
                _ => break,
            }
            sleep(self.time_per_piece).await;
        }
        self.saved.send_modify(|saved| saved.push(pieces));
        Ok(Response::new(Bytes::new()))
    }

    fn serve(&self) -> Channel {
        let storage = self.clone();
        let method = service_fn(move |request| storage.clone().store(request));
        let service = service_fn(move |request: http::Request<Body>| {
            let method = method.clone();
            async move {
                let mut server = tonic::server::Grpc::new(BytesCodec);
                Ok::<_, Infallible>(server.client_streaming(method, request).await)
            }
        });
        let (channel, incoming) = connection();
        if self.has_stack {
            let server = Server::builder().layer(Stack::grpc_server("files").build().unwrap());
            tokio::spawn(server.serve_with_incoming(service, incoming));
        } else {
            tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        }
        channel
    }
}

fn client(channel: &Channel, limit: Duration, idle: Option<Duration>) -> TonicChannel {
    let retry = RetryLayer::grpc("files", 3).unwrap();
    let timeout = TimeoutLayer::grpc("files", limit).unwrap();
    let Some(idle) = idle else {
        return TonicChannel::new(grpc::channel((retry, timeout)).layer(channel.clone()));
    };
    let timeout = timeout.while_uploading(idle).unwrap();
    TonicChannel::new(grpc::channel((retry, timeout)).layer(channel.clone()))
}

/// Sends ten pieces and the end, each after a `pause`. Returns once the handler has ended too.
async fn upload(client: TonicChannel, pause: Duration) -> Code {
    let messages = stream::iter(["piece"; 10].into_iter().chain([END]).map(Bytes::from));
    let messages = messages.then(move |message| async move {
        sleep(pause).await;
        message
    });
    let mut client = tonic::client::Grpc::new(client);
    client.ready().await.unwrap();
    let path = "/kit.Kit/Upload".parse().unwrap();
    let call = client.client_streaming(Request::new(messages), path, BytesCodec);
    let code = call.await.map_or_else(|status| status.code(), |_| Code::Ok);
    sleep(60 * SECOND).await;
    code
}

#[tokio::test(start_paused = true)]
async fn cut_upload_is_saved_only_without_a_stack_and_an_end() {
    for (has_stack, needs_end, saved) in [
        (false, false, vec![3, 10]),
        (false, true, vec![10]),
        (true, false, vec![10]),
    ] {
        let storage = Storage {
            needs_end,
            has_stack,
            ..Storage::default()
        };
        let channel = storage.serve();
        let calls = client(&channel, 2 * SECOND, None);
        let uploads = client(&channel, 60 * SECOND, None);
        assert_eq!(upload(calls, 600 * MS).await, Code::DeadlineExceeded);
        assert_eq!(upload(uploads, 600 * MS).await, Code::Ok);
        assert_eq!(*storage.saved.borrow(), saved);
    }
}

#[tokio::test(start_paused = true)]
async fn cut_upload_is_aborted_behind_a_gateway_too() {
    let storage = Storage {
        has_stack: true,
        ..Storage::default()
    };
    let backend = storage.serve();
    let forward = service_fn(move |request| backend.clone().oneshot(request));
    let (channel, incoming) = connection();
    let gateway = Server::builder().layer(Stack::grpc_server("gateway").build().unwrap());
    tokio::spawn(gateway.serve_with_incoming(forward, incoming));

    let impatient = client(&channel, 2 * SECOND, None);
    assert_eq!(upload(impatient, 600 * MS).await, Code::DeadlineExceeded);
    assert_eq!(*storage.errors.borrow(), [Code::Aborted]);
}

#[tokio::test(start_paused = true)]
async fn while_uploading_covers_the_sending_but_not_the_reading() {
    let storage = Storage {
        time_per_piece: SECOND,
        ..Storage::default()
    };
    let channel = storage.serve();
    for (limit, pause, code) in [
        (60 * SECOND, 9 * SECOND, Code::Ok),
        (60 * SECOND, MS, Code::Ok),
        (2 * SECOND, MS, Code::DeadlineExceeded),
    ] {
        let client = client(&channel, limit, Some(10 * SECOND));
        assert_eq!(upload(client, pause).await, code, "{limit:?}, {pause:?}");
    }
}
