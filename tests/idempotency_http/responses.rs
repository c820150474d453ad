//! Tests of recorded responses and their replays.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use http_body::Body as _;
use mainstay::context::Field;
use mainstay::http::{RecordResponse, ResultPolicy, Verdict};
use mainstay::idempotency::{Capture, CaptureContext, Disposition, Stored, Tombstone};
use mainstay::{Executed, Kind, Rejection};
use test_support::{Body, full};
use tower::BoxError;

use super::fixtures::{
    Reply, Step, TOO_LARGE, bytes, capture, data, drain, replay, streamed, trailers,
};

fn rule() -> RecordResponse {
    RecordResponse::default()
}

fn of(status: u16, body: Body) -> Response<Body> {
    Response::builder().status(status).body(body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn replay_has_status_headers_body_and_trailers() {
    let binary: Vec<u8> = (0..=u8::MAX).rev().collect();
    let mut response = of(201, streamed([data(&binary), data("tail"), Step::Trailers]));
    let headers = response.headers_mut();
    headers.append("location", HeaderValue::from_static("/charges/1"));
    headers.append("link", HeaderValue::from_static("<a>, <b>"));
    headers.append("x-raw", HeaderValue::from_bytes(b"\xc3\x28").unwrap());
    headers.append("link", HeaderValue::from_static("<c>"));
    let sent = headers.clone();

    let (first, kept) = capture(&rule(), response).await;
    assert_eq!(first.headers(), &sent, "the first client's is untouched");
    let second = replay(&rule(), kept);
    assert_eq!(second.status(), StatusCode::CREATED);
    let mut replayed = second.headers().clone();
    assert_eq!(replayed.remove("idempotency-replayed").unwrap(), "true");
    assert_eq!(replayed, sent);
    assert!(replayed.get_all("link").iter().eq(["<a>, <b>", "<c>"]));
    let expected = [&binary[..], b"tail"].concat();
    for reply in [first, second] {
        let (body, after, error) = drain(reply.into_body()).await;
        assert_eq!((&*body, error), (&*expected, None));
        assert_eq!(after, Some(trailers("0")));
    }
}

#[tokio::test(start_paused = true)]
async fn record_for_a_handler_equals_that_of_the_layer() {
    let response = |last| {
        let mut response = of(201, streamed([data("charge"), last]));
        let cookie = HeaderValue::from_static("session=1");
        response.headers_mut().append("set-cookie", cookie);
        response
    };
    let (_, kept) = capture(&rule(), response(Step::Trailers)).await;
    let (forwarded, record) = rule().record(response(Step::Trailers)).await;
    let Stored::Record(record) = record else {
        panic!("nothing was recorded: {record:?}");
    };
    assert_eq!(kept, Disposition::Keep(record));
    assert_eq!(forwarded.headers()["set-cookie"], "session=1");
    assert_eq!(&*drain(forwarded.into_body()).await.0, b"charge");

    let (_, record) = rule().record(response(Step::Fail)).await;
    assert_eq!(record, Stored::Tombstone(Tombstone::Unrecordable));
    let (_, record) = rule().record(response(Step::Hang)).await;
    assert_eq!(record, Stored::Tombstone(Tombstone::Streaming));
}

#[tokio::test(start_paused = true)]
async fn replay_omits_headers_of_the_first_exchange() {
    let gone = [
        ("set-cookie", "session=1"),
        ("date", "Sat, 21 Nov 2026 14:00:00 GMT"),
        ("connection", "close, x-hop"),
        ("x-hop", "1"),
        ("transfer-encoding", "chunked"),
        ("content-length", "999"),
        ("traceparent", "00-1"),
        ("x-request-id", "7"),
        ("ratelimit-remaining", "3"),
        ("access-control-allow-origin", "https://shop.example"),
        ("idempotency-replayed", "upstream"),
    ];
    let mut response = of(200, full("abc"));
    for (name, value) in gone {
        response.headers_mut().append(name, value.parse().unwrap());
    }
    response
        .headers_mut()
        .append("etag", "\"1\"".parse().unwrap());
    let (first, kept) = capture(&rule(), response).await;
    assert_eq!(first.headers()["set-cookie"], "session=1");
    assert_eq!(first.headers()["idempotency-replayed"], "upstream");
    let second = replay(&rule(), kept);
    assert_eq!(second.headers().len(), 2, "{:?}", second.headers());
    assert_eq!(second.headers()["etag"], "\"1\"");
    assert_eq!(second.headers()["idempotency-replayed"], "true");
    assert_eq!(second.body().size_hint().exact(), Some(3), "for the length");
}

#[tokio::test(start_paused = true)]
async fn stored_headers_and_replay_marker_can_be_set() {
    let response = || {
        let response = Response::builder()
            .header("etag", "1")
            .header("x-node", "2");
        response.header("set-cookie", "3").body(full("")).unwrap()
    };
    let names = |reply: Reply| {
        let names = reply.headers().keys().map(ToString::to_string);
        names.collect::<Vec<_>>()
    };
    let name = HeaderName::from_static;
    let field = Field::new("x-again").unwrap();
    let omitting = rule().omit_header(name("x-node")).replayed_header(field);
    let (_, kept) = capture(&omitting, response()).await;
    assert_eq!(names(replay(&omitting, kept)), ["etag", "x-again"]);
    let only = rule().only_headers([name("set-cookie"), name("x-absent")]);
    let (_, kept) = capture(&only, response()).await;
    assert_eq!(
        names(replay(&only, kept)),
        ["set-cookie", "idempotency-replayed"]
    );
}

#[tokio::test(start_paused = true)]
async fn response_without_a_body_is_stored_without_one() {
    for status in [204, 304] {
        let (first, kept) = capture(&rule(), of(status, streamed([Step::Panic]))).await;
        drop(first);
        let second = replay(&rule(), kept);
        assert_eq!(second.status(), status);
        assert!(second.body().is_end_stream());
    }
    let (_, kept) = capture(&rule(), of(200, full(""))).await;
    assert!(replay(&rule(), kept).body().is_end_stream());
}

#[tokio::test(start_paused = true)]
async fn record_size_is_limited_exactly() {
    for steps in [
        vec![data("0123456789")],
        vec![data("01234"), data("56789"), Step::Trailers],
    ] {
        let response = || of(200, streamed(steps.clone()));
        let (_, kept) = capture(&rule(), response()).await;
        let Disposition::Keep(record) = kept else {
            panic!("{kept:?}");
        };
        for (max, fits) in [
            (0, false),
            (1, false),
            (record.len() - 1, false),
            (record.len(), true),
            (record.len() + 1, true),
            (usize::MAX, true),
        ] {
            let (reply, kept) = capture(&rule().record_max(max), response()).await;
            let expected = if fits {
                Disposition::Keep(record.clone())
            } else {
                TOO_LARGE
            };
            assert_eq!(kept, expected, "{max} for {}", record.len());
            let (body, after, error) = drain(reply.into_body()).await;
            assert_eq!(
                (&*body, error),
                (&b"0123456789"[..], None),
                "whole at {max}"
            );
            assert_eq!(after.is_some(), steps.len() == 3);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn headers_count_towards_the_record_size() {
    let response = Response::builder().header("x-long", "v".repeat(200));
    let response = response.body(full("body")).unwrap();
    let (reply, kept) = capture(&rule().record_max(150), response).await;
    assert_eq!(kept, TOO_LARGE);
    assert_eq!(bytes(reply.into_body()).await, "body");
}

#[tokio::test(start_paused = true)]
async fn response_with_no_store_is_kept() {
    let mut response = of(200, full("abc"));
    let value = HeaderValue::from_static("no-store");
    response.headers_mut().append("cache-control", value);
    let (_, kept) = capture(&rule(), response).await;
    assert_eq!(replay(&rule(), kept).headers()["cache-control"], "no-store");
}

fn label(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Keep(_) => "keep",
        Disposition::Release => "release",
        Disposition::Unknown => "unknown",
        Disposition::Tombstone(reason) => reason.label(),
    }
}

#[tokio::test(start_paused = true)]
async fn each_preset_maps_statuses_and_errors() {
    let presets = [
        (
            ResultPolicy::at_most_once(),
            "unknown",
            "keep",
            "keep",
            "unrecordable",
        ),
        (
            ResultPolicy::at_least_once(),
            "release",
            "release",
            "release",
            "release",
        ),
        (
            ResultPolicy::default().unknown_on_server_error(),
            "unknown",
            "keep",
            "unknown",
            "unknown",
        ),
    ];
    for (policy, on_busy, on_409, on_500, on_error) in presets {
        let rule = RecordResponse::new(policy);
        for (status, expected) in [
            (200, "keep"),
            (302, "keep"),
            (400, "keep"),
            (401, "keep"),
            (404, "keep"),
            (408, on_busy),
            (409, on_409),
            (422, "keep"),
            (425, on_busy),
            (429, on_busy),
            (500, on_500),
            (502, on_500),
            (503, on_busy),
            (504, on_500),
        ] {
            let (reply, kept) = capture(&rule, of(status, full("said"))).await;
            assert_eq!(label(&kept), expected, "{status}");
            assert_eq!(
                (reply.status().as_u16(), bytes(reply.into_body()).await),
                (status, "said".into())
            );
        }
        let of_error = async |error: BoxError| {
            let context = CaptureContext::default();
            let (result, kept) =
                Capture::<Response<Body>, _>::capture(&rule, Err(error), context).await;
            assert!(result.is_err());
            label(&kept)
        };
        assert_eq!(of_error("broken".into()).await, on_error);
        for (kind, executed, expected) in [
            (Kind::CircuitOpen, Executed::No, "release"),
            (Kind::BulkheadFull, Executed::No, "release"),
            (Kind::Timeout, Executed::Unknown, "unknown"),
            (Kind::ResultUnavailable, Executed::Yes, "unrecordable"),
        ] {
            let rejection = Rejection::new(kind, executed, "inner".into());
            assert_eq!(of_error(rejection.into()).await, expected, "{kind:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handler_disposition_applies_and_is_not_sent() {
    for (verdict, status, expected) in [
        (Verdict::Keep, 503, "keep"),
        (Verdict::Release, 200, "release"),
        (Verdict::Tombstone, 200, "by_handler"),
        (Verdict::Unknown, 200, "unknown"),
    ] {
        let mut response = of(status, full("said"));
        response.extensions_mut().insert(verdict);
        response.extensions_mut().insert("kept");
        let (reply, kept) = capture(&rule(), response).await;
        assert_eq!(label(&kept), expected);
        assert_eq!(reply.extensions().get::<Verdict>(), None);
        assert_eq!(reply.extensions().get(), Some(&"kept"));
        assert_eq!(bytes(reply.into_body()).await, "said");
    }
    for (executed, status, expected) in [
        (Executed::No, 401, "release"),
        (Executed::No, 200, "release"),
        (Executed::Unknown, 200, "unknown"),
        (Executed::Yes, 200, "keep"),
        (Executed::Yes, 503, "unknown"),
    ] {
        let mut response = of(status, full("said"));
        response.extensions_mut().insert(executed);
        let (reply, kept) = capture(&rule(), response).await;
        assert_eq!(label(&kept), expected, "{executed:?}");
        assert_eq!(reply.extensions().get::<Executed>(), None);
    }
    let mut response = of(200, full("said"));
    response.extensions_mut().insert(Verdict::Release);
    let passed: Reply = Capture::<_, BoxError>::pass(&rule(), response);
    assert_eq!(
        passed.extensions().get::<Verdict>(),
        None,
        "nor without a key"
    );
}

#[tokio::test(start_paused = true)]
async fn discarded_response_is_not_read() {
    for verdict in [Verdict::Release, Verdict::Tombstone, Verdict::Unknown] {
        let mut response = of(200, streamed([Step::Panic]));
        response.extensions_mut().insert(verdict);
        capture(&rule(), response).await;
    }
    let passed: Reply = Capture::<_, BoxError>::pass(&rule(), of(200, streamed([Step::Panic])));
    assert!(!passed.body().is_end_stream());
}

#[tokio::test(start_paused = true)]
async fn invalid_record_is_unreadable() {
    let (_, kept) = capture(&rule(), of(200, full("abc"))).await;
    let Disposition::Keep(record) = kept else {
        panic!("{kept:?}");
    };
    let read = |record: Vec<u8>| {
        let replayed: Result<Reply, _> = Capture::<_, BoxError>::replay(&rule(), record.into());
        replayed.is_ok()
    };
    assert!(read(record.to_vec()));
    let mut newer = record.to_vec();
    newer[0] = 2;
    assert!(!read(newer));
    assert!(!read(record[..record.len() - 1].to_vec()));
    assert!(!read(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn bypassed_response_is_marked() {
    let reply: Reply = Capture::<_, BoxError>::pass(&rule(), of(200, full("abc")));
    let marked: Reply = Capture::<Response<Body>, BoxError>::bypassed(&rule(), reply);
    assert_eq!(marked.headers()["idempotency-status"], "bypassed");
    assert_eq!(bytes(marked.into_body()).await, "abc");
}

#[tokio::test(start_paused = true)]
async fn tombstone_of_the_handler_does_not_depend_on_size() {
    let mut response = of(200, full(Bytes::from(vec![0; 2 * 1024 * 1024])));
    response.extensions_mut().insert(Verdict::Tombstone);
    let (reply, kept) = capture(&rule(), response).await;
    assert_eq!(kept, Disposition::Tombstone(Tombstone::ByHandler));
    assert_eq!(bytes(reply.into_body()).await.len(), 2 * 1024 * 1024);
}

/// Version 0.1.0 stored CORS headers, which are valid only for the origin of one request.
#[tokio::test(start_paused = true)]
async fn stored_cors_headers_of_an_earlier_version_are_not_replayed() {
    let name = HeaderName::from_static("access-control-allow-origin");
    let mut response = of(200, full("abc"));
    let origin = HeaderValue::from_static("https://shop.example");
    response.headers_mut().insert(name.clone(), origin);
    // With this setting, the record contains the header, as in that version.
    let (_, kept) = capture(&rule().only_headers([name.clone()]), response).await;
    assert_eq!(
        replay(&rule().only_headers([name.clone()]), kept.clone())
            .headers()
            .len(),
        2
    );
    assert!(!replay(&rule(), kept).headers().contains_key(name));
}
