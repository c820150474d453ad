//! The clients' calls: their times, their requests and their deadlines.

use std::time::Duration;

use mainstay::{Priority, Rng};

use super::{Request, ms, random};

/// The traffic of one scenario. Each client has its own stack.
#[derive(Clone, Copy)]
pub(crate) struct Callers {
    pub(crate) clients: u32,
    pub(crate) seconds: u32,
    pub(crate) arrive: Arrivals,
    /// Creates the call with this number. The second argument is uniform in `0 .. 1`.
    pub(crate) call: fn(usize, f64) -> Call,
}

#[derive(Clone, Copy)]
pub(crate) enum Arrivals {
    /// Independent calls, at this total rate a second for all clients.
    Poisson(f64),
    /// This number of simultaneous calls from each client, at this interval.
    Bursts { calls: u32, every: Duration },
}

/// One call of a user.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) tenant: u32,
    pub(crate) priority: Priority,
    /// The caller's deadline, which the layers can read.
    pub(crate) patience: Duration,
    /// The caller drops the call after this time. The layers are not informed before.
    pub(crate) leaves: Option<Duration>,
    /// Whether the stacks are compared by this call.
    pub(crate) counts: bool,
}

impl Call {
    pub(crate) const fn get(path: &'static str) -> Self {
        Self {
            method: "GET",
            path,
            tenant: 0,
            priority: Priority::Normal,
            patience: ms(3000),
            leaves: None,
            counts: true,
        }
    }

    pub(crate) const fn tenant(mut self, tenant: u32) -> Self {
        self.tenant = tenant;
        self
    }

    pub(crate) const fn priority(mut self, priority: Priority) -> Self {
        self.priority = priority;
        self
    }

    pub(crate) const fn method(mut self, method: &'static str) -> Self {
        self.method = method;
        self
    }

    pub(crate) const fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    pub(crate) const fn leaves(mut self, after: Duration) -> Self {
        self.leaves = Some(after);
        self
    }

    /// Excludes the call from the comparison, because the layers protect others from it.
    pub(crate) const fn not_compared(mut self) -> Self {
        self.counts = false;
        self
    }

    pub(crate) fn request(&self) -> Request {
        http::Request::builder()
            .method(self.method)
            .uri(self.path)
            .header("x-tenant", self.tenant)
            .body(())
            .expect("the parts are valid")
    }
}

impl Callers {
    /// Returns the times of one client's calls, counted from the start.
    pub(crate) fn arrivals(self, rng: &Rng) -> impl Iterator<Item = Duration> {
        let end = Duration::from_secs(self.seconds.into());
        let mut at = Duration::ZERO;
        let mut left = 0;
        std::iter::from_fn(move || {
            match self.arrive {
                Arrivals::Poisson(rate) => {
                    let mean = Duration::from_secs_f64(f64::from(self.clients) / rate);
                    at += random::exponential(rng, mean);
                }
                Arrivals::Bursts { calls, every } if left == 0 => {
                    at += every;
                    left = calls - 1;
                }
                Arrivals::Bursts { .. } => left -= 1,
            }
            (at < end).then_some(at)
        })
    }
}
