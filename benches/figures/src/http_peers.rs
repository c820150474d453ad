//! The clients of other crates, with the layers that their docs recommend and with rules for HTTP.

use std::cell::OnceCell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::StatusCode;
use http::header::RETRY_AFTER;
use mainstay::Rng;
use seatbelt::breaker::{Breaker, HalfOpenMode};
use seatbelt::retry::Retry;
use seatbelt::timeout::Timeout;
use seatbelt::{RecoveryInfo, ResilienceContext};
use tick::Clock;
use tower::{BoxError, Layer as _, ServiceBuilder, ServiceExt as _, service_fn};
use tower_resilience::circuitbreaker::{CircuitBreakerError, CircuitBreakerLayer};
use tower_resilience::retry::RetryLayer;
use tower_resilience::timelimiter::TimeLimiterLayer;

use crate::lab::{Remote, Request, Response};
use crate::virtual_clock::Virtual;

/// The default `failure_ratio` of this crate's breaker.
const OUR_THRESHOLD: f32 = 0.9;

/// The default open duration of this crate's breaker.
const OUR_OPEN_DURATION: Duration = Duration::from_millis(250);

/// The message of the error that seatbelt's open circuit returns.
const CIRCUIT_OPEN: &str = "the circuit is open";

/// The failure rate at which a peer's circuit opens.
#[derive(Clone, Copy, PartialEq)]
pub enum Threshold {
    Default,
    Ours,
    NoBreaker,
}

/// The settings in which a peer may differ from its recommended set-up.
#[derive(Clone, Copy)]
pub struct Settings {
    pub threshold: Threshold,
    pub retries_posts: bool,
    /// True if the circuit stays open for [`OUR_OPEN_DURATION`], and one probe can close it.
    pub opens_briefly: bool,
}

impl Settings {
    pub const DEFAULT: Self = Self::with(Threshold::Default);

    pub const fn with(threshold: Threshold) -> Self {
        Self {
            threshold,
            retries_posts: false,
            opens_briefly: false,
        }
    }

    pub const fn retrying_posts(mut self) -> Self {
        self.retries_posts = true;
        self
    }

    pub const fn opening_briefly(mut self) -> Self {
        self.opens_briefly = true;
        self
    }

    fn may_retry(self, request: &Request) -> bool {
        self.retries_posts || request.method().is_safe()
    }
}

fn is_transient(response: &Response) -> bool {
    let status = response.status();
    let other = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
    status.is_server_error() || other.contains(&status)
}

/// Both libraries read the clock of the standard library. From here to the end of the thread, it
/// follows tokio's clock.
fn use_virtual_clock() {
    thread_local! {
        static CLOCK: OnceCell<Virtual> = const { OnceCell::new() };
    }
    CLOCK.with(|clock| {
        let _ = clock.get_or_init(Virtual::begin);
    });
}

/// Returns the "standard stack" for external APIs of the module `tower_resilience::composition`.
/// It has no limit for the whole call, because no other client has one.
///
/// That stack has no rules for HTTP, so the rules for statuses and methods are ours.
pub fn tower_resilience(remote: Remote, limit: Duration, settings: Settings) -> Remote {
    use_virtual_clock();
    let timeout = TimeLimiterLayer::builder().timeout_duration(limit).build();
    let attempt = timeout.layer(remote).map_err(BoxError::from).boxed_clone();

    let is_failure = |result: &Result<Response, BoxError>| match result {
        Ok(response) => response.status().is_server_error(),
        Err(_) => true,
    };
    let breaker = CircuitBreakerLayer::builder().failure_classifier(is_failure);
    let breaker = match settings.threshold {
        Threshold::Default => breaker,
        Threshold::Ours => breaker.failure_rate_threshold(OUR_THRESHOLD.into()),
        // In this mode, only a handle opens the circuit.
        Threshold::NoBreaker => breaker.manual_mode(),
    };
    let breaker = if settings.opens_briefly {
        // One probe is the default.
        breaker.wait_duration_in_open(OUR_OPEN_DURATION)
    } else {
        breaker
    };
    let breaker = breaker.build().expect("the settings are valid");

    let retry = RetryLayer::<Request, Response, CircuitBreakerError<BoxError>>::builder()
        .max_attempts_fn(move |request| if settings.may_retry(request) { 3 } else { 1 })
        .exponential_backoff(Duration::from_millis(100))
        .retry_on(|error| !error.is_circuit_open())
        .retry_on_response(is_transient)
        .build();
    let calls = retry.layer(breaker.layer(attempt));
    calls.map_err(BoxError::from).boxed_clone()
}

/// Returns retry, breaker and timeout with the rules of `http_configure_defaults` in the crate
/// `seatbelt_http`. That crate has its own types of bodies and errors, so the rules are set here.
pub fn seatbelt(remote: Remote, limit: Duration, settings: Settings, rng: &Rng) -> Remote {
    use_virtual_clock();
    // seatbelt takes its jitter and its probes from this thread-local generator.
    fastrand::seed(rng.bits());
    let context = ResilienceContext::<Request, Result<Response, BoxError>>::new(Clock::new_tokio());
    let retry = Retry::layer("peer", &context)
        .clone_input_with(move |request, _| settings.may_retry(request).then(|| request.clone()))
        .recovery_with(|result, _| recovery(result));
    let breaker = Breaker::layer("peer", &context)
        .recovery_with(|result, _| recovery(result))
        .rejected_input_error(|_, _| BoxError::from(CIRCUIT_OPEN));
    let breaker = match settings.threshold {
        Threshold::Default => breaker,
        Threshold::Ours => breaker.failure_threshold(OUR_THRESHOLD),
        Threshold::NoBreaker => breaker.disable(),
    };
    let breaker = if settings.opens_briefly {
        // The default half-open mode has several stages, and each lasts at least a second.
        breaker
            .break_duration(OUR_OPEN_DURATION)
            .half_open_mode(HalfOpenMode::quick())
    } else {
        breaker
    };
    let timeout = Timeout::layer("peer", &context)
        .timeout(limit)
        .timeout_error(|_| BoxError::from("timed out"));
    // seatbelt requires a service that is `Sync`.
    let remote = Arc::new(Mutex::new(remote));
    let attempt = service_fn(move |request| {
        let remote = remote.lock().expect("no panic").clone();
        remote.oneshot(request)
    });
    ServiceBuilder::new()
        .layer(retry)
        .layer(breaker)
        .layer(timeout)
        .service(attempt)
        .boxed_clone()
}

/// Classifies a result for seatbelt, whose retry layer does not retry `unavailable`.
fn recovery(result: &Result<Response, BoxError>) -> RecoveryInfo {
    match result {
        Ok(response) if is_transient(response) => match retry_after(response) {
            Some(wait) => RecoveryInfo::retry().delay(wait),
            None => RecoveryInfo::retry(),
        },
        Ok(_) => RecoveryInfo::never(),
        Err(error) if error.to_string() == CIRCUIT_OPEN => RecoveryInfo::unavailable(),
        Err(_) => RecoveryInfo::retry(),
    }
}

fn retry_after(response: &Response) -> Option<Duration> {
    let seconds = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    seconds.parse().ok().map(Duration::from_secs)
}
