//! `grpc::server`, `grpc::channel`, and the other cures of
//! `tests/compile_fail/programs/tonic_guesses.rs`.

use std::future::pending;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use bytes::Bytes;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::BulkheadLayer;
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::http::ReadBody;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::retry::RetryLayer;
use mainstay::stack::{Stack, TonicChannel};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Kind, Rejection};
use test_support::SECOND;
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tonic::body::Body;
use tonic::service::interceptor::InterceptedService;
use tonic::service::{InterceptorLayer, LayerExt as _, Routes};
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Status};
use tower::Layer as _;
use tower::load_shed::LoadShedLayer;
use tower::util::{MapRequestLayer, MapResponseLayer};

const GET: &str = "/kit.Kit/Get";
const SET: &str = "/kit.Kit/Set";
const HANG: &str = "/kit.Kit/Hang";

/// Returns a service that is unavailable for its first `failures` calls, and its number of calls.
/// It then echoes the message. The method `Hang` never responds.
fn kit(failures: u32) -> (Kit, Arc<AtomicU32>) {
    let calls = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&calls);
    let kit = Kit::new(move |method, request| {
        let is_down = counter.fetch_add(1, SeqCst) < failures;
        async move {
            match method.as_str() {
                "Hang" => pending().await,
                _ if is_down => Err(Status::unavailable("down")),
                _ => Ok(one(request.into_inner())),
            }
        }
    });
    (kit, calls)
}

/// `Routes::new` needs tonic's `NamedService`, as `add_service` does.
fn serve(routes: Routes) -> Channel {
    let (channel, incoming) = connection();
    tokio::spawn(
        Server::builder()
            .add_routes(routes)
            .serve_with_incoming(incoming),
    );
    channel
}

/// Returns the code of one call.
async fn code(channel: &Channel, path: &'static str) -> Code {
    let result = KitClient::new(channel.clone())
        .unary(path, Bytes::new())
        .await;
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

fn reads() -> IdempotentMethods {
    IdempotentMethods::new([GET]).unwrap()
}

fn two_failures_open() -> BreakerConfig {
    BreakerConfig::textbook(60 * SECOND).consecutive_failures(NonZeroU32::new(2))
}

fn add_token(mut request: Request<()>) -> Result<Request<()>, Status> {
    let token = "acme"
        .parse()
        .map_err(|_| Status::internal("invalid token"))?;
    request.metadata_mut().insert("authorization", token);
    Ok(request)
}

fn authenticate(request: Request<()>) -> Result<Request<()>, Status> {
    if request.metadata().contains_key("authorization") {
        Ok(request)
    } else {
        Err(Status::unauthenticated("no token"))
    }
}

/// Checks a server that has `authenticate` and a timeout.
async fn assert_authenticates_and_times_out(channel: Channel) {
    assert_eq!(code(&channel, GET).await, Code::Unauthenticated);
    let mut client = KitClient::new(InterceptedService::new(channel, add_token));
    assert_eq!(client.unary(GET, "hi".into()).await.unwrap(), "hi");
    let status = client.unary(HANG, Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), Code::DeadlineExceeded);
}

#[tokio::test(start_paused = true)]
async fn server_responds_to_each_rejection_with_its_code() {
    let layers = grpc::server((
        BulkheadLayer::grpc("kit", 1).unwrap(),
        BreakerLayer::grpc("kit", two_failures_open()).unwrap(),
        TimeoutLayer::grpc("kit", SECOND).unwrap(),
    ));
    let (kit, calls) = kit(0);
    let channel = serve(Routes::new(layers.layer(kit)));
    assert_eq!(code(&channel, GET).await, Code::Ok);
    let both = tokio::join!(code(&channel, HANG), code(&channel, HANG));
    assert_eq!(both, (Code::DeadlineExceeded, Code::ResourceExhausted));
    assert_eq!(code(&channel, HANG).await, Code::DeadlineExceeded);
    assert_eq!(code(&channel, GET).await, Code::Unavailable);
    assert_eq!(calls.load(SeqCst), 3);
}

#[tokio::test(start_paused = true)]
async fn server_layers_wrap_a_whole_server_with_an_interceptor() {
    let timeout = TimeoutLayer::grpc("kit", SECOND).unwrap();
    let layers = grpc::server((InterceptorLayer::new(authenticate), timeout));
    let (channel, incoming) = connection();
    let router = Server::builder().layer(layers).add_service(kit(0).0);
    tokio::spawn(router.serve_with_incoming(incoming));
    assert_authenticates_and_times_out(channel).await;
}

#[tokio::test(start_paused = true)]
async fn server_layers_wrap_a_service_with_an_interceptor() {
    let layers = grpc::server(TimeoutLayer::grpc("kit", SECOND).unwrap());
    let service = layers.named_layer(InterceptedService::new(kit(0).0, authenticate));
    assert_authenticates_and_times_out(serve(Routes::new(service))).await;
}

#[tokio::test(start_paused = true)]
async fn interceptor_wraps_a_server_stack() {
    let stack = Stack::grpc_server("kit").build().unwrap();
    let service = InterceptedService::new(stack.named_layer(kit(0).0), authenticate);
    assert_authenticates_and_times_out(serve(Routes::new(service))).await;
}

/// The place of the interceptor in "Interceptors and other layers" of `docs/grpc.md`.
#[tokio::test(start_paused = true)]
async fn replay_needs_a_token_and_a_new_token_runs() {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = IdempotencyLayer::grpc("kit", IdempotencyConfig::at_most_once(), store);
    let stack = Stack::grpc_server("kit").idempotency(keys.unwrap().single_tenant());
    let stack = stack.build().unwrap();
    let (service, calls) = kit(0);
    // A generated server takes any body.
    let any_body = |request: http::Request<ReadBody<Body>>| request.map(Body::new);
    let service = MapRequestLayer::new(any_body).named_layer(service);
    let service = InterceptedService::new(stack.named_layer(service), authenticate);
    let channel = serve(Routes::new(service));

    for has_token in [false, true, true, false] {
        let metadata = move |mut request: Request<()>| {
            let key = "order-1".parse().unwrap();
            request.metadata_mut().insert("idempotency-key", key);
            if has_token {
                add_token(request)
            } else {
                Ok(request)
            }
        };
        let mut client = KitClient::new(InterceptedService::new(channel.clone(), metadata));
        let result = client.unary(SET, Bytes::new()).await;
        let expected = (!has_token).then_some(Code::Unauthenticated);
        assert_eq!(result.err().map(|status| status.code()), expected);
    }
    assert_eq!(calls.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn own_respond_layer_changes_the_code() {
    let respond = grpc::RespondLayer::new().code(Kind::Timeout, grpc::Code::Unavailable);
    let timeout = TimeoutLayer::grpc("kit", SECOND).unwrap();
    let layers = (respond.unwrap(), timeout, mainstay::error::layer());
    let channel = serve(Routes::new(layers.named_layer(kit(0).0)));
    assert_eq!(code(&channel, HANG).await, Code::Unavailable);
}

fn with_retries(channel: Channel) -> KitClient<TonicChannel> {
    let retry = RetryLayer::grpc("kit", 3).unwrap().replay(reads());
    let retry = retry.retry_codes([Code::Unavailable]).unwrap();
    KitClient::new(TonicChannel::new(grpc::channel(retry).layer(channel)))
}

#[tokio::test(start_paused = true)]
async fn channel_retries_a_large_read_and_no_write() {
    let (kit, calls) = kit(3);
    let mut client = with_retries(serve(Routes::new(kit)));
    let status = client.unary(SET, Bytes::new()).await.unwrap_err();
    assert_eq!((status.code(), calls.load(SeqCst)), (Code::Unavailable, 1));

    let message = Bytes::from(vec![7; 1 << 20]);
    assert_eq!(client.unary(GET, message.clone()).await.unwrap(), message);
    assert_eq!(calls.load(SeqCst), 4);
}

#[tokio::test(start_paused = true)]
async fn channel_retries_a_write_if_it_cannot_connect() {
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&attempts);
    let refuse = tower::service_fn(move |_: http::Uri| {
        counter.fetch_add(1, SeqCst);
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        std::future::ready(Err::<hyper_util::rt::TokioIo<tokio::io::DuplexStream>, _>(
            refused,
        ))
    });
    let channel = Channel::from_static("http://kit").connect_with_connector_lazy(refuse);
    let status = with_retries(channel)
        .unary(SET, Bytes::new())
        .await
        .unwrap_err();
    assert_eq!(
        (status.code(), attempts.load(SeqCst)),
        (Code::Unavailable, 3)
    );
}

#[tokio::test(start_paused = true)]
async fn channel_times_out_and_opens_its_circuit() {
    let layers = grpc::channel((
        LoadShedLayer::new(),
        BreakerLayer::grpc("kit", two_failures_open()).unwrap(),
        TimeoutLayer::grpc("kit", SECOND).unwrap(),
    ));
    let mut client = KitClient::new(layers.layer(serve(Routes::new(kit(1).0))));
    let mut call = async |path| {
        let status = client.unary(path, Bytes::new()).await.unwrap_err();
        (status.code(), grpc::rejection(&status).map(Rejection::kind))
    };
    assert_eq!(call(GET).await, (Code::Unavailable, None));
    assert_eq!(
        call(HANG).await,
        (Code::DeadlineExceeded, Some(Kind::Timeout))
    );
    assert_eq!(
        call(GET).await,
        (Code::Unavailable, Some(Kind::CircuitOpen))
    );
}

#[tokio::test(start_paused = true)]
async fn interceptors_run_for_each_call_or_for_each_attempt() {
    let counting = |runs: &Arc<AtomicU32>| {
        let runs = Arc::clone(runs);
        InterceptorLayer::new(move |request| {
            runs.fetch_add(1, SeqCst);
            add_token(request)
        })
    };
    let (outer, inner) = (Arc::default(), Arc::default());
    let channel = serve(Routes::new(InterceptedService::new(kit(2).0, authenticate)));
    let retry = RetryLayer::grpc("kit", 3).unwrap().replay(reads());
    let layers = (counting(&outer), grpc::channel(retry), counting(&inner));
    let mut client = KitClient::new(layers.layer(channel));
    assert_eq!(client.unary(GET, "hi".into()).await.unwrap(), "hi");
    assert_eq!((outer.load(SeqCst), inner.load(SeqCst)), (1, 3));
}

#[tokio::test(start_paused = true)]
async fn error_of_a_layer_below_the_retry_is_retried() {
    let (kit, calls) = kit(0);
    let retry = RetryLayer::grpc("kit", 3).unwrap();
    let retry = retry.replay(IdempotentMethods::new([HANG]).unwrap());
    let retry = retry.retry_codes([Code::Aborted]).unwrap();
    let below = tower::timeout::TimeoutLayer::new(SECOND);
    let channel = grpc::channel((retry, below)).layer(serve(Routes::new(kit)));
    let result = KitClient::new(channel).unary(HANG, Bytes::new()).await;
    assert!(result.is_err());
    assert_eq!(calls.load(SeqCst), 3);
}

#[tokio::test(start_paused = true)]
async fn tonic_client_stack_retries_a_read() {
    let (kit, calls) = kit(2);
    let stack = Stack::tonic_client("kit", reads()).build().unwrap();
    let mut client = KitClient::new(stack.layer(serve(Routes::new(kit))));
    assert_eq!(client.unary(GET, "hi".into()).await.unwrap(), "hi");
    assert_eq!(calls.load(SeqCst), 3);
}

#[tokio::test(start_paused = true)]
async fn outer_layer_can_replace_the_status_of_a_rejection() {
    fn own_status(response: http::Response<Body>) -> http::Response<Body> {
        match response.extensions().get().map(Rejection::kind) {
            Some(Kind::Timeout) => Status::unavailable("too slow").into_http(),
            _ => response,
        }
    }

    let layers = grpc::server(TimeoutLayer::grpc("kit", SECOND).unwrap());
    let mut server = Server::builder().layer((MapResponseLayer::new(own_status), layers));
    let (channel, incoming) = connection();
    tokio::spawn(server.add_service(kit(0).0).serve_with_incoming(incoming));
    let result = KitClient::new(channel).unary(HANG, Bytes::new()).await;
    let status = result.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.message(), "too slow");
}
