//! The request streams of a tonic client: the part that it keeps for a retry.

use bytes::Bytes;
use futures::stream;
use http::Request;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use mainstay::grpc::{ChannelLayer, IdempotentMethods, StatusLayer};
use mainstay::http::ReplayBodyLayer;
use mainstay::retry::RetryLayer;
use mainstay::stack::{Stack, TonicChannel};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::app::RunCounter;

/// Streams frames of these lengths to a server that is down. Returns the number of attempts.
async fn attempts(lengths: Vec<usize>, client: impl Fn(TonicChannel) -> TonicChannel) -> u32 {
    let frames = lengths.into_iter().map(|length| vec![7; length]);
    attempts_with(frames.collect(), client).await
}

async fn attempts_with(frames: Vec<Vec<u8>>, client: impl Fn(TonicChannel) -> TonicChannel) -> u32 {
    let total: usize = frames.iter().map(Vec::len).sum();
    let requests = RunCounter::default();
    let counted = requests.clone();
    let down = service_fn(move |request: Request<Body>| {
        counted.count_run();
        async move {
            assert_eq!(request.collect().await?.to_bytes().len(), total);
            Ok(Status::unavailable("down").into_http())
        }
    });
    let frame = |data| Ok::<_, Status>(Frame::data(Bytes::from(data)));
    let body = StreamBody::new(stream::iter(frames.into_iter().map(frame)));
    let request = Request::post("/kit.Kit/Get").body(Body::new(body)).unwrap();
    let channel = client(TonicChannel::new(down));
    channel.oneshot(request).await.unwrap();
    requests.count()
}

fn reads() -> IdempotentMethods {
    IdempotentMethods::new(["/kit.Kit/Get"]).unwrap()
}

#[tokio::test(start_paused = true)]
async fn tonic_client_keeps_one_message_or_64_kib_of_a_stream() {
    let client = |channel| {
        let stack = Stack::tonic_client("kit", reads());
        stack.build().unwrap().boxed(channel)
    };
    assert_eq!(attempts(vec![1024; 64], client).await, 3);
    assert_eq!(attempts(vec![1024; 65], client).await, 1);
    assert_eq!(attempts(vec![1 << 20], client).await, 3);
    assert_eq!(attempts(vec![1 << 20, 1], client).await, 1);
    assert_eq!(attempts(vec![1, 1 << 20], client).await, 1);
}

/// Returns gRPC messages of these lengths, in the frames that a gateway reads from HTTP/2.
fn forwarded(lengths: &[u32], first_frame: usize) -> Vec<Vec<u8>> {
    let mut body = Vec::new();
    for &length in lengths {
        body.push(0);
        body.extend(length.to_be_bytes());
        body.extend(vec![7; length as usize]);
    }
    let (first, rest) = body.split_at(first_frame);
    let frames = [first].into_iter().chain(rest.chunks(16 * 1024));
    frames.map(<[u8]>::to_vec).collect()
}

#[tokio::test(start_paused = true)]
async fn forwarded_message_of_up_to_4_mib_is_retried() {
    let client = |channel| {
        let stack = Stack::tonic_client("kit", reads());
        stack.build().unwrap().boxed(channel)
    };
    let cases: [(&[u32], u32); 7] = [
        (&[0], 3),
        (&[100_000], 3),
        (&[4 << 20], 3),
        (&[(4 << 20) + 1], 1),
        // A stream keeps its first message, or 64 KiB.
        (&[100_000, 0], 1),
        (&[0, 100_000], 1),
        (&[30_000, 30_000], 3),
    ];
    for (lengths, expected) in cases {
        for first_frame in [1, 4, 5] {
            let attempts = attempts_with(forwarded(lengths, first_frame), client).await;
            assert_eq!(attempts, expected, "{lengths:?}, {first_frame}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn single_layers_with_a_higher_cap_retry_a_longer_stream() {
    let client = |channel| {
        let bodies = ReplayBodyLayer::new().cap(1 << 20);
        let retry = RetryLayer::grpc("kit", 3).unwrap().replay(reads());
        let layers = (StatusLayer::new(), bodies, retry, ChannelLayer::new());
        TonicChannel::new(layers.layer(channel))
    };
    assert_eq!(attempts(vec![4096; 256], client).await, 3);
    assert_eq!(attempts(vec![4096; 257], client).await, 1);
}
