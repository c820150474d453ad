//! Classifiers: they decide whether a result is a success or a failure of the service.
//!
//! Retry and breaker use the same classifier, so that they agree.

pub(crate) mod statuses;

use std::error::Error as StdError;
use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroU16;
use std::time::Duration;

use tower::BoxError;

use crate::error::{Class, Error, Executed, Kind, Rejection, StackError, boxed_rejection};

/// The meaning of a result for the health of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The service works.
    Success,
    /// The service failed.
    Failure(Failure),
    /// The result is neither: it is not counted and not retried.
    Ignored,
}

impl Outcome {
    /// Returns the failure, if there is one.
    pub const fn failure(self) -> Option<Failure> {
        match self {
            Self::Failure(failure) => Some(failure),
            Self::Success | Self::Ignored => None,
        }
    }
}

/// A failure, with the details that retry and breaker need.
#[derive(Clone, Copy, Debug, Eq)]
#[must_use]
pub struct Failure {
    transient: bool,
    symptom: Symptom,
    counted: bool,
    /// Set if the response may report the failure of an earlier call with the same idempotency key.
    old_key: Option<OldKey>,
    executed: Executed,
    pushback: Pushback,
    declined: Option<Declined>,
    /// The HTTP status or the gRPC code, for the status page.
    code: Option<NonZeroU16>,
}

/// The sign of a service that has too much work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symptom {
    None,
    Overload,
    Timeout,
}

/// The response to an idempotency key whose first request has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldKey {
    /// The stored error response.
    Replay,
    /// The 409 `outcome_unknown`. Such a failure is not counted while its key may be old.
    OutcomeUnknown,
}

/// The reason that a service gives for not starting a request.
///
/// It does not prove that the request has not run: a handler can forward the 429 of a later step,
/// after its first step has run. So the failure stays [`Executed::Unknown`], and a client decides
/// whether to trust it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Declined {
    /// The caller has exceeded a limit: a 429, or a 403 with a wait.
    RateLimit,
    /// The service has no capacity: a 529.
    Overload,
    /// The last request was never sent, but the client may have followed a redirect before it.
    NoConnection,
}

/// The service's instruction to its callers on when to retry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pushback {
    /// No instruction.
    #[default]
    None,
    /// Retry after this time, and not before.
    After(Duration),
    /// Do not retry this request.
    Never,
}

impl Failure {
    /// A failure after which a retry may succeed.
    pub const fn transient() -> Self {
        Self {
            transient: true,
            symptom: Symptom::None,
            counted: true,
            old_key: None,
            executed: Executed::Unknown,
            pushback: Pushback::None,
            declined: None,
            code: None,
        }
    }

    /// A failure of the service that would happen again. It is not retried, and a circuit breaker
    /// counts it. For a wrong request, use [`caller_mistake`](Self::caller_mistake).
    pub const fn permanent() -> Self {
        Self {
            transient: false,
            ..Self::transient()
        }
    }

    /// A request that a working service has rejected, such as a duplicate row or an unknown
    /// account. It is not retried, and a circuit breaker does not count it.
    pub const fn caller_mistake() -> Self {
        Self::permanent().with_counted(false)
    }

    /// A transient failure of an overloaded service. Retries wait longer.
    pub const fn overload() -> Self {
        Self {
            symptom: Symptom::Overload,
            ..Self::transient()
        }
    }

    /// Sets the service's instruction on when to retry.
    pub const fn with_pushback(mut self, pushback: Pushback) -> Self {
        self.pushback = pushback;
        self
    }

    /// Sets whether a circuit breaker counts the failure. Default: true.
    ///
    /// If one caller has used up its quota, the service still works for the others: the retry
    /// waits, and the circuit stays closed.
    pub const fn with_counted(mut self, counted: bool) -> Self {
        self.counted = counted;
        self.old_key = None;
        self
    }

    /// Sets whether the request can have run. Default: unknown.
    pub const fn with_executed(mut self, executed: Executed) -> Self {
        self.executed = executed;
        self.declined = None;
        self
    }

    pub(crate) const fn with_old_key(mut self, response: Option<OldKey>) -> Self {
        self.old_key = response;
        self
    }

    /// Returns the failure as it counts for a call whose idempotency key cannot be old.
    pub(crate) const fn with_new_key(self) -> Self {
        let is_unknown = matches!(self.old_key, Some(OldKey::OutcomeUnknown));
        self.with_counted(self.counted || is_unknown)
    }

    pub(crate) const fn is_from_earlier_call(self) -> bool {
        self.old_key.is_some()
    }

    pub(crate) const fn with_declined(mut self, declined: Option<Declined>) -> Self {
        self.declined = declined;
        self
    }

    /// Returns the service's reason for not starting the request. A classifier overrides it with
    /// [`with_executed`](Self::with_executed).
    pub(crate) const fn declined(self) -> Option<Declined> {
        self.declined
    }

    /// Records that a time limit has ended the attempt. An overload stays an overload.
    pub(crate) const fn with_timeout(mut self) -> Self {
        if !self.is_overload() {
            self.symptom = Symptom::Timeout;
        }
        self
    }

    pub(crate) const fn is_timeout(self) -> bool {
        matches!(self.symptom, Symptom::Timeout)
    }

    pub(crate) const fn with_code(mut self, code: u16) -> Self {
        self.code = NonZeroU16::new(code);
        self
    }

    pub(crate) const fn code(self) -> Option<NonZeroU16> {
        self.code
    }

    /// Returns true if a retry may succeed.
    pub const fn is_transient(self) -> bool {
        self.transient
    }

    /// Returns true if the service is overloaded.
    pub const fn is_overload(self) -> bool {
        matches!(self.symptom, Symptom::Overload)
    }

    /// Returns true if a circuit breaker counts the failure. A breaker still skips the replay of an
    /// earlier call's response, unless a classifier calls [`with_counted`](Self::with_counted).
    pub const fn is_counted(self) -> bool {
        self.counted
    }

    /// Returns whether the request can have run.
    pub const fn was_executed(self) -> Executed {
        self.executed
    }

    /// Returns the service's instruction on when to retry.
    pub const fn requested_pushback(self) -> Pushback {
        self.pushback
    }
}

/// Compares only the fields that a caller can set, so that a failure equals the one that a caller
/// builds.
impl PartialEq for Failure {
    fn eq(&self, other: &Self) -> bool {
        let parts = |it: &Self| (it.transient, it.is_overload(), it.counted, it.executed);
        parts(self) == parts(other) && self.pushback == other.pushback
    }
}

/// Decides whether a result is a success or a failure. A closure with the same signature is a
/// classifier.
///
/// It runs on every call, so it must be quick, and must not panic.
///
/// ```
/// use mainstay::{Classify, Failure, Outcome};
///
/// let by_status = |result: Result<&u16, &std::io::Error>| match result {
///     Ok(503) => Outcome::Failure(Failure::overload()),
///     Ok(400..500) => Outcome::Failure(Failure::caller_mistake()),
///     Ok(_) => Outcome::Success,
///     Err(_) => Outcome::Failure(Failure::transient()),
/// };
/// assert_eq!(by_status.classify(Ok(&200)), Outcome::Success);
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot classify `Result<&{Res}, &{Err}>`",
    note = "a classifier is a `Fn(Result<&Response, &Error>) -> mainstay::Outcome`; name the argument's type in the closure: `|result: Result<&Response, &Error>| ...`"
)]
pub trait Classify<Res, Err> {
    /// Returns the meaning of `result`.
    fn classify(&self, result: Result<&Res, &Err>) -> Outcome;

    /// Attaches a note to a response that can hold one. The retry layer notes why it did not retry.
    /// Default: does nothing.
    fn note<T: Clone + Send + Sync + 'static>(&self, _response: &mut Res, _note: T)
    where
        Self: Sized,
    {
    }

    /// Returns the HTTP status or the gRPC code of a response, for `failover_on` of a balancer.
    /// Default: `None`.
    fn response_status(&self, _response: &Res) -> Option<u16> {
        None
    }

    /// Returns true if a response reports an error even if it is a success of the service, as a 404
    /// does. A balancer does not take the short latency of such a response as a sign of a fast
    /// endpoint. Default: false.
    fn is_error_response(&self, _response: &Res) -> bool {
        false
    }

    /// Returns the failure with which a response is retried, if its HTTP status is in `statuses`.
    #[doc(hidden)]
    fn failure_if_listed(&self, _response: &Res, _statuses: &[u16]) -> Option<Failure> {
        None
    }

    /// If the outcome of a call is known only at the end of the response's body, ends the result of
    /// `open` then. Returns true if it will.
    #[doc(hidden)]
    fn count_later<L: Uncounted>(
        &self,
        _response: &mut Res,
        _open: impl FnOnce() -> Option<L>,
    ) -> bool
    where
        Self: Sized,
    {
        false
    }

    /// Returns the client's error inside an `Error<E>`, which has no bound on `E`.
    #[doc(hidden)]
    fn read_client_error<'e>(&self, _error: &'e Err) -> Option<&'e (dyn StdError + 'static)> {
        None
    }

    /// Warns if this classifier reads the errors of clients, but lacks support for this client.
    /// `name` is that of the layer.
    #[doc(hidden)]
    fn warn_of_unsupported_client(&self, _error: &Err, _name: &crate::value::Name) {}

    /// Returns true if a response of this process proves that its request had no effect.
    #[doc(hidden)]
    fn has_not_run(&self, _response: &Res) -> bool {
        false
    }

    /// Returns the client's error in a box, or else `error` as it is.
    #[doc(hidden)]
    fn box_client_error(&self, error: Err) -> Result<BoxError, Err> {
        Err(error)
    }
}

/// Forwards the methods of [`Classify`] to the field `0` of a wrapper. The wrapper reads either
/// responses or errors in its own way, and writes those methods itself.
macro_rules! forward_classify {
    (except responses: $res:ty, $err:ty) => {
        $crate::classify::forward_classify!(always: $res, $err);

        fn read_client_error<'e>(
            &self,
            error: &'e $err,
        ) -> Option<&'e (dyn std::error::Error + 'static)> {
            self.0.read_client_error(error)
        }

        fn box_client_error(&self, error: $err) -> Result<tower::BoxError, $err> {
            self.0.box_client_error(error)
        }
    };
    (except errors: $res:ty, $err:ty) => {
        $crate::classify::forward_classify!(always: $res, $err);

        fn note<T: Clone + Send + Sync + 'static>(&self, response: &mut $res, note: T) {
            self.0.note(response, note);
        }

        fn has_not_run(&self, response: &$res) -> bool {
            self.0.has_not_run(response)
        }

        fn response_status(&self, response: &$res) -> Option<u16> {
            self.0.response_status(response)
        }

        fn failure_if_listed(&self, response: &$res, statuses: &[u16]) -> Option<$crate::Failure> {
            self.0.failure_if_listed(response, statuses)
        }
    };
    (always: $res:ty, $err:ty) => {
        #[inline]
        fn classify(&self, result: Result<&$res, &$err>) -> $crate::Outcome {
            self.0.classify(result)
        }

        fn is_error_response(&self, response: &$res) -> bool {
            self.0.is_error_response(response)
        }

        #[inline]
        fn count_later<L: $crate::classify::Uncounted>(
            &self,
            response: &mut $res,
            open: impl FnOnce() -> Option<L>,
        ) -> bool {
            self.0.count_later(response, open)
        }

        fn warn_of_unsupported_client(&self, error: &$err, name: &$crate::Name) {
            self.0.warn_of_unsupported_client(error, name);
        }
    };
}

pub(crate) use forward_classify;

impl<F, Res, Err> Classify<Res, Err> for F
where
    F: Fn(Result<&Res, &Err>) -> Outcome,
{
    fn classify(&self, result: Result<&Res, &Err>) -> Outcome {
        self(result)
    }
}

/// A call that has its response headers, and is not counted yet.
#[doc(hidden)]
pub trait Uncounted: Send + 'static {
    /// Counts the call.
    fn end(self, outcome: Outcome);
}

/// The default classifier: every response is a success, every error a transient failure.
///
/// **For HTTP and gRPC make layers with `http(...)` and `grpc(...)` instead of `new(...)`**: their
/// classifiers read the status. The default classifier counts a 503 as a success. An event warns of
/// that once, if the response type is that of `http` or of reqwest.
///
/// Of the rejections only [`Kind::Timeout`], [`Kind::Injected`], [`Kind::SharedCallFailed`] and
/// [`Kind::SecondServiceFailed`] are failures of the service.
///
/// The others are [`Outcome::Ignored`], because the service did not cause them: a retry does not
/// spin against an open circuit or a full bulkhead, and a breaker does not count them. To retry
/// them too, classify them in a closure, and check
/// [`Rejection::executed`](crate::Rejection::executed) if a second execution would do harm.
#[derive(Clone, Copy, Debug, Default)]
pub struct ByError;

impl<Res, Err: StackError> Classify<Res, Err> for ByError {
    // Inlined, so that the check of the type's name costs nothing. Otherwise the four layers of
    // `benches/peers` take about 90 more instructions without LTO.
    #[inline]
    fn classify(&self, result: Result<&Res, &Err>) -> Outcome {
        warn_of_http::<Res>();
        match result {
            Ok(_) => Outcome::Success,
            Err(error) => of_error(error),
        }
    }
}

/// The classifier of `RetryLayer::retry_if` and `BreakerLayer::failure_if`. A predicate `P` decides
/// whether the service's own error `E` is a failure.
///
/// | Result | Outcome |
/// |---|---|
/// | an error for which the predicate returns true | a transient failure |
/// | any other error of the service | a success, because the service works |
/// | a response, or a rejection | the same as with [`ByError`]; the predicate is not called |
/// | a rejection in a boxed [`Error`] | a transient failure if [`ByError`] counts its kind, such as a timeout. Otherwise it is ignored. The predicate is not called |
pub struct ByPredicate<P, E> {
    is_failure: P,
    error: PhantomData<fn(&E)>,
}

impl<P, E> ByPredicate<P, E> {
    pub(crate) const fn new(is_failure: P) -> Self {
        Self {
            is_failure,
            error: PhantomData,
        }
    }
}

/// For layers above [`error::layer()`](crate::error::layer).
impl<Res, P: Fn(&E) -> bool, E> Classify<Res, Error<E>> for ByPredicate<P, E> {
    #[inline]
    fn classify(&self, result: Result<&Res, &Error<E>>) -> Outcome {
        let usual = ByError.classify(result);
        match result {
            Err(Error::Inner(error)) if !(self.is_failure)(error) => Outcome::Success,
            _ => usual,
        }
    }
}

/// For [`BoxError`], and for any other error type that holds rejections itself.
impl<Res, P: Fn(&E) -> bool, E: StackError> Classify<Res, E> for ByPredicate<P, E> {
    #[inline]
    fn classify(&self, result: Result<&Res, &E>) -> Outcome {
        let usual = ByError.classify(result);
        let Some(error) = result.err().filter(|error| error.rejection().is_none()) else {
            return usual;
        };
        // tower's `timeout` and `buffer` box an `Error<E>` together with its rejection. A service's
        // `?` does the same after its own work, so only the kind is read, and not `executed`.
        match boxed_rejection(error) {
            Some(rejection) if is_failure_of_service(rejection) => usual,
            Some(_) => Outcome::Ignored,
            None if (self.is_failure)(error) => usual,
            None => Outcome::Success,
        }
    }
}

/// Manual impl, because `E` need not be `Clone`.
impl<P: Clone, E> Clone for ByPredicate<P, E> {
    fn clone(&self) -> Self {
        Self::new(self.is_failure.clone())
    }
}

impl<P, E> fmt::Debug for ByPredicate<P, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByPredicate").finish_non_exhaustive()
    }
}

/// Logs once if [`ByError`] is used for HTTP responses, whose status it ignores. Errors cause the
/// warning too, because a client whose POSTs time out may never get a response.
#[cfg(feature = "tracing")]
#[inline]
fn warn_of_http<Res>() {
    if crate::guess::type_names::is_http_response::<Res>() {
        warn_of_layer_from_new();
    }
}

/// Logs once that a layer from `new` is used around HTTP.
#[cfg(feature = "tracing")]
pub(crate) fn warn_of_layer_from_new() {
    static WARNED: std::sync::Once = std::sync::Once::new();
    let mistake = "a layer from `new` does not read HTTP; create it with `::http`, or with `::grpc` \
        for tonic. For reqwest, use a `Stack`. By default, such a layer counts every HTTP response \
        as a success, and neither retries nor hedges a request that may have run";
    WARNED.call_once(|| crate::__log!(warn, target: "mainstay", "{mistake}"));
}

#[cfg(not(feature = "tracing"))]
pub(crate) const fn warn_of_layer_from_new() {}

#[cfg(not(feature = "tracing"))]
const fn warn_of_http<Res>() {}

/// Classifies an error as [`ByError`] does, for classifiers that differ only in responses.
pub fn of_error<E: StackError>(error: &E) -> Outcome {
    let Some(rejection) = error.rejection() else {
        return Outcome::Failure(Failure::transient());
    };
    if !is_failure_of_service(rejection) {
        return Outcome::Ignored;
    }
    Outcome::Failure(Failure::transient().with_executed(rejection.executed()))
}

/// Returns true if this kind of rejection shows that the service has failed.
fn is_failure_of_service(rejection: &Rejection) -> bool {
    match rejection.kind() {
        Kind::BodyFailed if rejection.is_of_response() => true,
        kind => kind.entry().class == Class::Failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify_rejection(kind: Kind, executed: Executed) -> Outcome {
        let error = Error::<()>::from(Rejection::new(kind, executed, "x".into()));
        ByError.classify(Err::<&(), _>(&error))
    }

    #[test]
    fn only_timeouts_among_rejections_are_failures() {
        let timeout = classify_rejection(Kind::Timeout, Executed::Unknown)
            .failure()
            .unwrap();
        assert!(timeout.is_transient() && !timeout.is_overload());
        assert_eq!(timeout.was_executed(), Executed::Unknown);
        for kind in [
            Kind::DeadlineExceeded,
            Kind::CircuitOpen,
            Kind::BulkheadFull,
            Kind::QueueTimeout,
            Kind::RateLimited,
            Kind::CostTooHigh,
            Kind::QuotaExhausted,
            Kind::Throttled,
            Kind::NotReady,
        ] {
            assert_eq!(
                classify_rejection(kind, Executed::No),
                Outcome::Ignored,
                "{kind:?}"
            );
        }
    }

    #[test]
    fn inner_errors_are_transient_failures() {
        let outcome = ByError.classify(Err::<&(), _>(&Error::Inner(1)));
        assert_eq!(outcome, Outcome::Failure(Failure::transient()));
        assert_eq!(ByError.classify(Ok::<_, &Error<()>>(&1)), Outcome::Success);
    }
}
