//! The contract that every layer must keep, clause by clause. Prints the matrix of results.
//!
//! To add a layer, add an entry to [`every_layer_keeps_the_contract`]. Each clause is a function in
//! `contract/clauses.rs`. A cell is `ok`, or `n/a` with a reason; otherwise the test fails.
//!
//! `RespondLayer` is missing here because it turns errors into responses. `http/respond.rs` tests
//! its contract. The cache is missing because it calls its inner service in another task.
//! `cache/fetches.rs` tests its drops and panics.

mod clauses;
mod counts;
mod envelope;
mod faults;
mod limits;
mod matrix;
mod streamed;
mod subject;
mod traced_request;

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Empty;
use mainstay::breaker::{BreakerConfig, BreakerLayer, Settle, Unsettled};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::context::Carrier as _;
use mainstay::coordination::{
    FencingGate, FencingLayer, FencingToken, LeaderConfig, LeaderLayer, ManualClock, ManualSeat,
    OnMissing, Timing, TimingConfig,
};
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer, Expired,
};
use mainstay::http::{ReplayBody, ReplayBodyLayer, UploadBody};
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyKeyLayer, IdempotencyLayer, MemoryStore,
    MemoryStoreConfig,
};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::test_util::{Probe, Token};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::{NormalizeTraceLayer, TraceClientLayer, TraceServerLayer};
use mainstay::{Outcome, Ratio, error};
use tower::Layer;

use envelope::Envelope;
use faults::{FAULTS, Faulty};
use matrix::Matrix;
use subject::{Stack, Subject};
use traced_request::TracedRequest;

const VALID: &str = "the settings are valid";

fn timeout() -> TimeoutLayer {
    TimeoutLayer::new("contract", TimeoutConfig::default()).expect(VALID)
}

fn retry() -> RetryLayer {
    RetryLayer::new("contract", RetryConfig::default()).expect(VALID)
}

fn breaker() -> BreakerLayer {
    // High enough that the failures in the clauses do not open the circuit.
    let config = BreakerConfig::default().min_calls(10_000);
    BreakerLayer::new("contract", config).expect(VALID)
}

/// The limit is 1, so that a leaked permit blocks the next call.
fn bulkhead(queue: u32) -> BulkheadLayer {
    let config = BulkheadConfig::default().concurrency(1).queue(queue);
    BulkheadLayer::new("contract", config).expect(VALID)
}

fn deadline_server(config: DeadlineServerConfig) -> DeadlineServerLayer {
    DeadlineServerLayer::new("contract", config).expect(VALID)
}

fn deadline_client(config: DeadlineClientConfig) -> DeadlineClientLayer {
    DeadlineClientLayer::new("contract", config).expect(VALID)
}

/// Each request has a header with the remaining time.
fn deadline_rows(matrix: &mut Matrix) {
    let plain = DeadlineServerConfig::default();
    let share = plain.clone().refusals_max(Ratio::percent(20).expect(VALID));
    let observed = plain.clone().expired(Expired::Observe);
    for (name, value, config) in [
        ("deadline, server", "1H", plain),
        ("server, share", "1H", share),
        ("server, expired", "0n", observed),
    ] {
        let subject = Subject::new(name, |probe| {
            tower::ServiceBuilder::new()
                .map_request(Envelope::with("grpc-timeout", value))
                .layer(deadline_server(config.clone()))
                .map_request(Envelope::into_token)
                .layer(error::layer())
                .service(probe)
        });
        matrix.row(&subject.metered("deadline_server"));
    }
    let hour = DeadlineClientConfig::default().max(Duration::from_hours(1));
    let subject = Subject::new("deadline, client", |probe| {
        tower::ServiceBuilder::new()
            .map_request(Envelope::with("x-request-timeout-ms", "1000000"))
            .layer(deadline_client(hour.clone()))
            .map_request(Envelope::into_token)
            .layer(error::layer())
            .service(probe)
    });
    matrix.row(&subject.metered("deadline_client"));
}

/// Takes over each call, and reports its outcome when the response is returned.
#[derive(Clone, Copy)]
struct SettleOnReturn;

impl Settle<Token> for SettleOnReturn {
    type Response = Token;

    fn is_settled(&self, _: &Token, _: Outcome) -> bool {
        false
    }

    fn respond(&self, response: Token, call: Option<Unsettled>) -> Token {
        call.expect("the call has no outcome yet")
            .settle(Outcome::Success);
        response
    }
}

/// Tests requests without a key, which the layer forwards directly. A request with a key continues
/// without its caller, in a task and in the store, so the clauses on dropped calls do not apply to
/// it.
fn without_key<S>(inner: S) -> impl Stack
where
    S: Stack,
{
    let store = MemoryStore::new(MemoryStoreConfig::default()).expect(VALID);
    let keys = ByMessageId::new(|_: &Token| None::<[u8; 0]>);
    let done = DoneOnly::new().response(|| -> Token { unreachable!("the request has no key") });
    let config = IdempotencyConfig::default();
    let layer = IdempotencyLayer::new("contract", config, keys, done, store).expect(VALID);
    layer.single_tenant().layer(inner)
}

/// Tests requests that get no key, because adding a header allocates.
fn key_skipped(probe: Probe) -> impl Stack {
    let watch = probe.watch();
    tower::ServiceBuilder::new()
        .map_request(|_: Token| Request::new(()))
        .layer(IdempotencyKeyLayer::new("contract").only(|_: &Request<()>| false))
        .map_request(move |_: Request<()>| watch.request())
        .layer(error::layer())
        .service(probe)
}

/// Tests requests with the same token, and requests without one. `tests/coordination/fencing` tests
/// requests that must wait.
fn fencing_rows(matrix: &mut Matrix) {
    for (name, field) in [
        ("fencing", "fencing-token"),
        ("fencing, unfenced", "x-other"),
    ] {
        let subject = Subject::new(name, |probe| {
            let gate = FencingGate::in_memory(None);
            tower::ServiceBuilder::new()
                .map_request(Envelope::with(field, "7"))
                .layer(FencingLayer::new("contract", gate).on_missing(OnMissing::Pass))
                .map_request(Envelope::into_token)
                .layer(error::layer())
                .service(probe)
        });
        matrix.row(&subject.metered("fencing"));
    }
}

fn idempotency_rows(matrix: &mut Matrix) {
    matrix.row(
        &Subject::new("idempotency, pass", |probe| {
            without_key(error::layer().layer(probe))
        })
        .metered("idempotency")
        .readies_in_the_call(),
    );
    matrix.row(&Subject::new("idempotency key", key_skipped));
}

/// Tests requests and responses that have a body.
fn body_rows(matrix: &mut Matrix) {
    matrix.row(&Subject::new("recorded body", |probe| {
        let watch = probe.watch();
        tower::ServiceBuilder::new()
            .map_request(|_: Token| Request::new(Empty::<Bytes>::new()))
            .layer(ReplayBodyLayer::new())
            .map_request(move |_: Request<ReplayBody<Empty<Bytes>>>| watch.request())
            .layer(error::layer())
            .service(probe)
    }));
    matrix.row(
        &Subject::new("timeout, uploads", |probe| {
            let watch = probe.watch();
            let config = TimeoutConfig::default();
            let timeout = TimeoutLayer::http("contract", config).expect(VALID);
            tower::ServiceBuilder::new()
                .map_request(|_: Token| Request::new(Empty::<Bytes>::new()))
                .layer(
                    timeout
                        .while_uploading(Duration::from_secs(10))
                        .expect(VALID),
                )
                .map_request(move |_: Request<UploadBody<Empty<Bytes>>>| watch.request())
                .layer(error::layer())
                .service(probe)
        })
        .metered("timeout"),
    );
    let body_timeout = Subject::new("body timeout", streamed::body_timeout);
    matrix.row(&body_timeout.metered("body_timeout").allocates_once());
}

#[test]
fn every_layer_keeps_the_contract() {
    let mut matrix = Matrix::default();

    matrix.row(&Subject::new("error", |probe| error::layer().layer(probe)));
    matrix.row(
        &Subject::new("timeout", |probe| {
            timeout().layer(error::layer().layer(probe))
        })
        .metered("timeout"),
    );
    matrix.row(
        &Subject::new("retry", |probe| retry().layer(error::layer().layer(probe))).metered("retry"),
    );
    matrix.row(
        &Subject::new("breaker", |probe| {
            breaker().layer(error::layer().layer(probe))
        })
        .metered("breaker"),
    );
    matrix.row(
        &Subject::new("breaker, waits", |probe| {
            let layer = breaker().not_ready_while_open();
            layer.layer(error::layer().layer(probe))
        })
        .metered("breaker"),
    );
    matrix.row(
        &Subject::new("breaker, settles", |probe| {
            let layer = breaker().settle(SettleOnReturn);
            layer.layer(error::layer().layer(probe))
        })
        .metered("breaker"),
    );
    for (name, queue) in [("bulkhead", 0), ("bulkhead, queue", 8)] {
        matrix.row(
            &Subject::new(name, |probe| {
                bulkhead(queue).layer(error::layer().layer(probe))
            })
            .metered("bulkhead")
            .readies_in_the_call(),
        );
    }
    limits::rows(&mut matrix);
    body_rows(&mut matrix);
    trace_rows(&mut matrix);
    idempotency_rows(&mut matrix);
    fencing_rows(&mut matrix);
    matrix.row(
        &Subject::new("stack of four", |probe| {
            tower::ServiceBuilder::new()
                .layer(bulkhead(0))
                .layer(retry())
                .layer(breaker())
                .layer(timeout())
                .layer(error::layer())
                .service(probe)
        })
        .metered("bulkhead")
        .readies_in_the_call(),
    );

    deadline_rows(&mut matrix);
    leader_rows(&mut matrix);

    matrix.print().expect("stdout is open");
    matrix.assert_kept();
}

/// Tests requests to which a client has added a token. `tests/coordination/leader` tests rejections
/// by a follower, and calls that the end of a term interrupts, because these clauses expect
/// responses.
fn leader_rows(matrix: &mut Matrix) {
    let subject = Subject::new("leader", |probe| {
        let timing = Timing::new(TimingConfig::default()).expect(VALID);
        let seat = ManualSeat::new(timing, ManualClock::default());
        seat.lead(FencingToken::from_number(u64::MAX).expect("the number is above zero"));
        let layer = LeaderLayer::new("contract", seat, LeaderConfig::default()).expect(VALID);
        tower::ServiceBuilder::new()
            .map_request(Envelope::with("fencing-token", "9"))
            .layer(layer)
            .map_request(|envelope: Envelope| {
                let fields = envelope.get_all(FencingToken::FIELD);
                assert!(fields.eq([b"18446744073709551615"]));
                envelope.into_token()
            })
            .layer(error::layer())
            .service(probe)
    });
    matrix.row(&subject.metered("leader").readies_in_the_call());
    let follower = Subject::new("leader, off", |probe| {
        let timing = Timing::new(TimingConfig::default()).expect(VALID);
        let seat = ManualSeat::new(timing, ManualClock::default());
        let off = LeaderConfig::default().enabled(false);
        let layer = LeaderLayer::new("contract", seat, off).expect(VALID);
        tower::ServiceBuilder::new()
            .map_request(Envelope::with("fencing-token", "9"))
            .layer(layer)
            .map_request(|envelope: Envelope| {
                assert_eq!(envelope.get_all(FencingToken::FIELD).count(), 0);
                envelope.into_token()
            })
            .layer(error::layer())
            .service(probe)
    });
    matrix.row(&follower.metered("leader").readies_in_the_call());
}

/// Tests requests that belong to a trace, so that the layers read and write a trace context.
fn trace_rows(matrix: &mut Matrix) {
    matrix.row(&Subject::new("trace, server", |probe| {
        tower::ServiceBuilder::new()
            .map_request(TracedRequest::new)
            .layer(TraceServerLayer::new("contract"))
            .map_request(|request: TracedRequest| request.token(false))
            .layer(error::layer())
            .service(probe)
    }));
    matrix.row(&Subject::new("trace, client", |probe| {
        tower::ServiceBuilder::new()
            .map_request(TracedRequest::new)
            .layer(TraceServerLayer::new("contract"))
            .layer(TraceClientLayer::new("contract"))
            .map_request(|request: TracedRequest| request.token(true))
            .layer(error::layer())
            .service(probe)
    }));
    matrix.row(&Subject::new("trace, normalize", |probe| {
        tower::ServiceBuilder::new()
            .map_request(TracedRequest::new)
            .layer(NormalizeTraceLayer::new("contract"))
            .map_request(|request: TracedRequest| request.token(false))
            .layer(error::layer())
            .service(probe)
    }));
}

/// Tests the clauses themselves: each of them detects a layer that breaks it.
#[test]
fn every_fault_is_detected_by_its_clause() {
    for (fault, clause) in FAULTS {
        let mut matrix = Matrix::default();
        let subject = Subject::new("faulty", |probe| {
            Faulty::new(error::layer().layer(probe), fault)
        });
        matrix.row(&subject.metered("faulty"));
        let broken = matrix.broken();
        assert!(broken.contains(&clause), "{fault:?} broke only {broken:?}");
        assert!(broken.contains(&"happy path: no alloc"), "{fault:?}");
    }
}

#[test]
fn idle_layer_that_reserves_inner_service_is_detected() {
    let mut matrix = Matrix::default();
    let reserving = Subject::new("reserving", |probe| error::layer().layer(probe));
    matrix.row(&reserving.readies_in_the_call());
    assert!(matrix.broken().contains(&"idle reserves no inner"));
}
