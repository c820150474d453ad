//! The layers of other crates, set up to do the same work as ours.
//!
//! Retry and breaker treat errors and responses of the class 5xx as failures, as ours do.

use std::fmt::Debug;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::error_handling::HandleErrorLayer;
use axum::extract::Request;
use http::{Response, StatusCode};
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{SpanContext, TraceContextExt, TraceFlags};
use opentelemetry_http::{HeaderExtractor, HeaderInjector};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator};
use seatbelt::retry::Backoff;
use seatbelt::{RecoveryInfo, ResilienceContext};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;
use tower::layer::layer_fn;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::load_shed::LoadShedLayer;
use tower::retry::{Policy, RetryLayer};
use tower::timeout::TimeoutLayer;
use tower::util::{MapErrLayer, MapRequestLayer};
use tower::{BoxError, Layer, Service};
use tower_http::timeout::ResponseBodyTimeoutLayer;
use tower_resilience::bulkhead::BulkheadLayer;
use tower_resilience::circuitbreaker::CircuitBreakerLayer;
use tower_resilience::retry::ExponentialRandomBackoff;
use tower_resilience::timelimiter::TimeLimiterLayer;

use crate::clients::{self, MakeClient, behind};
use crate::counter::count;
use crate::servers::{self, app};

/// The default of our bulkhead.
const CONCURRENCY: usize = 1_000;
const BASE_DELAY: Duration = Duration::from_millis(10);
const DEADLINE_HEADER: &str = "x-request-timeout-ms";

/// The work of a server's layers.
#[derive(Clone, Copy)]
pub enum Case {
    /// Bulkhead and timeout.
    TwoLayers,
    /// Also a trace. The caller's deadline is removed, as in a default `Stack::server`.
    Default,
    /// Also a trace, and the caller's deadline is read.
    Deadline,
}

fn has_failed<B, E>(result: &Result<Response<B>, E>) -> bool {
    !result
        .as_ref()
        .is_ok_and(|it| !it.status().is_server_error())
}

/// Retries so many more times.
#[derive(Clone)]
struct Retries(u8);

impl<Q: Clone, B, E> Policy<Q, Response<B>, E> for Retries {
    type Future = tokio::time::Sleep;

    fn retry(&mut self, _: &mut Q, result: &mut Result<Response<B>, E>) -> Option<Self::Future> {
        self.0 = self.0.checked_sub(1).filter(|_| has_failed(result))?;
        Some(tokio::time::sleep(BASE_DELAY))
    }

    fn clone_request(&mut self, request: &Q) -> Option<Q> {
        Some(request.clone())
    }
}

fn limit() -> GlobalConcurrencyLimitLayer {
    GlobalConcurrencyLimitLayer::new(CONCURRENCY)
}

fn bulkhead() -> BulkheadLayer {
    let bulkhead = BulkheadLayer::builder().max_concurrent_calls(CONCURRENCY);
    bulkhead
        .reject_when_full()
        .name("api")
        .build()
        .expect("valid")
}

fn context<In, Out>() -> ResilienceContext<In, Out> {
    // The clock starts a task that fires its timers. No timer is due here, so it need not run.
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let runtime = Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime starts")
    });
    let _entered = RUNTIME.enter();
    with_metrics(ResilienceContext::new(tick::Clock::new_tokio()))
}

#[cfg(feature = "metrics")]
fn with_metrics<In, Out>(context: ResilienceContext<In, Out>) -> ResilienceContext<In, Out> {
    use opentelemetry_sdk::metrics::SdkMeterProvider;
    static METERS: LazyLock<SdkMeterProvider> = LazyLock::new(SdkMeterProvider::default);
    context.use_metrics(&*METERS)
}

#[cfg(not(feature = "metrics"))]
fn with_metrics<In, Out>(context: ResilienceContext<In, Out>) -> ResilienceContext<In, Out> {
    context
}

fn recovery(has_failed: bool) -> RecoveryInfo {
    if has_failed {
        RecoveryInfo::retry()
    } else {
        RecoveryInfo::never()
    }
}

pub fn tower_client() -> MakeClient {
    let retry = RetryLayer::new(Retries(2));
    behind((retry, limit(), TimeoutLayer::new(clients::LIMIT)))
}

/// Bulkhead, retry, breaker and timeout. With `whole`, also a limit for the body.
pub fn tower_resilience_client(whole: bool) -> MakeClient {
    let retry = tower_resilience::retry::RetryLayer::builder()
        .max_attempts(3)
        .backoff(ExponentialRandomBackoff::new(BASE_DELAY, 0.5).expect("valid"))
        .retry_on_response(|response: &Response<_>| response.status().is_server_error());
    let breaker = CircuitBreakerLayer::builder().failure_classifier(has_failed);
    let timeout = TimeLimiterLayer::builder().timeout_duration(clients::LIMIT);
    let layers = (
        bulkhead(),
        retry.name("api").build(),
        breaker.name("api").build().expect("valid"),
        timeout.name("api").build(),
    );
    if whole {
        behind((body_timeout(), layers))
    } else {
        behind(layers)
    }
}

/// The same with seatbelt.
pub fn seatbelt_client(whole: bool) -> MakeClient {
    let layers = layer_fn(|inner| seatbelt(inner, |it| Some(Clone::clone(it)), has_failed));
    if whole {
        behind((body_timeout(), layers))
    } else {
        behind(layers)
    }
}

/// Puts retry, breaker and timeout around `inner`. seatbelt has no bulkhead, so the limit is
/// tower's.
pub fn seatbelt<S, In, Out>(
    inner: S,
    copy: impl Fn(&In) -> Option<In> + Send + Sync + 'static,
    has_failed: impl Fn(&Result<Out, BoxError>) -> bool + Copy + Send + Sync + 'static,
) -> impl Service<In, Response = Out, Error: Debug + Send, Future: Send> + Clone + Send + Sync
where
    S: Service<In, Response = Out, Error: Into<BoxError> + 'static, Future: Send>,
    S: Clone + Send + Sync + 'static,
    In: Send + 'static,
    Out: Send + 'static,
{
    let context = context();
    let retry = seatbelt::retry::Retry::layer("retry", &context)
        .clone_input_with(move |input, _| copy(input))
        .recovery_with(move |result, _| recovery(has_failed(result)))
        .max_retry_attempts(2)
        .base_delay(BASE_DELAY)
        .backoff(Backoff::Exponential);
    let breaker = seatbelt::breaker::Breaker::layer("breaker", &context)
        .recovery_with(move |result, _| recovery(has_failed(result)))
        .rejected_input_error(|_, _| BoxError::from("the circuit is open"));
    let timeout = seatbelt::timeout::Timeout::layer("timeout", &context)
        .timeout(clients::LIMIT)
        .timeout_error(|_| BoxError::from("timed out"));
    let errors = MapErrLayer::new(Into::<BoxError>::into);
    let layers = (
        (count("limit"), limit()),
        (count("retry"), retry),
        (count("breaker"), breaker),
        (count("timeout"), timeout),
        errors,
    );
    layers.layer(inner)
}

/// Neither crate limits a client's response body, so the limit is that of tower-http.
fn body_timeout() -> ResponseBodyTimeoutLayer {
    ResponseBodyTimeoutLayer::new(servers::LIMIT)
}

/// Neither crate has a trace. This reads or starts one with OpenTelemetry's propagator, and gives
/// it to the handler in the header and in the extensions, as ours does.
fn trace(mut request: Request) -> Request {
    let (propagator, ids) = (TraceContextPropagator::new(), RandomIdGenerator::default());
    let headers = HeaderExtractor(request.headers());
    let context = propagator.extract_with_context(&Context::new(), &headers);
    let remote = context.span().span_context().clone();
    let (id, flags) = if remote.is_valid() {
        (remote.trace_id(), remote.trace_flags())
    } else {
        (ids.new_trace_id(), TraceFlags::default())
    };
    let state = remote.trace_state().clone();
    let span = SpanContext::new(id, ids.new_span_id(), flags, false, state);
    let context = context.with_remote_span_context(span);
    propagator.inject_context(&context, &mut HeaderInjector(request.headers_mut()));
    request.extensions_mut().insert(context);
    request
}

/// The end of a request's time.
#[derive(Clone, Copy)]
struct Deadline(Instant);

/// Neither crate has a deadline. This reads one header, and gives the deadline to the handler.
fn deadline(mut request: Request) -> Request {
    let field = request.headers().get(DEADLINE_HEADER);
    let millis = field.and_then(|field| field.to_str().ok()?.parse().ok());
    let left = millis.map_or(servers::LIMIT, Duration::from_millis);
    let ends = Instant::now() + left.min(servers::LIMIT);
    request.extensions_mut().insert(Deadline(ends));
    request
}

fn remove_deadline(mut request: Request) -> Request {
    request.headers_mut().remove(DEADLINE_HEADER);
    request
}

/// One timer serves for both the deadline and the timeout.
fn time_left(request: &Request) -> Duration {
    let deadline = request.extensions().get();
    deadline.map_or(servers::LIMIT, |Deadline(ends)| *ends - Instant::now())
}

async fn unavailable<E>(_: E) -> StatusCode {
    StatusCode::SERVICE_UNAVAILABLE
}

pub fn tower_server() -> Router {
    let respond = HandleErrorLayer::<_, ()>::new(unavailable);
    let timeout = TimeoutLayer::new(servers::LIMIT);
    app().layer((respond, LoadShedLayer::new(), limit(), timeout))
}

/// The body gets no limit. `Stack::server` limits it only by a caller's deadline, and the measured
/// requests have none.
pub fn tower_resilience_server(case: Case) -> Router {
    let respond = HandleErrorLayer::<_, ()>::new(unavailable);
    let timeout = TimeLimiterLayer::builder().timeout_fn(time_left);
    let layers = (respond, bulkhead(), timeout.name("api").build());
    match case {
        Case::TwoLayers => app().layer(layers),
        Case::Default => {
            let read = MapRequestLayer::new(|request| remove_deadline(trace(request)));
            app().layer((read, layers))
        }
        Case::Deadline => {
            let read = MapRequestLayer::new(|request| deadline(trace(request)));
            app().layer((read, layers))
        }
    }
}

/// The same with seatbelt, and tower's limit.
pub fn seatbelt_server(case: Case) -> Router {
    let respond = HandleErrorLayer::<_, ()>::new(unavailable);
    let timeout = seatbelt::timeout::Timeout::layer("timeout", &context())
        .timeout(servers::LIMIT)
        .timeout_override(|request, _| Some(time_left(request)))
        .timeout_error(|_| BoxError::from("timed out"));
    // axum clones a layer, and this one is not `Clone`.
    let timeout = Arc::new(timeout);
    let timeout = layer_fn(move |inner| timeout.layer(inner));
    let errors = MapErrLayer::new(BoxError::from);
    let limit = (count("limit"), LoadShedLayer::new(), limit());
    let layers = (respond, limit, count("timeout"), timeout, errors);
    match case {
        Case::TwoLayers => app().layer(layers),
        Case::Default => {
            let read = MapRequestLayer::new(|request| remove_deadline(trace(request)));
            app().layer((read, layers))
        }
        Case::Deadline => {
            let read = MapRequestLayer::new(|request| deadline(trace(request)));
            app().layer((read, count("deadline"), layers))
        }
    }
}
