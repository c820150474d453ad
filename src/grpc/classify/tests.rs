use super::*;
use crate::error::{Error, Executed, Kind, Rejection};
use crate::grpc::details::tests::ONE_SECOND;

const SECOND: Duration = Duration::from_secs(1);

fn classify_headers(status: u16, headers: &[(&str, &str)]) -> Outcome {
    let mut response = http::Response::builder().status(status);
    for (name, value) in headers {
        response = response.header(*name, *value);
    }
    ByCode::default().classify(Ok::<_, &Error<()>>(&response.body(()).unwrap()))
}

fn failed(failure: Failure) -> Outcome {
    Outcome::Failure(failure)
}

#[test]
fn every_code_has_one_outcome() {
    let expected = [
        Outcome::Success,
        Outcome::Ignored,
        failed(Failure::permanent()),
        Outcome::Success,
        failed(Failure::permanent()),
        Outcome::Success,
        Outcome::Success,
        Outcome::Success,
        failed(Failure::overload().with_counted(false)),
        Outcome::Success,
        Outcome::Success,
        Outcome::Success,
        Outcome::Success,
        failed(Failure::permanent()),
        failed(Failure::transient()),
        failed(Failure::permanent()),
        Outcome::Success,
    ];
    for (code, expected) in Code::ALL.into_iter().zip(expected) {
        assert_eq!(ByCode::default().outcome(code), expected, "{code:?}");
        let number = code.number().to_string();
        assert_eq!(
            classify_headers(200, &[("grpc-status", &number)]),
            expected,
            "{code:?}"
        );
        assert_eq!(
            classify_headers(503, &[("grpc-status", &number)]),
            expected,
            "{code:?}"
        );
    }
}

#[test]
fn only_configured_codes_are_transient() {
    let all = ByCode::default().transient(Code::ALL);
    let none = ByCode::default().transient([]);
    for code in Code::ALL {
        let failure = all.outcome(code).failure();
        assert_eq!(failure.is_some(), code != Code::Ok, "{code:?}");
        assert!(failure.is_none_or(Failure::is_transient), "{code:?}");
        let failure = none.outcome(code).failure();
        assert!(!failure.is_some_and(Failure::is_transient), "{code:?}");
    }
    let one = ByCode::default().transient([Code::Internal]);
    assert_eq!(one.outcome(Code::Internal), failed(Failure::transient()));
    assert_eq!(one.outcome(Code::Unavailable), failed(Failure::permanent()));
}

#[test]
fn codes_listed_in_the_answers_setting_are_successes() {
    let by = ByCode::default().answers([Code::ResourceExhausted, Code::Cancelled]);
    assert_eq!(by.outcome(Code::ResourceExhausted), Outcome::Success);
    assert_eq!(by.outcome(Code::Cancelled), Outcome::Success);
    assert_eq!(by.outcome(Code::Unavailable), failed(Failure::transient()));
    let all = ByCode::default().answers(Code::ALL).transient(Code::ALL);
    for code in Code::ALL {
        assert_eq!(all.outcome(code), Outcome::Success, "{code:?}");
    }
}

#[test]
fn uncounted_codes_are_not_counted_by_breaker() {
    let by = ByCode::default().uncounted([Code::Unavailable]);
    let unavailable = failed(Failure::transient().with_counted(false));
    assert_eq!(by.outcome(Code::Unavailable), unavailable);
    assert_eq!(
        by.outcome(Code::ResourceExhausted),
        failed(Failure::overload())
    );
}

#[test]
fn aborted_call_is_retried_only_with_pushback_header() {
    let of = |by: ByCode, headers: &[(&'static str, &str)]| {
        let mut metadata = HeaderMap::new();
        metadata.insert("grpc-status", "10".parse().unwrap());
        for (name, value) in headers {
            metadata.insert(*name, value.parse().unwrap());
        }
        by.of_trailers(&metadata)
    };
    let by = ByCode::default();
    let pushback = [("grpc-retry-pushback-ms", "1000")];
    let after = Pushback::After(SECOND);
    let failure = Failure::transient()
        .with_counted(false)
        .with_pushback(after);
    assert_eq!(of(by, &pushback), failed(failure));
    assert_eq!(of(by, &[]), Outcome::Success);
    assert_eq!(
        of(by, &[("grpc-retry-pushback-ms", "-1")]),
        Outcome::Success
    );
    // A `RetryInfo` here is for a database client: it concerns the whole transaction.
    let details = [("grpc-status-details-bin", ONE_SECOND)];
    assert_eq!(of(by, &details), Outcome::Success);
    assert_eq!(of(by.answers([Code::Aborted]), &pushback), Outcome::Success);
}

#[test]
fn headers_without_status_are_a_success() {
    assert_eq!(classify_headers(200, &[]), Outcome::Success);
    let pushback = ("grpc-retry-pushback-ms", "-1");
    assert_eq!(classify_headers(200, &[pushback]), Outcome::Success);
    assert_eq!(
        ByCode::default().classify_headers(&http::Response::new(())),
        None
    );
}

#[test]
fn only_failures_carry_pushback() {
    let after = |code| {
        let headers = [("grpc-status", code), ("grpc-retry-pushback-ms", "1000")];
        classify_headers(200, &headers)
            .failure()
            .map(Failure::requested_pushback)
    };
    for code in ["2", "4", "8", "13", "14", "15"] {
        assert_eq!(after(code), Some(Pushback::After(SECOND)), "{code}");
    }
    for code in ["0", "1", "3", "12"] {
        assert_eq!(after(code), None, "{code}");
    }
    let never = [("grpc-status", "14"), ("grpc-retry-pushback-ms", "no")];
    let requested = classify_headers(200, &never)
        .failure()
        .map(Failure::requested_pushback);
    assert_eq!(requested, Some(Pushback::Never));
}

#[test]
fn non_grpc_response_uses_http_status_and_retry_after() {
    assert_eq!(classify_headers(503, &[]), failed(Failure::transient()));
    assert_eq!(classify_headers(404, &[]), Outcome::Success);
    assert_eq!(classify_headers(500, &[]), failed(Failure::permanent()));
    assert_eq!(classify_headers(204, &[]), failed(Failure::permanent()));
    let after = failed(Failure::transient().with_pushback(Pushback::After(SECOND)));
    assert_eq!(classify_headers(503, &[("retry-after", "1")]), after);
    let zero = classify_headers(429, &[("retry-after", "0")]);
    assert_eq!(zero, failed(Failure::overload().with_counted(false)));
    assert_eq!(
        classify_headers(401, &[("retry-after", "1")]),
        Outcome::Success
    );
    let both = [("retry-after", "1"), ("grpc-retry-pushback-ms", "-1")];
    let never = failed(Failure::transient().with_pushback(Pushback::Never));
    assert_eq!(classify_headers(503, &both), never);
    let grpc = [("retry-after", "1"), ("grpc-status", "14")];
    assert_eq!(classify_headers(503, &grpc), failed(Failure::transient()));
}

#[test]
fn trailers_without_a_status_are_unknown() {
    let by = ByCode::default();
    let mut trailers = HeaderMap::new();
    assert_eq!(by.of_trailers(&trailers), failed(Failure::permanent()));
    trailers.insert("grpc-status", "0".parse().unwrap());
    assert_eq!(by.of_trailers(&trailers), Outcome::Success);
}

#[test]
fn error_is_classified_by_transport() {
    let of = |error: Error<()>| ByCode::default().classify(Err::<&http::Response<()>, _>(&error));
    assert_eq!(of(Error::Inner(())), failed(Failure::transient()));
    let open = Rejection::new(Kind::CircuitOpen, Executed::No, "x".into());
    assert_eq!(of(open.into()), Outcome::Ignored);
}
