//! Fixtures: a source of leadership (`Seat`), a request with fields, and a probe below the layer.

use std::error::Error as _;
use std::fmt;
use std::sync::{Arc, Mutex};

use mainstay::context::Carrier as _;
use mainstay::coordination::{
    Clock, LeaderConfig, LeaderLayer, ManualClock, ManualSeat, NodeId, NotLeader, Timing,
    TimingConfig, TokioClock,
};
use mainstay::test_util::{Failed, Probe, Token, Watch};
use mainstay::{Error, Executed, Kind, error};
use test_support::{MS, Message, rejection};
use tower::{Layer, Service, ServiceBuilder, ServiceExt};

/// A ttl of one second, of which the last 100 ms are the margin.
pub(crate) fn timing() -> Timing {
    Timing::new(TimingConfig::default().ttl(1000 * MS).margin(100 * MS)).unwrap()
}

pub(crate) trait Stack:
    Service<Message, Response = Token, Error = Error<Failed>, Future: Send> + Clone + Send
{
}

impl<S> Stack for S where
    S: Service<Message, Response = Token, Error = Error<Failed>, Future: Send> + Clone + Send
{
}

/// A leader layer over a probe, with a record of all requests that reach the probe.
pub(crate) struct Fixture<S, T = ManualSeat> {
    pub(crate) seat: T,
    pub(crate) layer: LeaderLayer,
    pub(crate) service: S,
    pub(crate) watch: Watch,
    pub(crate) seen: Arc<Mutex<Vec<Message>>>,
}

/// Uses tokio's clock.
pub(crate) fn fixture() -> Fixture<impl Stack> {
    with(TokioClock::new(), LeaderConfig::default())
}

/// Uses a manual clock, which tokio's timers do not follow.
pub(crate) fn with_manual_clock(clock: &ManualClock) -> Fixture<impl Stack> {
    with(clock.clone(), LeaderConfig::default())
}

pub(crate) fn with(clock: impl Clock, config: LeaderConfig) -> Fixture<impl Stack> {
    let seat = ManualSeat::new(timing(), clock);
    let layer = LeaderLayer::new("orders", seat.clone(), config).unwrap();
    over(seat, layer)
}

/// Puts the layer over a probe. `seat` is returned unchanged.
pub(crate) fn over<T>(seat: T, layer: LeaderLayer) -> Fixture<impl Stack, T> {
    let probe = Probe::<Message>::default();
    let watch = probe.watch();
    let seen = Arc::<Mutex<Vec<Message>>>::default();
    let book = Arc::clone(&seen);
    let inner = ServiceBuilder::new()
        .map_request(move |request: Message| {
            let mut seen = request.clone();
            // Otherwise the log would keep the request alive.
            seen.detach::<Token>();
            book.lock().unwrap().push(seen);
            request
        })
        .layer(error::layer())
        .service(probe);
    Fixture {
        service: layer.layer(inner),
        seat,
        layer,
        watch,
        seen,
    }
}

impl<S: Stack, T> Fixture<S, T> {
    /// Creates a request that the probe counts.
    pub(crate) fn request(&self) -> Message {
        Message::default().holding(self.watch.request())
    }

    pub(crate) fn call(&self) -> impl Future<Output = Result<Token, Error<Failed>>> + use<S, T> {
        let (service, request) = (self.service.clone(), self.request());
        service.oneshot(request)
    }

    /// Calls the service now. It is always ready.
    pub(crate) fn begin(&self) -> S::Future {
        self.service.clone().call(self.request())
    }

    #[track_caller]
    pub(crate) fn assert_nothing_leaked(&self) {
        let alive = self.watch.alive();
        let left = (alive.requests(), alive.futures(), alive.readied());
        assert_eq!(left, (0, 0, 0), "requests, futures, readied");
        assert_eq!(self.watch.violations(), [""; 0]);
    }
}

/// Returns the kind, whether the request ran, and the leader.
#[track_caller]
pub(crate) fn rejection_details<T: fmt::Debug, E: fmt::Debug>(
    response: Result<T, Error<E>>,
) -> (Kind, Executed, Option<NodeId>) {
    let rejection = rejection(response);
    assert_eq!(rejection.layer(), "orders");
    let source = rejection
        .source()
        .and_then(|source| source.downcast_ref::<NotLeader>())
        .expect("the source of the rejection is a `NotLeader`");
    (rejection.kind(), rejection.executed(), source.leader())
}

pub(crate) const NOT_LEADER: (Kind, Executed, Option<NodeId>) =
    (Kind::NotLeader, Executed::No, None);
pub(crate) const LEADERSHIP_LOST: (Kind, Executed, Option<NodeId>) =
    (Kind::LeadershipLost, Executed::Unknown, None);
