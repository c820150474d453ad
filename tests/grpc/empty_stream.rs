//! gRPC ends an empty request stream with a DATA frame. grpc-go waits for that frame.

use futures::{StreamExt as _, stream};
use mainstay::grpc::IdempotentMethods;
use mainstay::stack::{Stack, TonicChannel};
use test_support::connection::connection;
use test_support::tonic_fixtures::BytesCodec;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tower::BoxError;
use tower::util::MapErr;

const WATCH: &str = "/kit.Kit/Watch";

/// Sends an empty stream to a server that is unavailable. Returns the frames of each attempt after
/// its HEADERS frame, as the lengths of their data.
async fn data_frames(client: impl FnOnce(Channel) -> TonicChannel) -> Vec<Vec<usize>> {
    let (channel, mut incoming) = connection();
    let (record, mut recorded) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let socket = incoming.next().await.unwrap().unwrap();
        let mut server = h2::server::handshake(socket).await.unwrap();
        while let Some(Ok((request, mut respond))) = server.accept().await {
            let record = record.clone();
            tokio::spawn(async move {
                let mut body = request.into_body();
                let mut lengths = Vec::new();
                while let Some(data) = body.data().await {
                    lengths.push(data.unwrap().len());
                }
                record.send(lengths).unwrap();
                let response = Status::unavailable("down").into_http();
                respond.send_response(response, true).unwrap();
            });
        }
    });
    let mut client = Grpc::new(client(channel));
    client.ready().await.unwrap();
    let request = Request::new(stream::empty());
    let call = client.streaming(request, WATCH.parse().unwrap(), BytesCodec);
    call.await.unwrap_err();
    std::iter::from_fn(|| recorded.try_recv().ok()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_attempt_ends_with_an_empty_data_frame() {
    let stack = || Stack::tonic_client("kit", IdempotentMethods::new([WATCH]).unwrap());
    let plain = |channel| stack().build().unwrap().boxed(channel);
    assert_eq!(data_frames(plain).await, [[0]; 3]);

    let boxed = stack().boxed_errors().build().unwrap();
    let boxed = |channel| boxed.boxed(MapErr::new(channel, BoxError::from));
    assert_eq!(data_frames(boxed).await, [[0]; 3]);
}
