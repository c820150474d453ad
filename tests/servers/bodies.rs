//! Request bodies that stall or trickle.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::routing::post;
use futures::{FutureExt as _, StreamExt as _, stream};
use http_body_util::BodyExt as _;
use mainstay::http::RequestBodyConfig;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::stack::{Part, Stack};
use test_support::{Events, MS, SECOND};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};
use tower::ServiceExt as _;
use tower::util::MapRequestLayer;

use crate::status;

const NEVER: Duration = Duration::from_secs(1_000_000);

/// Returns a request whose body has these sizes, each after its pause.
fn upload(path: &str, chunks: &[(Duration, usize)]) -> Request {
    let chunk = async |(pause, size)| {
        sleep(pause).await;
        Ok::<_, Infallible>(vec![0; size])
    };
    let body = Body::from_stream(stream::iter(chunks.to_vec()).then(chunk));
    let request = http::Request::post(path).header("idempotency-key", "a");
    request.body(body).unwrap()
}

fn routes() -> Router {
    let late = async |mut body: Body| {
        // Starts a wait, and comes back long after its end.
        assert!(body.frame().now_or_never().is_none());
        sleep(20 * SECOND).await;
        body.collect().await.map(drop).map_err(drop).unwrap();
    };
    let tolerant = async |mut body: Body| {
        for _ in 0..2 {
            assert!(body.frame().await.unwrap().is_err());
        }
    };
    Router::new()
        .route("/", post(async |_: Bytes| ()))
        .route("/late", post(late))
        .route("/tolerant", post(tolerant))
        .route("/echo", post(async |body: Body| body))
}

fn app(config: RequestBodyConfig) -> Router {
    let stack = Stack::server("api").request_body(config, Body::new);
    routes().layer(stack.timeout(3600 * SECOND).build().unwrap())
}

/// Returns the status, and the whole seconds until it.
async fn end(app: &Router, request: Request) -> (u16, u64) {
    let start = Instant::now();
    (status(app, request).await, start.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn body_that_stalls_gets_a_408_after_idle() {
    let app = app((4 * SECOND).into());
    assert_eq!(end(&app, upload("/", &[(NEVER, 1)])).await, (408, 4));
    let fast_start = [(SECOND, 1_000_000), (NEVER, 1)];
    assert_eq!(end(&app, upload("/", &fast_start)).await, (408, 5));
    let in_time = [(3999 * MS, 2000); 10];
    assert_eq!(end(&app, upload("/", &in_time)).await, (200, 39));
}

#[tokio::test(start_paused = true)]
async fn body_below_the_minimum_rate_gets_a_408() {
    let default = RequestBodyConfig::default;
    for (config, size, expected) in [
        (default(), 0, (408, 10)),
        (default(), 1, (408, 10)),
        (default(), 800, (408, 19)),
        (default(), 1500, (200, 300)),
        (default().min_rate(0), 1, (200, 300)),
        (default().min_rate(0), 0, (408, 10)),
        (default().min_rate(u32::MAX), 1500, (408, 10)),
        (default().enabled(false), 0, (200, 300)),
        (default().idle(Duration::MAX), 0, (200, 300)),
    ] {
        let request = upload("/", &[(3 * SECOND, size); 100]);
        let ended = end(&app(config.clone()), request).await;
        assert_eq!(ended, expected, "{config:?}, {size}");
    }
}

#[tokio::test(start_paused = true)]
async fn handler_may_read_late_or_do_without_the_body() {
    let app = app(RequestBodyConfig::default());
    let late = upload("/late", &[(SECOND, 1), (5 * SECOND, 1)]);
    assert_eq!(end(&app, late).await, (200, 25));
    assert_eq!(
        end(&app, upload("/tolerant", &[(NEVER, 1)])).await,
        (200, 10)
    );
}

#[tokio::test(start_paused = true)]
async fn stream_in_both_directions_may_be_silent() {
    let request = upload("/echo", &[(3600 * SECOND, 1); 3]);
    let response = app(SECOND.into()).oneshot(request).await.unwrap();
    let echo = response.into_body().collect().await.unwrap();
    assert_eq!(echo.to_bytes().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn idle_limit_is_derived_from_the_timeout_or_set_by_handle() {
    let stack = Stack::server("api").request_body(RequestBodyConfig::default(), Body::new);
    let stack = stack.timeout(6 * SECOND).build().unwrap();
    let (handle, app) = (stack.handle().clone(), routes().layer(stack));
    assert_eq!(end(&app, upload("/", &[(NEVER, 1)])).await, (408, 3));
    let idle = |idle| [RequestBodyConfig::from(idle).into()];
    handle.reconfigure(idle(SECOND)).unwrap();
    assert_eq!(end(&app, upload("/", &[(NEVER, 1)])).await, (408, 1));
    let wrong = handle.reconfigure(idle(Duration::ZERO));
    assert_eq!(wrong.unwrap_err().field(), "idle");
}

#[tokio::test]
async fn stalled_upload_over_a_socket_gets_a_response_and_is_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, app((20 * MS).into())).into_future());
    let mut socket = TcpStream::connect(address).await.unwrap();
    let head = b"POST / HTTP/1.1\r\nhost: api\r\ncontent-length: 9\r\n\r\npart";
    socket.write_all(head).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    assert!(response.contains("body_stalled"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn idempotency_is_inside_the_other_layers_and_has_a_handle() {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::http("api", IdempotencyConfig::at_most_once(), store).unwrap();
    let once = once.scope(|request: &Request| request.extensions().get::<String>().cloned());
    let authenticate = MapRequestLayer::new(|mut request: Request| {
        request.extensions_mut().insert(String::from("acme"));
        request
    });
    let stack = Stack::server("api").idempotency(once);
    let stack = stack.request_body(SECOND, Body::new);
    let stack = stack.around_handler(authenticate).build().unwrap();
    let mut kinds = stack.handle().parts().iter().map(Part::kind);
    assert!(kinds.any(|kind| kind == "idempotency"));

    let runs = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&runs);
    let charge = async move || counted.fetch_add(1, Ordering::SeqCst).to_string();
    let app = Router::new().route("/", post(charge)).layer(stack);
    assert_eq!(status(&app, upload("/", &[(NEVER, 1)])).await, 408);
    for _ in 0..2 {
        assert_eq!(status(&app, upload("/", &[(MS, 1)])).await, 200);
    }
    assert_eq!(runs.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn second_layer_around_the_handler_goes_inside_the_first() {
    let events = Events::capture();
    let order = Arc::new(Mutex::new(Vec::new()));
    let records = |name: &'static str| {
        let order = Arc::clone(&order);
        MapRequestLayer::new(move |request: Request| {
            order.lock().unwrap().push(name);
            request
        })
    };
    let stack = Stack::server("api").around_handler(records("first"));
    let stack = stack.around_handler(records("second")).build().unwrap();
    let app = Router::new().route("/", post(async || ())).layer(stack);
    assert_eq!(status(&app, upload("/", &[])).await, 200);
    assert_eq!(*order.lock().unwrap(), ["first", "second"]);
    assert_eq!(events.warnings_with(""), [""; 0]);
}
