//! Compares the errors of a generated client with and without the stack: the stack loses no
//! details.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer};
use mainstay::deadline::{Deadline, DeadlineClientConfig, DeadlineClientLayer};
use mainstay::grpc::{ChannelLayer, IdempotentMethods, StatusLayer, rejection};
use mainstay::http::ReplayBodyLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Executed, Kind, Rejection};
use test_support::connection::connection_to;
use test_support::tonic_fixtures::{Kit, KitClient, many, one};
use test_support::{SECOND, refusing_address};
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Status};
use tower::{BoxError, Layer, Service, ServiceBuilder};

const GET: &str = "/kit.Kit/Get";

fn client(
    channel: Channel,
) -> (
    KitClient<impl Service<Request<Body>, Response = http::Response<Body>, Error = Status>>,
    BreakerHandle,
) {
    let breaker = BreakerLayer::grpc("kit", BreakerConfig::default()).unwrap();
    let circuit = breaker.handle();
    let methods = IdempotentMethods::new([GET]).unwrap();
    let retry = RetryConfig::default().base_delay(Duration::from_millis(1));
    let retry = RetryLayer::grpc("kit", retry).unwrap();
    let deadline = DeadlineClientConfig::default();
    let stack = ServiceBuilder::new()
        .layer(StatusLayer::new())
        .layer(ReplayBodyLayer::new())
        .layer(retry.replay(methods))
        .layer(breaker)
        .layer(TimeoutLayer::grpc("kit", TimeoutConfig::default()).unwrap())
        .layer(DeadlineClientLayer::grpc("kit", deadline).unwrap())
        .layer(ChannelLayer::new())
        .service(channel);
    (KitClient::new(stack), circuit)
}

fn serve(endpoint: Endpoint) -> Channel {
    let (channel, incoming) = connection_to(endpoint);
    let kit = Kit::new(|method, request| async move {
        match &*method {
            "Hang" => std::future::pending().await,
            "Stream" => {
                let first = futures::stream::iter([Ok(Bytes::from("first"))]);
                let replies = first.chain(futures::stream::pending()).boxed();
                Ok(tonic::Response::new(replies))
            }
            "Declined" => {
                let details = Bytes::from_static(b"why");
                let message = "declined: 7 %";
                Err(Status::with_details(
                    Code::FailedPrecondition,
                    message,
                    details,
                ))
            }
            "Trailers" => Ok(many([Err(Status::data_loss("at the end"))])),
            _ => Ok(one(request.into_inner())),
        }
    });
    tokio::spawn(
        Server::builder()
            .add_service(kit)
            .serve_with_incoming(incoming),
    );
    channel
}

#[tokio::test]
async fn failed_connection_has_same_status_as_without_stack() {
    let url = format!("http://{}", refusing_address());
    let channel = || Endpoint::from_shared(url.clone()).unwrap().connect_lazy();

    let alone = KitClient::new(channel()).unary(GET, Bytes::new()).await;
    let alone = alone.unwrap_err();
    assert_eq!(alone.code(), Code::Unavailable);
    assert_ne!(alone.message(), "");
    let (mut client, circuit) = client(channel());
    let status = client.unary(GET, Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), alone.code());
    assert_eq!(status.message(), alone.message());
    assert!(rejection(&status).is_none(), "no layer rejected the call");
    assert!(circuit.snapshot().failures() > 0);
}

#[tokio::test(start_paused = true)]
async fn responses_and_statuses_pass_through() {
    let channel = serve(Endpoint::from_static("http://kit"));
    let (mut through, _) = client(channel.clone());
    let mut alone = KitClient::new(channel);
    assert_eq!(through.unary(GET, "echo".into()).await.unwrap(), "echo");
    for method in ["/kit.Kit/Declined", "/kit.Kit/Trailers"] {
        let expected = alone.unary(method, Bytes::new()).await.unwrap_err();
        let status = through.unary(method, Bytes::new()).await.unwrap_err();
        assert_eq!(status.code(), expected.code(), "{method}");
        assert_eq!(status.message(), expected.message(), "{method}");
        assert_eq!(status.details(), expected.details(), "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_can_be_read_from_status() {
    let (mut client, circuit) = client(serve(Endpoint::from_static("http://kit")));
    circuit.force_open();
    let status = client.unary(GET, Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.message(), "The service cannot take the request now.");
    let rejection = rejection(&status).expect("the circuit is open");
    assert_eq!(rejection.kind(), Kind::CircuitOpen);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.layer(), "kit");
}

#[tokio::test(start_paused = true)]
async fn caller_deadline_is_not_a_service_failure() {
    let (mut client, circuit) = client(serve(Endpoint::from_static("http://kit")));
    for _ in 0..3 {
        let call = client.unary("/kit.Kit/Hang", Bytes::new());
        let status = Deadline::within(SECOND / 10).scope(call).await.unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);

        let call = client.stream("/kit.Kit/Stream", Bytes::new());
        let mut stream = Deadline::within(SECOND / 10).scope(call).await.unwrap();
        assert_eq!(stream.next().await.unwrap().unwrap(), "first");
        let status = stream.next().await.unwrap().unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);
        let rejection = rejection(&status).expect("the deadline ended the stream");
        assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    }
    let snapshot = circuit.snapshot();
    assert_eq!((snapshot.calls(), snapshot.failures()), (0, 0));
}

/// The breaker must count a hanging service, whichever time limit is the shortest.
#[tokio::test(start_paused = true)]
async fn channel_timeout_is_a_service_failure() {
    let endpoint = Endpoint::from_static("http://kit").timeout(SECOND / 20);
    let (mut client, circuit) = client(serve(endpoint));
    for around in [Deadline::NEVER, Deadline::within(9 * SECOND)] {
        let call = client.unary("/kit.Kit/Hang", Bytes::new());
        let status = around.scope(call).await.unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);
        let rejection = rejection(&status).expect("the channel's limit passed");
        assert_eq!(rejection.kind(), Kind::Timeout, "{around:?}");
    }
    assert_eq!(circuit.snapshot().failures(), 2);
}

#[tokio::test]
async fn readiness_error_is_the_status_of_each_call() {
    #[derive(Clone)]
    struct Unready;
    impl Service<()> for Unready {
        type Response = http::Response<Body>;
        type Error = BoxError;
        type Future = std::future::Pending<Result<Self::Response, BoxError>>;

        fn poll_ready(
            &mut self,
            _: &mut std::task::Context<'_>,
        ) -> std::task::Poll<Result<(), BoxError>> {
            std::task::Poll::Ready(Err(Status::resource_exhausted("no memory").into()))
        }

        fn call(&mut self, (): ()) -> Self::Future {
            panic!("called although `poll_ready` failed");
        }
    }
    let mut service = StatusLayer::new().layer(Unready);
    for _ in 0..2 {
        let ready = tower::ServiceExt::<()>::ready(&mut service).await.unwrap();
        let status = ready.call(()).await.unwrap_err();
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.message(), "no memory");
    }
}

/// Returns the status of a call through a stack, if a layer below the stack fails with `status`.
async fn through_stack(status: Status) -> Status {
    let fails = tower::service_fn(move |_: Request<Body>| {
        std::future::ready(Err::<http::Response<Body>, _>(status.clone()))
    });
    let stack = Stack::tonic_client("kit", IdempotentMethods::default());
    let mut client = KitClient::new(stack.build().unwrap().service(fails));
    client.unary(GET, Bytes::new()).await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn status_of_a_layer_below_the_stack_is_kept() {
    let mut expired = Status::with_details(Code::Unauthenticated, "expired", "why".into());
    let realm = "shop".parse().unwrap();
    expired.metadata_mut().insert("realm", realm);
    let status = through_stack(expired).await;
    assert_eq!(status.code(), Code::Unauthenticated);
    assert_eq!(status.message(), "expired");
    assert_eq!(status.details(), b"why");
    assert_eq!(status.metadata().get("realm").unwrap(), "shop");

    let status = through_stack(Status::unavailable("no http://a:secret@login/")).await;
    assert_eq!(status.code(), Code::Unavailable);
    assert!(!status.message().contains("secret"), "{status}");

    // An earlier attempt may have run, so another stack's rejection proves nothing.
    let open = Rejection::new(Kind::CircuitOpen, Executed::No, "login".into());
    let status = through_stack(open.into()).await;
    assert_eq!(status.code(), Code::Unavailable);
    assert!(rejection(&status).is_none());
}
