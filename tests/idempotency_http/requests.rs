//! Tests of reading requests.

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body::Body as _;
use mainstay::Kind;
use mainstay::http::{KeyHeader, ReadBody, RecordResponse};
use mainstay::idempotency::{Capture, Fingerprint, Hasher, Prepare, Unfit};
use test_support::{Body, full};
use tower::BoxError;

use super::fixtures::{Reply, Step, bytes, data, drain, key, request, streamed, trailers, unread};

async fn read(
    rule: &KeyHeader,
    request: Request<Body>,
) -> Result<(Request<ReadBody<Body>>, Fingerprint), Unfit> {
    rule.fingerprint(request).await
}

async fn fingerprint_of(request: Request<Body>) -> Fingerprint {
    read(&KeyHeader::new(), request).await.unwrap().1
}

fn kind_of<T>(result: Result<T, Unfit>) -> Kind {
    result.err().expect("the request is rejected").kind()
}

#[tokio::test(start_paused = true)]
async fn handler_gets_the_body_and_trailers_unchanged() {
    let mut sent = request(streamed([data("ab"), data(""), data("cd"), Step::Trailers]));
    sent.headers_mut().append("x-own", "1".parse().unwrap());
    sent.extensions_mut().insert("kept");
    let (inner, _) = read(&KeyHeader::new(), sent).await.unwrap();
    assert_eq!(inner.uri(), "/charges?a=1");
    assert_eq!(inner.headers()["x-own"], "1");
    assert_eq!(inner.extensions().get(), Some(&"kept"));
    let (bytes, after, error) = drain(inner.into_body()).await;
    assert_eq!(
        (&*bytes, after, error),
        (&b"abcd"[..], Some(trailers("0")), None)
    );
}

#[tokio::test(start_paused = true)]
async fn collected_body_has_an_exact_length() {
    let (inner, _) = read(&KeyHeader::new(), request(streamed([data("abc")])))
        .await
        .unwrap();
    assert_eq!(inner.body().size_hint().exact(), Some(3));
    let (inner, _) = read(
        &KeyHeader::new(),
        request(streamed([data("abc"), Step::Trailers])),
    )
    .await
    .unwrap();
    let hint = inner.body().size_hint();
    assert_eq!(
        (hint.lower(), hint.exact()),
        (3, None),
        "trailers need chunks"
    );
    let (inner, _) = read(&KeyHeader::new(), request(full(""))).await.unwrap();
    assert!(inner.body().is_end_stream());
}

#[tokio::test(start_paused = true)]
async fn body_without_a_key_is_not_read() {
    let body = streamed([Step::Panic]);
    let inner: Request<ReadBody<Body>> = KeyHeader::new().pass(request(body));
    assert!(!inner.body().is_end_stream());
    let inner: Request<ReadBody<Body>> = KeyHeader::new().pass(request(full("abc")));
    assert_eq!(inner.body().size_hint().exact(), Some(3));
    assert_eq!(bytes(inner.into_body()).await, "abc");
}

#[tokio::test(start_paused = true)]
async fn fingerprint_does_not_depend_on_body_frames() {
    let whole = fingerprint_of(request(full("abcd"))).await;
    assert_eq!(
        fingerprint_of(request(streamed([data("ab"), data("cd")]))).await,
        whole
    );
    let single = b"abcd".map(|byte| data([byte]));
    assert_eq!(fingerprint_of(request(streamed(single))).await, whole);
    let mut changed = request(full("abcd"));
    for (name, value) in [
        ("traceparent", "00-1"),
        ("authorization", "x"),
        ("date", "now"),
    ] {
        changed.headers_mut().append(name, value.parse().unwrap());
    }
    assert_eq!(
        fingerprint_of(changed).await,
        whole,
        "other headers say nothing"
    );
}

#[tokio::test(start_paused = true)]
async fn each_part_of_a_request_changes_the_fingerprint() {
    let requests = || {
        let of = |method: &str, target: &str, content_types: &[&str], body: &str| {
            let mut request = Request::builder().method(method).uri(target);
            for kind in content_types {
                request = request.header("content-type", *kind);
            }
            request.body(full(body)).unwrap()
        };
        [
            of("POST", "/a", &[], "x"),
            of("PATCH", "/a", &[], "x"),
            of("POST", "/b", &[], "x"),
            of("POST", "/a?", &[], "x"),
            of("POST", "/a?b", &[], "x"),
            of("POST", "/a", &["text/plain"], "x"),
            of("POST", "/a", &["text/html"], "x"),
            of("POST", "/a", &["text/plain", "x"], "x"),
            of("POST", "/a", &["x"], ""),
            of("POST", "/a", &[], "y"),
            of("POST", "/a", &[], ""),
            of("POST", "/ax", &[], ""),
        ]
    };
    let mut fingerprints = Vec::new();
    for request in requests() {
        fingerprints.push(fingerprint_of(request).await);
    }
    for (at, one) in fingerprints.iter().enumerate() {
        for other in &fingerprints[..at] {
            assert_ne!(one, other, "number {at} is equal to one before");
        }
    }
    for (request, before) in requests().into_iter().zip(fingerprints) {
        assert_eq!(fingerprint_of(request).await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn body_over_the_limit_is_rejected_at_each_edge() {
    for limit in [0, 1, 5] {
        let rule = KeyHeader::new().body_max(limit);
        for (len, fits) in [
            (0, true),
            (limit, true),
            (limit + 1, false),
            (limit + 100, false),
        ] {
            let text = "x".repeat(len);
            let single = text.bytes().map(|byte| data([byte]));
            for body in [full(&text), streamed([data(&text)]), streamed(single)] {
                match read(&rule, request(body)).await {
                    Ok((inner, _)) => {
                        assert!(fits, "{len} of {limit}");
                        assert_eq!(bytes(inner.into_body()).await, text);
                    }
                    result => assert_eq!((kind_of(result), fits), (Kind::BodyTooLarge, false)),
                }
            }
        }
    }
    let all = KeyHeader::new().body_max(usize::MAX);
    assert!(read(&all, request(full("x"))).await.is_ok());
    let mebibyte = vec![0; 1024 * 1024];
    assert!(
        read(&KeyHeader::new(), request(full(&mebibyte)))
            .await
            .is_ok()
    );
    let more = [&mebibyte[..], b"x"].concat();
    let result = read(&KeyHeader::new(), request(full(more))).await;
    assert_eq!(kind_of(result), Kind::BodyTooLarge);
}

#[tokio::test(start_paused = true)]
async fn body_over_the_limit_is_not_read_further() {
    let rule = KeyHeader::new().body_max(3);
    let body = streamed([data("ab"), data("cd"), Step::Panic]);
    assert_eq!(
        kind_of(read(&rule, request(body)).await),
        Kind::BodyTooLarge
    );

    let result = read(&rule, request(unread(4))).await;
    assert_eq!(kind_of(result), Kind::BodyTooLarge);
}

#[tokio::test(start_paused = true)]
async fn interrupted_body_is_rejected_with_its_cause() {
    let body = streamed([data("ab"), Step::Fail]);
    let result = read(&KeyHeader::new(), request(body)).await.err().unwrap();
    assert_eq!(result.kind(), Kind::BodyFailed);
    assert!(format!("{result:?}").contains("Broken"), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn body_in_many_frames_uses_only_its_bytes() {
    let pieces = (0..100_000).map(|_| data("x"));
    let (inner, _) = read(&KeyHeader::new(), request(streamed(pieces)))
        .await
        .unwrap();
    assert_eq!(
        format!("{:?}", inner.body()),
        r#"ReadBody { read: 100000, rest: "ended" }"#
    );
}

#[tokio::test(start_paused = true)]
async fn read_body_can_be_built_from_bytes() {
    let answer = ReadBody::<Body>::from(Bytes::from_static(b"no"));
    assert_eq!(answer.size_hint().exact(), Some(2));
    assert_eq!(
        drain(answer).await,
        (Bytes::from_static(b"no"), None::<HeaderMap>, None)
    );
    assert!(ReadBody::<Body>::default().is_end_stream());
}

#[test]
fn request_without_a_key_does_not_allocate() {
    let (rule, record) = (KeyHeader::new(), RecordResponse::default());
    let (sent, answer) = (request(full("abc")), http::Response::new(full("abc")));
    let measured = allocation_counter::measure(|| {
        assert_eq!(key(&rule, &sent).unwrap(), None);
        let inner: Request<ReadBody<Body>> = rule.pass(sent);
        let reply: Reply = Capture::<_, BoxError>::pass(&record, answer);
        std::mem::forget((inner, reply));
    });
    assert_eq!(measured.count_total, 0);
}

/// An upload as sent by reqwest and browsers: each attempt has its own boundary.
fn upload(boundary: &str, text: &str) -> Request<Body> {
    let body = format!(
        "--{boundary}\r\ncontent-disposition: form-data; name=\"file\"\r\n\r\n{text}\r\n--{boundary}--\r\n"
    );
    let mut upload = request(full(body));
    let kind = format!("multipart/form-data; boundary={boundary}");
    upload
        .headers_mut()
        .append("content-type", kind.parse().unwrap());
    upload
}

#[tokio::test(start_paused = true)]
async fn upload_with_another_boundary_is_the_same_request() {
    let first = fingerprint_of(upload("a-1", "report")).await;
    assert_eq!(fingerprint_of(upload("b-22", "report")).await, first);
    assert_ne!(fingerprint_of(upload("a-1", "another")).await, first);
}

#[tokio::test(start_paused = true)]
async fn custom_fingerprint_replaces_the_default() {
    let by_length = KeyHeader::new().fingerprint_by(|head, body| {
        let path = head.uri.path().as_bytes();
        let length = body.len().to_be_bytes();
        Fingerprint::hashed(Hasher::new("length").part(path).part(&length))
    });
    let of = async |body| read(&by_length, request(full(body))).await.unwrap().1;
    assert_eq!(of("abc").await, of("xyz").await);
    assert_ne!(of("abc").await, of("abcd").await);
}

/// The deadline belongs to the caller, and the handler may outlive it.
#[tokio::test(start_paused = true)]
async fn deadline_is_removed_from_the_request() {
    let mut sent = request(full("abc"));
    sent.extensions_mut()
        .insert(mainstay::Deadline::within(std::time::Duration::from_secs(
            1,
        )));
    let (inner, _) = read(&KeyHeader::new(), sent).await.unwrap();
    assert_eq!(inner.extensions().get::<mainstay::Deadline>(), None);
}
