//! A fake lease server that responds to each request according to a script.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mainstay::coordination::protocol::Grant;
use mainstay::coordination::{
    AcquireError, Clock, ElectionConfig, FencingToken, LeaderElection, Leadership, LeaseStore,
    Moment, NodeId, RenewError, Safety, Timing, TimingConfig, TokioClock,
};
use test_support::{MS, SECOND};
use tokio::sync::Notify;
use tokio::task::consume_budget;
use tokio::time::{Instant, sleep};

use crate::fixtures::token;

/// tokio's timers have a resolution of one millisecond, and two of them may run in sequence.
pub(crate) const GRAIN: Duration = Duration::from_millis(2);

/// A ttl of 2 s, of which the last 200 ms are the margin.
pub(crate) fn timing() -> Timing {
    Timing::new(TimingConfig::default()).unwrap()
}

/// The response to one request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Behavior {
    /// Responds correctly.
    Serve,
    /// Responds correctly after this delay.
    Late(Duration),
    Hang,
    /// Never completes, and uses up tokio's cooperative budget at every poll.
    Spin,
    Panic,
    Taken(Option<NodeId>, Duration),
    Unavailable(Duration),
    /// Fails with an error that has this text as the source of its source.
    Fails(&'static str),
    Exhausted,
    /// Renews the lease, but returns an unknown result.
    Unknown,
    Lost,
    /// Returns a lease that has already ended.
    Spent,
    /// Returns a lease that ends just after the start of its margin.
    Short,
    /// Returns a lease that ends long after the ttl, and has no margin.
    Long,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    Acquire(Option<u64>),
    Granted(u64),
    Renew,
    Renewed,
    Release,
}

#[derive(Debug)]
pub(crate) struct Script {
    next: VecDeque<Behavior>,
    otherwise: Behavior,
}

impl Script {
    pub(crate) fn new() -> Self {
        Self {
            next: VecDeque::new(),
            otherwise: Behavior::Serve,
        }
    }

    fn next(&mut self) -> Behavior {
        self.next.pop_front().unwrap_or(self.otherwise)
    }

    pub(crate) fn once(&mut self, behavior: Behavior) -> &mut Self {
        self.next.push_back(behavior);
        self
    }

    pub(crate) fn otherwise(&mut self, behavior: Behavior) {
        self.otherwise = behavior;
    }
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) acquires: Script,
    pub(crate) renewals: Script,
    pub(crate) releases: Script,
    /// If true, the store always signals that the lease is free.
    pub(crate) hints: bool,
    pub(crate) log: Vec<(u128, Op)>,
    pub(crate) holder: Option<(NodeId, u64, Instant)>,
    pub(crate) high: u64,
    pub(crate) stores: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct LeaseServer {
    state: Arc<Mutex<State>>,
    freed: Arc<Notify>,
    start: Instant,
}

impl LeaseServer {
    pub(crate) fn new() -> Self {
        let state = State {
            acquires: Script::new(),
            renewals: Script::new(),
            releases: Script::new(),
            hints: false,
            log: Vec::new(),
            holder: None,
            high: 0,
            stores: 0,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            freed: Arc::default(),
            start: Instant::now(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn store(&self, node: u32, clock: impl Clock) -> Store {
        self.state().stores += 1;
        Store {
            server: self.clone(),
            node: NodeId(node),
            clock: Arc::new(clock),
            token: None,
        }
    }

    pub(crate) fn log(&self) -> Vec<Op> {
        self.state().log.iter().map(|(_, op)| *op).collect()
    }

    pub(crate) fn times(&self, op: impl Fn(Op) -> bool) -> Vec<u128> {
        let state = self.state();
        let found = state.log.iter().filter(|(_, logged)| op(*logged));
        found.map(|(at, _)| *at).collect()
    }

    pub(crate) fn request_count(&self) -> usize {
        self.times(|op| matches!(op, Op::Acquire(_))).len()
    }

    pub(crate) fn released(&self) -> Vec<u128> {
        self.times(|op| op == Op::Release)
    }

    pub(crate) fn is_held(&self) -> bool {
        let holder = self.state().holder;
        holder.is_some_and(|(_, _, until)| Instant::now() < until)
    }

    fn note(&self, op: Op) {
        let at = self.start.elapsed().as_millis();
        self.state().log.push((at, op));
    }
}

/// The lease store of one node.
#[derive(Debug)]
pub(crate) struct Store {
    server: LeaseServer,
    node: NodeId,
    clock: Arc<dyn Clock>,
    token: Option<u64>,
}

impl Drop for Store {
    fn drop(&mut self) {
        self.server.state().stores -= 1;
    }
}

impl Store {
    fn grant(number: u64, requested: Moment) -> Grant {
        let ends = requested.after(timing().ttl());
        Grant {
            token: token(number),
            usable_until: ends.before(timing().margin()),
            ends,
        }
    }

    fn take(&mut self, floor: Option<u64>) -> Result<u64, AcquireError> {
        let now = Instant::now();
        let mut state = self.server.state();
        if let Some((leader, _, until)) = state.holder
            && leader != self.node
            && now < until
        {
            let retry = until - now;
            let leader = Some(leader);
            return Err(AcquireError::Taken { leader, retry });
        }
        let highest = state.high.max(floor.unwrap_or(0));
        let number = highest.checked_add(1).ok_or(AcquireError::Exhausted)?;
        state.high = number;
        state.holder = Some((self.node, number, now + timing().held()));
        self.token = Some(number);
        Ok(number)
    }

    fn keep(&mut self) -> Result<u64, RenewError> {
        let now = Instant::now();
        let mut state = self.server.state();
        match (&mut state.holder, self.token) {
            (Some((node, number, until)), Some(mine))
                if *node == self.node && *number == mine && now < *until =>
            {
                *until = now + timing().held();
                Ok(mine)
            }
            _ => Err(RenewError::Lost),
        }
    }
}

impl Behavior {
    fn adjust(self, grant: Grant) -> Grant {
        let ends = match self {
            Self::Spent => grant.ends.before(timing().ttl()),
            Self::Short => {
                let requested = grant.ends.before(timing().ttl());
                requested.after(timing().margin()).after(MS)
            }
            Self::Long => grant.ends.after(60 * SECOND),
            _ => return grant,
        };
        let usable_until = match self {
            Self::Long => ends,
            _ => ends.before(timing().margin()),
        };
        Grant {
            usable_until,
            ends,
            ..grant
        }
    }
}

fn failure(cause: &'static str) -> Arc<dyn std::error::Error + Send + Sync> {
    Arc::new(mainstay::coordination::Unsealed::Failed(cause.into()))
}

async fn act(behavior: Behavior) {
    match behavior {
        Behavior::Late(wait) => sleep(wait).await,
        Behavior::Hang => pending().await,
        Behavior::Spin => loop {
            consume_budget().await;
        },
        Behavior::Panic => panic!("ordered by the script"),
        _ => {}
    }
}

impl LeaseStore for Store {
    const SAFETY: Safety = Safety::Fenced;

    fn timing(&self) -> Timing {
        timing()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    async fn acquire(&mut self, floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        let (floor, requested) = (floor.map(FencingToken::number), self.clock.now());
        self.server.note(Op::Acquire(floor));
        let behavior = self.server.state().acquires.next();
        match behavior {
            Behavior::Taken(leader, retry) => return Err(AcquireError::Taken { leader, retry }),
            Behavior::Unavailable(retry) => {
                let source = None;
                return Err(AcquireError::Unavailable { retry, source });
            }
            Behavior::Fails(cause) => {
                let (retry, source) = (MS, Some(failure(cause)));
                return Err(AcquireError::Unavailable { retry, source });
            }
            Behavior::Exhausted => return Err(AcquireError::Exhausted),
            _ => {}
        }
        // The lease may be granted before the response arrives, or without any response.
        let taken = self.take(floor);
        act(behavior).await;
        let number = taken?;
        self.server.note(Op::Granted(number));
        Ok(behavior.adjust(Self::grant(number, requested)))
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        let requested = self.clock.now();
        self.server.note(Op::Renew);
        let behavior = self.server.state().renewals.next();
        act(behavior).await;
        match behavior {
            Behavior::Unknown => Err(RenewError::Unknown { source: None }),
            Behavior::Fails(cause) => Err(RenewError::Unknown {
                source: Some(failure(cause)),
            }),
            Behavior::Lost => Err(RenewError::Lost),
            _ => {
                let number = self.keep()?;
                self.server.note(Op::Renewed);
                Ok(behavior.adjust(Self::grant(number, requested)))
            }
        }
    }

    async fn release(&mut self) {
        self.server.note(Op::Release);
        self.token = None;
        let behavior = self.server.state().releases.next();
        act(behavior).await;
        let mut state = self.server.state();
        if state.holder.is_some_and(|(node, _, _)| node == self.node) {
            state.holder = None;
            drop(state);
            self.server.freed.notify_waiters();
        }
    }

    async fn freed(&mut self) {
        if !self.server.state().hints {
            self.server.freed.notified().await;
        }
    }
}

/// Creates the election of node 1, with tokio's clock.
pub(crate) fn election() -> (LeaderElection, LeaseServer) {
    let server = LeaseServer::new();
    let store = server.store(1, TokioClock::new());
    let election = LeaderElection::new("billing", store, ElectionConfig::default());
    (election.unwrap(), server)
}

/// Lets the driver run, and advances the clock a little.
pub(crate) async fn settle() {
    sleep(MS).await;
}

/// Returns the name of the state.
pub(crate) fn state_name(leadership: &Leadership) -> &'static str {
    match leadership {
        Leadership::Follower { .. } => "follower",
        Leadership::Elected(_) => "elected",
        Leadership::AtRisk(_) => "at risk",
        Leadership::Expiring(_) => "expiring",
        Leadership::Lost(_) => "lost",
        _ => "unknown",
    }
}

/// Records every change of state with its time.
pub(crate) fn changes(election: &LeaderElection) -> Arc<Mutex<Vec<(u128, &'static str)>>> {
    let changes = Arc::<Mutex<Vec<_>>>::default();
    let (mut watch, seen, start) = (election.watch(), Arc::clone(&changes), Instant::now());
    tokio::spawn(async move {
        while let Some(leadership) = watch.changed().await {
            let change = (start.elapsed().as_millis(), state_name(leadership));
            seen.lock().unwrap().push(change);
        }
        let end = (start.elapsed().as_millis(), "ended");
        seen.lock().unwrap().push(end);
    });
    changes
}
