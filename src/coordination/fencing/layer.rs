//! The fencing layer, its settings and its metrics.

use std::sync::Arc;

use tower::Layer;

use crate::coordination::gate::Overlap;
use crate::coordination::{FencingGate, FencingToken, Stale};
use crate::error::Kind;
use crate::sync::Lock;
use crate::telemetry::{Calls, Counter, Gauge, Histogram, Labels, Metered, event};
use crate::value::Name;

use super::{Fencing, TokenField};

/// Puts a [`FencingGate`] in front of a service. Each request carries the token of the leader that
/// sent it, and is rejected if that leader's term is over. Creates [`Fencing`] services.
///
/// Use it on the side of the resource, around the handlers that a leader writes to.
///
/// Do **not** use it on the leader's side instead. A leader that was suspended does not know that
/// its term is over.
///
/// ```
/// use http::{Request, Response};
/// use mainstay::coordination::{FencingGate, FencingLayer, FencingToken, Permit};
/// use mainstay::{Kind, StackError};
/// use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let gate = FencingGate::in_memory(None); // `durable`, where the resource outlives the process
/// let mut ledger = ServiceBuilder::new()
///     .layer(FencingLayer::new("ledger", gate))
///     .service_fn(|request: Request<()>| async move {
///         let permit = request.extensions().get::<Permit>();
///         let term = permit.ok_or("no permit")?.token();
///         Ok::<_, BoxError>(Response::new(term)) // for `UPDATE .. WHERE term <= $1`
///     });
///
/// let with_token = |number: u64| {
///     let mut request = Request::new(());
///     FencingToken::from_number(number).into_iter().for_each(|token| token.write(&mut request));
///     request
/// };
/// let response = ledger.ready().await?.call(with_token(2)).await?;
/// assert_eq!(u64::from(response.into_body()), 2);
///
/// let error = ledger.ready().await?.call(with_token(1)).await.unwrap_err();
/// assert_eq!(error.rejection().map(|rejection| rejection.kind()), Some(Kind::StaleToken));
/// # Ok(())
/// # }
/// ```
///
/// # A new term
/// The first request of a term seals the gate. From its first poll, requests with older tokens are
/// rejected. It runs once its term is recorded and every older request has ended.
///
/// A new leader can therefore read first and write later: no older write arrives in between, and no
/// separate call to seal is needed. [`beside_older`](Self::beside_older) turns this off.
///
/// The wait has no time limit, because the only safe way to shorten it is to end the older
/// requests. Put a timeout or a deadline above this layer. It ends both the waiting and the running
/// calls. If a layer detaches its calls, as `idempotency` does, put the timeout below that layer.
/// Above it, the timeout would end nothing.
///
/// # What a permit covers
/// A permit is held from before the service is called until the service's future has been dropped.
/// That is after a response, an error or a panic, or when the caller goes away.
///
/// **If the caller goes away, the handler's future is dropped with its effects half done.** Work
/// that the handler started elsewhere continues without a permit, for example a database statement,
/// a task or a blocking thread. To prevent this, choose one of two ways:
///
/// - Let that work keep a clone of the [`Permit`](crate::coordination::Permit), which is attached
///   to the request ([`TokenField`]).
/// - Let the handler run to its end in a task of its own above this layer, as the `idempotency`
///   layer does.
///
/// The permit is not held while the response body is sent. Complete all guarded writes before you
/// return the response.
///
/// The layer protects the resource only from requests that go through it, in this process. If the
/// storage can compare tokens itself (`WHERE term <= $1`), let it do so with the permit's token.
/// This also stops late work that has no permit.
///
/// # Rejections
/// | Kind | Executed | When |
/// |---|---|---|
/// | [`StaleToken`](Kind::StaleToken) | `No` | a later term has begun; the source is a [`Stale`] with the highest token seen |
/// | [`TokenMissing`](Kind::TokenMissing) | `No` | the request has no token, and [`on_missing`](Self::on_missing) is [`OnMissing::Refuse`] |
/// | [`TokenMalformed`](Kind::TokenMalformed) | `No` | the token is not a number from 1 to 2⁶⁴ − 1 in plain digits, or there are two tokens |
/// | [`TermUnrecorded`](Kind::TermUnrecorded) | `No` | the store of the gate failed; the source is its [`StoreError`](crate::coordination::StoreError) |
///
/// None of them is retried by default, and sending a stale token again cannot succeed. Over HTTP
/// and gRPC, the response carries the highest token in [`Stale::FIELD`].
///
/// If the store fails, the layer logs the error of the operating system, or the kind of another I/O
/// error. It leaves out the texts of your own [`TokenStore`](crate::coordination::TokenStore),
/// because they can contain a password or a row. The source of the rejection has these texts.
///
/// # Anti-patterns
/// - Accepting tokens from unauthenticated clients. The largest possible token locks out every
///   leader, permanently if the gate is durable. Authenticate above this layer.
/// - Retrying a request after an election with its old token. Read the token below the retry layer.
/// - Letting an admitted request wait for a request of a later term. Neither can end.
///
/// # In a stack
/// Put it directly above `error::layer()`, below all layers that limit, time out or detach calls. A
/// permit is then held exactly as long as the handler runs. The inner service must be [`Clone`],
/// because a waiting call keeps the instance that was made ready.
#[derive(Clone, Debug)]
pub struct FencingLayer<T = TokenField> {
    gate: FencingGate,
    shared: Arc<Shared>,
    rules: AdmissionRules,
    extractor: T,
}

/// What to do with a request that has no token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnMissing {
    /// Reject the request. This is the default.
    #[default]
    Refuse,
    /// Forward the request and count it. It holds no permit, so a seal does not wait for it. Use
    /// this for reads, and while you change clients to send tokens.
    Pass,
}

/// The rules by which a layer admits requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct AdmissionRules {
    pub(super) on_missing: OnMissing,
    pub(super) overlap: Overlap,
}

/// State that the services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    calls: Calls,
    pub(super) in_flight: Gauge,
    pub(super) waiting: Gauge,
    pub(super) waited: Histogram,
    pub(super) unfenced: Counter,
    /// The highest token seen when a stale token was last logged.
    last_logged: Lock<Option<FencingToken>>,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Shared {
    pub(super) fn name(&self) -> Name {
        self.calls.labels().name()
    }

    /// Logs the first stale token after each new term. Later ones are only counted.
    pub(super) fn log_stale(&self, stale: Stale) {
        let before = self.last_logged.lock().replace(stale.high());
        if before != Some(stale.high()) {
            let labels = self.calls.labels();
            event(labels, "stale token rejected", format_args!("{stale}"));
        }
    }
}

impl FencingLayer {
    /// Puts `gate` in front of a service. `name` names the layer in metrics, events and rejections.
    /// Keep a clone of the gate to seal it or to read its state.
    pub fn new(name: impl Into<Name>, gate: FencingGate) -> Self {
        let labels = Labels::new("fencing", name.into());
        let kinds = [
            Kind::StaleToken,
            Kind::TokenMissing,
            Kind::TokenMalformed,
            Kind::TermUnrecorded,
        ];
        let shared = Shared {
            in_flight: labels.gauge(
                "mainstay_fencing_in_flight",
                "Calls that run with a fencing token.",
            ),
            waiting: labels.gauge(
                "mainstay_fencing_waiting",
                "Calls of a new term that wait for those of the old one.",
            ),
            waited: labels.histogram(
                "mainstay_fencing_wait_seconds",
                "Time that calls of a new term waited for those of the old one.",
            ),
            unfenced: labels.counter(
                "mainstay_fencing_unfenced_total",
                "Calls that were admitted without a fencing token.",
            ),
            calls: Calls::new(labels, &kinds),
            last_logged: Lock::new(None),
        };
        Self {
            gate,
            shared: Arc::new(shared),
            rules: AdmissionRules {
                on_missing: OnMissing::Refuse,
                overlap: Overlap::Forbidden,
            },
            extractor: TokenField,
        }
    }
}

impl<T> FencingLayer<T> {
    /// Sets the token extractor, which reads the token of a request. Default: [`TokenField`].
    #[must_use]
    pub fn bearer<U>(self, extractor: U) -> FencingLayer<U> {
        FencingLayer {
            gate: self.gate,
            shared: self.shared,
            rules: self.rules,
            extractor,
        }
    }

    /// Sets what to do with a request that has no token. Default: [`OnMissing::Refuse`].
    #[must_use]
    pub const fn on_missing(mut self, on_missing: OnMissing) -> Self {
        self.rules.on_missing = on_missing;
        self
    }

    /// Admits the first requests of a term while older requests are still running. By default they
    /// wait.
    ///
    /// Use it if leaders [`seal`](FencingGate::seal) the gate themselves before they read, or if
    /// the resource compares tokens at every write.
    #[must_use]
    pub const fn beside_older(mut self) -> Self {
        self.rules.overlap = Overlap::Allowed;
        self
    }
}

impl<S, T: Clone> Layer<S> for FencingLayer<T> {
    type Service = Fencing<S, T>;

    fn layer(&self, inner: S) -> Self::Service {
        Fencing::new(
            inner,
            self.gate.clone(),
            Arc::clone(&self.shared),
            self.rules,
            self.extractor.clone(),
        )
    }
}
