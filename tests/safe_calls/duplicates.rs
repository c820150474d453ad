//! A 401, 403, 404 or 409 for a duplicate request does not show whether the first attempt has run.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::body::Body;
use http::Request;
use mainstay::Executed;
use mainstay::stack::{Outage as _, Stack};
use tonic::Code;
use tower::{ServiceExt as _, service_fn};

use crate::backend::Step::{Hangs, LosesResponse, Refuses, Replays, Responds, Succeeds};
use crate::backend::{Backend, READ, Step, WRITE, WRITE_PATH, keyed};
use crate::clients::{
    Transport, at, chain, client, for_reqwest, http_stack, middleware, reads, send_with, transport,
    without_network,
};

/// The status of a response, and its `outage()`.
type End = (u16, Option<Executed>);

const UNKNOWN: Option<Executed> = Some(Executed::Unknown);

/// The steps of a keyed write, the number of its attempts, and its end.
const CASES: [(&[Step], usize, End); 11] = [
    (&[LosesResponse, Responds(409)], 3, (409, UNKNOWN)),
    (&[Responds(502), Responds(409)], 3, (409, UNKNOWN)),
    (&[LosesResponse, Responds(409), Succeeds], 3, (200, None)),
    (&[LosesResponse, Responds(401)], 2, (401, UNKNOWN)),
    (&[LosesResponse, Responds(403)], 2, (403, UNKNOWN)),
    (&[LosesResponse, Responds(404)], 2, (404, UNKNOWN)),
    // A replay is the result of the first attempt.
    (&[LosesResponse, Replays(409)], 2, (409, None)),
    (&[LosesResponse, Replays(401)], 2, (401, None)),
    (&[LosesResponse, Replays(404)], 2, (404, None)),
    // Without an earlier attempt, the status means what it says.
    (&[Responds(409)], 1, (409, None)),
    (&[Responds(401)], 1, (401, None)),
];

async fn assert_cases(send: impl AsyncFn(&Backend, Request<String>) -> End) {
    for (steps, attempts, end) in CASES {
        let backend = Backend::new(steps);
        assert_eq!(send(&backend, keyed(WRITE.http())).await, end, "{steps:?}");
        assert_eq!(backend.attempts().len(), attempts, "{steps:?}");
    }
}

async fn through_tower(backend: &Backend, request: Request<String>) -> End {
    let client = client(http_stack(), transport(backend));
    let result = client.oneshot(request).await;
    let outage = result.outage();
    (result.unwrap().status().as_u16(), outage)
}

#[tokio::test(start_paused = true)]
async fn status_of_a_duplicate_is_an_outage_for_tower() {
    assert_cases(through_tower).await;
    let backend = Backend::new(&[Hangs, Responds(409)]);
    let end = through_tower(&backend, keyed(WRITE.http())).await;
    assert_eq!(end, (409, UNKNOWN));
}

#[tokio::test(start_paused = true)]
async fn status_of_a_duplicate_is_an_outage_for_the_middleware() {
    assert_cases(async |backend, request| {
        let client = chain().with(for_reqwest(http_stack()));
        let client = client.with(without_network(backend)).build();
        let result = client.execute(request.try_into().unwrap()).await;
        let outage = result.outage();
        (result.unwrap().status().as_u16(), outage)
    })
    .await;
}

#[tokio::test]
async fn status_of_a_duplicate_is_an_outage_for_send_with() {
    assert_cases(async |backend, request| {
        let stack = for_reqwest(Stack::client("till"));
        let result = send_with(&stack, at(backend.listen().await, request)).await;
        let outage = result.outage();
        (result.unwrap().status().as_u16(), outage)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn conflict_is_final_without_a_key_or_an_earlier_run() {
    for (request, first) in [(READ.http(), LosesResponse), (keyed(WRITE.http()), Refuses)] {
        let backend = Backend::new(&[first, Responds(409)]);
        assert_eq!(through_tower(&backend, request).await, (409, None));
        assert_eq!(backend.attempts().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn status_of_a_duplicate_is_an_outage_after_a_redirect() {
    assert_cases(async |backend, request| {
        // The response then comes from another URL, as after a 307.
        let redirect = middleware(|mut request, extensions, next| {
            request.url_mut().set_query(Some("moved"));
            next.run(request, extensions)
        });
        let client = chain().with(for_reqwest(http_stack())).with(redirect);
        let client = client.with(without_network(backend)).build();
        let result = client.execute(request.try_into().unwrap()).await;
        let outage = result.outage();
        (result.unwrap().status().as_u16(), outage)
    })
    .await;
}

/// Returns a backend whose first attempt is lost. Each further attempt gets `response`.
fn loses_first(response: fn() -> http::Response<Body>) -> Transport {
    let is_retry = Arc::new(AtomicBool::new(false));
    Transport::new(service_fn(move |_| {
        let response = is_retry.swap(true, Relaxed).then(response);
        std::future::ready(response.ok_or(ErrorKind::ConnectionReset.into()))
    }))
}

#[tokio::test(start_paused = true)]
async fn status_that_forbids_a_retry_is_not_taken_for_a_replay() {
    let forbidden = || {
        let response = http::Response::builder().status(403);
        response
            .header("x-should-retry", "false")
            .body(Body::empty())
            .unwrap()
    };
    let client = client(http_stack(), loses_first(forbidden));
    assert_eq!(client.oneshot(keyed(WRITE.http())).await.outage(), UNKNOWN);
}

#[tokio::test(start_paused = true)]
async fn grpc_codes_of_a_gateway_hide_an_earlier_result() {
    fn status(code: Code) -> http::Response<Body> {
        tonic::Status::new(code, "").into_http()
    }
    fn replay() -> http::Response<Body> {
        let mut response = status(Code::NotFound);
        response
            .headers_mut()
            .insert("idempotency-replayed", "true".parse().unwrap());
        response
    }
    let cases: [(fn() -> _, _); 5] = [
        (|| status(Code::PermissionDenied), UNKNOWN),
        (|| status(Code::NotFound), UNKNOWN),
        (|| status(Code::Unimplemented), UNKNOWN),
        (|| status(Code::InvalidArgument), None),
        (replay, None),
    ];
    for (response, outage) in cases {
        let stack = Stack::tonic_client("till", reads()).keyed_writes([WRITE_PATH]);
        let server = loses_first(response).map_request(|it: Request<_>| it.map(|_| String::new()));
        let channel = stack.build().unwrap().boxed(server);
        let response = channel
            .oneshot(WRITE.grpc().map(tonic::body::Body::new))
            .await;
        let status = tonic::Status::from_header_map(response.unwrap().headers()).unwrap();
        assert_eq!(status.outage(), outage, "{status:?}");
    }
}
