//! A scenario as plain data. All times are in seconds.

use std::fmt;

/// The callers, the service, and the trouble that it has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Traffic {
    pub(crate) clients: u32,
    pub(crate) arrivals: Arrivals,
    /// The time in which calls arrive. A batch takes about as long if all goes well.
    pub(crate) seconds: f64,
    /// The time before that, with a healthy service. Its calls are not compared.
    pub(crate) warm_up: f64,
    pub(crate) patience: Patience,
    /// The limit of one attempt, in every stack.
    pub(crate) timeout: f64,
    /// The share of the calls that are not safe to send twice.
    pub(crate) posts: f64,
    /// The mean duration of a success.
    pub(crate) takes: f64,
    /// True for exponential durations. Otherwise they are uniform, from half to 1.5 times the mean.
    pub(crate) has_tail: bool,
    /// The share of the calls that are long, and their mean duration.
    pub(crate) long: (f64, f64),
    pub(crate) capacity: Option<Capacity>,
    pub(crate) rate_limit: Option<RateLimit>,
    pub(crate) failure: Failure,
    /// The share of the requests that fail by chance.
    pub(crate) random_failures: f64,
    /// The share of the calls that fail in every attempt.
    pub(crate) bad_items: f64,
    pub(crate) incident: Option<Incident>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrivals {
    /// Independent calls, at this rate a second for all clients together.
    Steady(f64),
    /// Each client starts this number of calls at once, at this interval.
    Bursts { calls: u32, every: f64 },
    /// Each client has workers, which take its next item when a call ends.
    Batch { workers: u32, items: u32 },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    Unlimited,
    /// All callers have this deadline, which the layers can read.
    Deadline(f64),
    /// A share of the callers drops the call after some time.
    Leave {
        share: f64,
        after: f64,
    },
}

/// The limit of the requests that the service handles at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) workers: u32,
    /// The service responds with 503 if its queue is full.
    pub(crate) queue: Option<u32>,
    /// Whether a request keeps its queue slot and its worker after the caller has left.
    pub(crate) finishes_abandoned: bool,
}

/// The service responds with `status` to all but the first requests of each period.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RateLimit {
    pub(crate) requests: u32,
    pub(crate) period: f64,
    pub(crate) status: u16,
}

/// The form of the service's failures.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    /// `None` is a connection that is refused.
    pub(crate) status: Option<u16>,
    pub(crate) retry_after: Option<u32>,
    pub(crate) takes: f64,
}

/// A fault that begins `from` seconds after the warm-up, and recurs at an interval.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incident {
    pub(crate) trouble: Trouble,
    pub(crate) from: f64,
    pub(crate) lasts: f64,
    pub(crate) every: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trouble {
    /// New requests fail.
    Outage,
    /// New requests fail, and so do those that are running.
    Crash,
    /// New requests never get a response.
    Hang,
    /// New requests wait until the trouble ends.
    Stall,
    /// New requests take this many times longer.
    Slow(f64),
}

impl Traffic {
    /// One client sends POSTs to a healthy service without limits.
    pub(crate) const fn steady(rate: f64, takes: f64, seconds: f64) -> Self {
        Self {
            clients: 1,
            arrivals: Arrivals::Steady(rate),
            seconds,
            warm_up: 0.0,
            patience: Patience::Unlimited,
            timeout: (4.0 * takes).max(1.0),
            posts: 1.0,
            takes,
            has_tail: false,
            long: (0.0, takes),
            capacity: None,
            rate_limit: None,
            failure: Failure {
                status: Some(500),
                retry_after: None,
                takes: 0.02,
            },
            random_failures: 0.0,
            bad_items: 0.0,
            incident: None,
        }
    }

    pub(crate) const fn is_batch(&self) -> bool {
        matches!(self.arrivals, Arrivals::Batch { .. })
    }

    pub(crate) fn finishes_abandoned(&self) -> bool {
        self.capacity.is_some_and(|limit| limit.finishes_abandoned)
    }

    /// Returns the kind of the scenario: the first property that makes it hard for a client.
    pub(crate) fn kind(&self) -> Kind {
        let trouble = self.incident.map(|incident| incident.trouble);
        match trouble {
            _ if self.finishes_abandoned() => Kind::FinishesAbandoned,
            _ if self.capacity.is_some() => Kind::DropsAbandoned,
            Some(Trouble::Hang | Trouble::Stall) => Kind::Hang,
            Some(Trouble::Outage | Trouble::Crash) => Kind::Outage,
            Some(Trouble::Slow(_)) => Kind::SlowPhase,
            None if self.rate_limit.is_some() => Kind::RateLimit,
            None if self.random_failures + self.bad_items > 0.0 => Kind::Failures,
            None => Kind::Healthy,
        }
    }
}

impl Incident {
    pub(crate) const fn once(trouble: Trouble, from: f64, lasts: f64) -> Self {
        Self {
            trouble,
            from,
            lasts,
            every: 1e9,
        }
    }

    /// Returns the time that is left of the trouble, or `None` if there is no trouble `at` then.
    pub(crate) fn left(&self, at: f64) -> Option<f64> {
        let left = self.lasts - (at - self.from) % self.every;
        (at >= self.from && left > 0.0).then_some(left)
    }

    /// Returns the time until the trouble next begins.
    pub(crate) fn next(&self, at: f64) -> f64 {
        if at < self.from {
            return self.from - at;
        }
        self.every - (at - self.from) % self.every
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Healthy,
    Failures,
    RateLimit,
    SlowPhase,
    Outage,
    Hang,
    DropsAbandoned,
    FinishesAbandoned,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Failures => "random failures, or items that always fail",
            Self::RateLimit => "a rate limit",
            Self::SlowPhase => "slow phases",
            Self::Outage => "outages and blips",
            Self::Hang => "hangs and stalls",
            Self::DropsAbandoned => "limited capacity, abandoned work is dropped",
            Self::FinishesAbandoned => "limited capacity, abandoned work is finished",
        })
    }
}
