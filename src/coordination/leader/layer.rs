//! The leader layer, its handle, and the source of the leadership state.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use tower::Layer;

use crate::coordination::{Leadership, LeadershipWatch, NodeId, NotLeader, Term, Timing};
use crate::error::{ConfigError, Executed, Kind, Rejection};
use crate::layer::{LayerControl, LayerStats, Validate, handle};
use crate::sync::{Settings, Toggle};
use crate::telemetry::{CallGuard, Calls, Labels, Metered, Recurring};
use crate::time::Instant;
use crate::time::Rounded;
use crate::value::Name;

use super::{LeaderConfig, LeaderOnly};

/// Forwards requests only while this node leads, and stops them when its term ends. Creates
/// [`LeaderOnly`] services.
///
/// Use it around the handlers of a service that runs on every node but must act on one node only.
///
/// **The layer does not campaign.** Without a campaign, it rejects every request. Keep one running,
/// as in `shutdown.leader(&election, |_term| std::future::pending::<()>())`.
///
/// Do **not** use it instead of a [`FencingLayer`](crate::coordination::FencingLayer) in front of
/// the resource. A write that a handler sent before its term ended can still arrive later.
///
/// ```
/// use http::{Request, Response};
/// use mainstay::coordination::{FencingToken, LeaderConfig, LeaderLayer, NodeId, NotLeader};
/// # use mainstay::coordination::{ManualSeat, Timing, TimingConfig, TokioClock};
/// use mainstay::{Kind, StackError};
/// use std::error::Error;
/// use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), BoxError> {
/// # let seat = ManualSeat::new(Timing::new(TimingConfig::default())?, TokioClock::new());
/// # let watch = seat.clone();
/// // let watch = election.watch();
/// let mut orders = ServiceBuilder::new()
///     .layer(LeaderLayer::new("orders", watch, LeaderConfig::default())?)
///     .service_fn(|request: Request<()>| async move {
///         let token = request.extensions().get::<FencingToken>();
///         let token = u64::from(token.ok_or("no token")?);
///         Ok::<_, BoxError>(Response::new(token)) // send it with every write
///     });
///
/// # seat.follow(Some(NodeId(2)));
/// let error = orders.ready().await?.call(Request::new(())).await.unwrap_err();
/// let rejection = error.rejection().ok_or("another error")?;
/// assert_eq!(rejection.kind(), Kind::NotLeader);
/// let hint: Option<&NotLeader> = rejection.source().and_then(|source| source.downcast_ref());
/// assert_eq!(hint.and_then(NotLeader::leader), Some(NodeId(2)));
///
/// # seat.lead(FencingToken::FIRST);
/// // let guard = election.campaign().await?;
/// assert_eq!(orders.ready().await?.call(Request::new(())).await?.into_body(), 1);
/// # Ok(())
/// # }
/// ```
///
/// # A route for the leader
/// `http::route` adapts the layer to axum, and turns the rejection on the other nodes into a 503.
/// There is no `LeaderLayer::http`: the layer does not read responses, so `new` works for every
/// protocol.
///
/// The task that this program passes to `Shutdown::leader` never returns, so the node keeps the
/// lease. The example also needs the feature `shutdown`, axum 0.8 and tower 0.5. Add the routes
/// that every node serves, such as health checks, after `route_layer`.
///
/// ```no_run
/// use axum::{Router, routing::post};
/// use mainstay::coordination::{LeaderConfig, LeaderElection, LeaderLayer};
/// use mainstay::http::route;
/// use mainstay::shutdown::{Shutdown, ShutdownConfig};
/// use std::future::pending;
///
/// fn app(election: &LeaderElection) -> Result<Router, mainstay::ConfigError> {
///     let leader = LeaderLayer::new("orders", election.watch(), LeaderConfig::default())?;
///     Ok(Router::new().route("/orders", post(async || "booked")).route_layer(route(leader)))
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), tower::BoxError> {
///     let election = LeaderElection::in_folder("orders", "/var/lib/shop")?;
///     let app = app(&election)?;
///     let address = std::env::var("ADDRESS")?; // such as 0.0.0.0:3000
///     let listener = tokio::net::TcpListener::bind(address).await?;
///     Shutdown::new(ShutdownConfig::default())?
///         .server("http", |stop| axum::serve(listener, app).with_graceful_shutdown(stop))
///         .leader(&election, |_term| pending::<()>()) // campaigns, also after a lost term
///         .run()
///         .await?;
///     Ok(())
/// }
/// ```
///
/// A handler gets the fencing token as `Extension<FencingToken>`. If the term ends while the
/// handler runs, the handler is dropped, and the client gets a 504.
///
/// # How a call is handled
/// `poll_ready` always succeeds. The layer asks the [`Seat`] in `call` whether this node leads.
///
/// - If this node does not lead, the call is rejected at once.
/// - If it leads, the call is registered as work of the [`Term`](crate::coordination::Term) before
///   the inner service is polled for readiness.
/// - The call is polled only while the term is valid. When the term ends, the call is dropped.
/// - A leader that resigns releases its lease after the call has ended.
/// - A response that arrives after the end of the term is rejected, because the data may be
///   outdated. An error of the inner service passes through.
///
/// The layer writes the number of the term into the field
/// [`fencing-token`](crate::coordination::FencingToken::FIELD) of the request. It replaces any
/// value that the client sent. It also attaches the
/// [`FencingToken`](crate::coordination::FencingToken) and the [`Term`](crate::coordination::Term)
/// to the request. A handler can run spawned work under that `Term`.
///
/// # Limits
/// Dropping a handler's future does not stop messages it has sent, tasks it has spawned or work on
/// other threads. A response body that is still being sent is not stopped either. If such work has
/// effects, [run](crate::coordination::Term::run) it under the term, and put a gate in front of the
/// resource.
///
/// The layer does not forward requests to the leader. A client, or a proxy in front of the nodes,
/// can do so with the [`NotLeader`] hint.
///
/// # Rejections
/// | Kind | Executed | When |
/// |---|---|---|
/// | [`NotLeader`](Kind::NotLeader) | `No` | this node does not lead, less than [`min_remaining`](LeaderConfig::min_remaining) is left, or the term ended before the inner service was ready |
/// | [`LeadershipLost`](Kind::LeadershipLost) | `Unknown` | the term ended while the call was running |
/// | [`LeadershipLost`](Kind::LeadershipLost) | `Yes` | the inner service responded after the end of the term |
///
/// The source of each rejection is a [`NotLeader`]. It names the leader if this node learned it in
/// a campaign. Over HTTP and gRPC, the response carries the leader in [`NotLeader::FIELD`].
///
/// # Anti-patterns
/// - Resigning inside a call and waiting for the result. The call is work of the term, so it is
///   dropped first.
/// - Keeping the future of a call without polling it. The next leader has to wait for it until the
///   lease ends.
/// - Using the layer for endless streams. A call is bound to the term only until the response
///   headers are ready.
///
/// # Off switch
/// [`LeaderConfig::enabled`] turns the layer off while it is in use. **Followers then write too.**
///
/// # In a stack
/// Order on a server: respond, trace, deadline, bulkhead, timeout, idempotency, leader,
/// `error::layer()`, handler.
///
/// Put the leader layer below idempotency:
///
/// - A key is free again after a follower rejected its request.
/// - If the nodes share a store, the next leader does not run an interrupted request again.
/// - A handler that continues without its caller still ends with the term.
///
/// Put it below every layer that waits, so that leadership is checked last.
///
/// All services made by one layer value and its clones share the [`Seat`], the settings and the
/// metrics.
#[derive(Clone, Debug)]
pub struct LeaderLayer {
    shared: Arc<Shared>,
}

/// State that the services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    calls: Calls,
    pub(super) leadership: Box<dyn Seat>,
    /// The `enabled` setting. Stored separately, so that a rejected call needs no extra locked
    /// operation to read it.
    pub(super) switch: Toggle,
    settings: Settings<LeaderConfig>,
    short_term_log: Recurring,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Shared {
    /// Returns true if a call may start when `left` remains of the term.
    pub(super) fn may_start(&self, left: Duration) -> bool {
        !left.is_zero() && left >= self.settings.get().min_remaining
    }

    /// Logs a call that the leader rejects because only `left` remains of its term. Other
    /// rejections of this kind are routine.
    #[cold]
    pub(super) fn log_short_term(&self, left: Duration) {
        if left.is_zero() {
            return;
        }
        let explain = || {
            format!(
                "this node leads, but only {} of its term remain; `min_remaining` is {}",
                Rounded(left),
                Rounded(self.settings.get().min_remaining)
            )
        };
        let kind = Kind::NotLeader.label();
        self.short_term_log
            .report(self.calls.labels(), Calls::REJECTS, kind, &explain);
    }
}

/// Counts a rejection and creates it, with the current leader in its source.
pub(super) fn reject(
    call_guard: &mut CallGuard<Shared>,
    kind: Kind,
    executed: Executed,
) -> Rejection {
    let hint = NotLeader::new(call_guard.leadership.leader());
    call_guard
        .reject(kind, executed)
        .with_source(Arc::new(hint))
}

impl LeaderLayer {
    /// Forwards calls while `seat` reports that this node leads. Pass the
    /// [`watch`](crate::coordination::LeaderElection::watch) of an election as `seat`. `name` names
    /// the layer in metrics, events and rejections.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(
        name: impl Into<Name>,
        seat: impl Seat,
        config: impl Into<LeaderConfig>,
    ) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate(&seat.timing())?;
        let labels = Labels::new("leader", name.into());
        let shared = Shared {
            short_term_log: Recurring::default(),
            calls: Calls::new(labels, &[Kind::NotLeader, Kind::LeadershipLost]),
            leadership: Box::new(seat),
            switch: Toggle::new(config.enabled),
            settings: Settings::new(config),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Returns a handle that changes the settings of all services of this layer, existing and
    /// future.
    pub fn handle(&self) -> LeaderHandle {
        LeaderHandle {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S> Layer<S> for LeaderLayer {
    type Service = LeaderOnly<S>;

    fn layer(&self, inner: S) -> Self::Service {
        LeaderOnly::new(inner, Arc::clone(&self.shared))
    }
}

handle! {
    /// Reads and changes the settings of a [`LeaderLayer`] while it is in use.
    pub struct LeaderHandle(Arc<Shared>);

    /// Replaces the settings. Calls that are running are not affected.
    pub fn reconfigure(LeaderConfig);
}

impl LayerControl for LeaderHandle {
    type Config = LeaderConfig;

    const VALIDATE: Validate<LeaderConfig> = |_| Ok(());

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> LeaderConfig {
        // Report the value that calls use. After two concurrent changes, `settings` may hold
        // another one.
        let enabled = self.shared.switch.is_on();
        LeaderConfig::clone(&self.shared.settings.get()).enabled(enabled)
    }

    fn apply(&self, config: LeaderConfig) {
        self.shared.settings.set(config.clone());
        self.shared.switch.turn(config.enabled);
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        // The term belongs to the election, not to the layer.
        true
    }

    fn is_degraded(&self) -> bool {
        // Most nodes are followers, which is healthy.
        false
    }

    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let term = self.shared.leadership.term().filter(Term::is_valid);
        let term = term.map(|term| term.token().number());
        let leader = self.shared.leadership.leader().map(|node| node.0);
        let text = match (term, leader) {
            (Some(term), _) => format!("this node, term {term}"),
            (None, Some(leader)) => format!("node {leader}"),
            (None, None) => "not known".to_owned(),
        };
        let stats = LayerStats::new("leader", text)
            .note(!self.config().enabled, "; off: every node runs requests")
            .value("leads", term.is_some());
        Some(stats.value("term", term).value("leader", leader))
    }

    fn check(&self, config: &LeaderConfig) -> Result<(), ConfigError> {
        config.validate(&self.shared.leadership.timing())
    }
}

/// A source of the leadership state: reports whether this node leads. The leader layer reads it for
/// every call, so an implementation must not allocate or block.
pub trait Seat: Debug + Send + Sync + 'static {
    /// Returns the term in which this node leads, or `None` if it does not lead. The term may
    /// already have ended: [`Term::is_valid`] checks it.
    fn term(&self) -> Option<Term>;

    /// Returns the leader if it is another node and known. This is a hint and may be outdated.
    fn leader(&self) -> Option<NodeId>;

    /// Returns the timing settings of the election's leases.
    fn timing(&self) -> Timing;
}

/// The leadership state of an election, from
/// [`LeaderElection::watch`](crate::coordination::LeaderElection::watch). A layer with this watch
/// does not keep the election running. After the election has ended, the node counts as a follower.
impl Seat for LeadershipWatch {
    fn term(&self) -> Option<Term> {
        self.peek().term().cloned()
    }

    fn leader(&self) -> Option<NodeId> {
        match &*self.peek() {
            Leadership::Follower { leader } => *leader,
            _ => None,
        }
    }

    fn timing(&self) -> Timing {
        self.timing()
    }
}
