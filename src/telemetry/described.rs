//! The description and unit of each metric, for recorders that show them.

use metrics::{Recorder, Unit};

enum Kind {
    Counter,
    Gauge,
    Histogram,
}

use self::Kind::{Counter, Gauge, Histogram};

const METRICS: &[(&str, Kind, Unit, &str)] = &[
    (
        "mainstay_acceptor_waits",
        Gauge,
        Unit::Count,
        "Lease requests that wait at an acceptor.",
    ),
    (
        "mainstay_bodies_open",
        Gauge,
        Unit::Count,
        "Response bodies that are being read.",
    ),
    (
        "mainstay_body_timeouts_total",
        Counter,
        Unit::Count,
        "Bodies that were cut, by limit.",
    ),
    (
        "mainstay_breaker_probes_in_flight",
        Gauge,
        Unit::Count,
        "Calls that test a half-open circuit.",
    ),
    (
        "mainstay_breaker_stale_total",
        Counter,
        Unit::Count,
        "Results that came too late to count.",
    ),
    (
        "mainstay_breaker_state",
        Gauge,
        Unit::Count,
        "Circuits in each state.",
    ),
    (
        "mainstay_breaker_transitions_total",
        Counter,
        Unit::Count,
        "Changes of a circuit's state, by the new state.",
    ),
    (
        "mainstay_bulkhead_in_flight",
        Gauge,
        Unit::Count,
        "Calls that hold a permit.",
    ),
    (
        "mainstay_bulkhead_limit",
        Gauge,
        Unit::Count,
        "The current limit of an adaptive bulkhead.",
    ),
    (
        "mainstay_bulkhead_wait_seconds",
        Histogram,
        Unit::Seconds,
        "Time that calls spent in the queue.",
    ),
    (
        "mainstay_bulkhead_waiting",
        Gauge,
        Unit::Count,
        "Calls in the queue.",
    ),
    (
        "mainstay_call_duration_seconds",
        Histogram,
        Unit::Seconds,
        "Time from a call's start to its response.",
    ),
    (
        "mainstay_calls_total",
        Counter,
        Unit::Count,
        "Calls that a layer has seen, by outcome.",
    ),
    (
        "mainstay_deadline_expired_total",
        Counter,
        Unit::Count,
        "Requests whose deadline had passed on arrival, by action.",
    ),
    (
        "mainstay_deadline_malformed_total",
        Counter,
        Unit::Count,
        "Deadline fields that could not be read.",
    ),
    (
        "mainstay_election_at_risk_total",
        Counter,
        Unit::Count,
        "Times that half of a lease passed without a renewal.",
    ),
    (
        "mainstay_election_ends_total",
        Counter,
        Unit::Count,
        "Leadership terms that ended, by reason.",
    ),
    (
        "mainstay_election_leading",
        Gauge,
        Unit::Count,
        "1 while this node leads.",
    ),
    (
        "mainstay_election_renewal_seconds",
        Histogram,
        Unit::Seconds,
        "Time that successful lease renewals took.",
    ),
    (
        "mainstay_election_renewals_failed_total",
        Counter,
        Unit::Count,
        "Lease renewals that failed or had no result.",
    ),
    (
        "mainstay_election_terms_total",
        Counter,
        Unit::Count,
        "Leadership terms that began.",
    ),
    (
        "mainstay_fencing_in_flight",
        Gauge,
        Unit::Count,
        "Calls that run with a fencing token.",
    ),
    (
        "mainstay_fencing_unfenced_total",
        Counter,
        Unit::Count,
        "Calls that were admitted without a fencing token.",
    ),
    (
        "mainstay_fencing_wait_seconds",
        Histogram,
        Unit::Seconds,
        "Time that calls of a new term waited for those of the old one.",
    ),
    (
        "mainstay_fencing_waiting",
        Gauge,
        Unit::Count,
        "Calls of a new term that wait for those of the old one.",
    ),
    (
        "mainstay_hedges_total",
        Counter,
        Unit::Count,
        "Hedges that were due, by outcome.",
    ),
    (
        "mainstay_idempotency_bypassed_total",
        Counter,
        Unit::Count,
        "Requests that ran without a claim on their key, by reason.",
    ),
    (
        "mainstay_idempotency_executing",
        Gauge,
        Unit::Count,
        "Executions that run or whose result is not stored yet.",
    ),
    (
        "mainstay_idempotency_executions_total",
        Counter,
        Unit::Count,
        "Finished executions, by what was stored.",
    ),
    (
        "mainstay_idempotency_finish_failed_total",
        Counter,
        Unit::Count,
        "Results that the store did not accept at the first attempt.",
    ),
    (
        "mainstay_idempotency_keys_total",
        Counter,
        Unit::Count,
        "Idempotency keys that a client layer made.",
    ),
    (
        "mainstay_idempotency_lease_lost_total",
        Counter,
        Unit::Count,
        "Executions that outlived their claim.",
    ),
    (
        "mainstay_idempotency_replays_total",
        Counter,
        Unit::Count,
        "Responses that were replayed from the store.",
    ),
    (
        "mainstay_idempotency_store_bytes",
        Gauge,
        Unit::Bytes,
        "Memory that the store in memory holds.",
    ),
    (
        "mainstay_idempotency_store_records",
        Gauge,
        Unit::Count,
        "Keys that the store in memory holds.",
    ),
    (
        "mainstay_idempotency_superseded_total",
        Counter,
        Unit::Count,
        "Executions that another one took over while they ran.",
    ),
    (
        "mainstay_idempotency_takeovers_total",
        Counter,
        Unit::Count,
        "Executions that took over a lapsed claim.",
    ),
    (
        "mainstay_idempotency_waiting",
        Gauge,
        Unit::Count,
        "Duplicates that wait for the first request.",
    ),
    (
        "mainstay_keys_without_room_total",
        Counter,
        Unit::Count,
        "Calls whose key had to share its state with others.",
    ),
    (
        "mainstay_lease_attempts_total",
        Counter,
        Unit::Count,
        "Attempts to get or renew a lease, by outcome.",
    ),
    (
        "mainstay_lease_transport_errors_total",
        Counter,
        Unit::Count,
        "Calls to acceptors that failed.",
    ),
    (
        "mainstay_quota_wait_seconds",
        Histogram,
        Unit::Seconds,
        "The time that calls waited for their quota.",
    ),
    (
        "mainstay_quota_waiting",
        Gauge,
        Unit::Count,
        "Calls that wait for their quota.",
    ),
    (
        "mainstay_rate_local_total",
        Counter,
        Unit::Count,
        "Calls of a shared rate limit that were decided without its store.",
    ),
    (
        "mainstay_rate_waiting",
        Gauge,
        Unit::Count,
        "Calls that wait for their rate limit.",
    ),
    (
        "mainstay_rejections_total",
        Counter,
        Unit::Count,
        "Calls that a layer rejected, by kind.",
    ),
    (
        "mainstay_reloads_total",
        Counter,
        Unit::Count,
        "Changes of settings from a file, by outcome.",
    ),
    (
        "mainstay_respond_errors_total",
        Counter,
        Unit::Count,
        "Errors that became a response of the status 500 or UNKNOWN.",
    ),
    (
        "mainstay_retry_attempts_total",
        Counter,
        Unit::Count,
        "Attempts after the first one of a call.",
    ),
    (
        "mainstay_retry_stops_total",
        Counter,
        Unit::Count,
        "Failed calls that were not retried, by reason.",
    ),
    (
        "mainstay_timeout_pending",
        Gauge,
        Unit::Count,
        "Calls that wait with a running timer.",
    ),
    (
        "mainstay_trace_contexts_total",
        Counter,
        Unit::Count,
        "Trace contexts of calls, by origin.",
    ),
    (
        "mainstay_trace_states_dropped_total",
        Counter,
        Unit::Count,
        "Invalid tracestate fields that were dropped.",
    ),
];

pub(super) fn describe(recorder: &dyn Recorder, metric: &str) {
    let known = METRICS.iter().find(|(name, ..)| *name == metric);
    let Some((name, kind, unit, text)) = known else {
        return;
    };
    let (name, unit, text) = ((*name).into(), Some(*unit), (*text).into());
    match kind {
        Counter => recorder.describe_counter(name, unit, text),
        Gauge => recorder.describe_gauge(name, unit, text),
        Histogram => recorder.describe_histogram(name, unit, text),
    }
}
