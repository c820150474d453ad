//! Random histories of calls and faults.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use mainstay::Rng;
use test_support::{MS, SECOND};
use tokio::time::{sleep, timeout};

use crate::backend::{Backend, Call, Step};
use crate::ways_in::Way;

/// The faults of a history. After each but `Refuses`, the call has run.
const FAULTS: [Step; 11] = [
    Step::IsSlow,
    Step::Hangs,
    Step::LosesResponse,
    Step::Resets,
    Step::Refuses,
    Step::Responds(429),
    Step::Responds(500),
    Step::Responds(502),
    Step::Responds(503),
    Step::Responds(504),
    Step::Responds(529),
];

/// Overlapping calls to a backend, half of whose attempts meet a fault.
pub(crate) struct History {
    pub(crate) backend: Backend,
    calls: Vec<(Duration, Call)>,
}

impl History {
    /// Creates `count` calls that start within 200 ms. A third of them are reads.
    pub(crate) fn new(seed: u64, count: u32) -> Self {
        let rng = Rng::seeded(seed);
        let call = |id| {
            let is_write = !rng.bits().is_multiple_of(3);
            let start = rng.duration(Duration::ZERO..=200 * MS);
            (start, Call { id, is_write })
        };
        Self {
            calls: (0..count).map(call).collect(),
            backend: faulty_backend(rng.bits()),
        }
    }

    /// Drops the reads, whose retries take seconds.
    pub(crate) fn only_writes(mut self) -> Self {
        self.calls.retain(|(_, call)| call.is_write);
        self
    }

    pub(crate) async fn run(&self, way: Way) {
        let calls = self.calls.iter().map(async |(start, call)| {
            sleep(*start).await;
            way.send(*call).await;
        });
        let ended = timeout(3600 * SECOND, join_all(calls)).await;
        assert!(ended.is_ok(), "a call hangs");
    }

    /// Returns the attempts of the first write that ran more than once.
    pub(crate) fn repeated_write(&self) -> Option<Vec<(Call, Step)>> {
        let write = self.repeated_calls().find(|call| call.is_write)?;
        let mut attempts = self.backend.attempts();
        attempts.retain(|(call, _)| *call == write);
        Some(attempts)
    }

    pub(crate) fn repeats_a_read(&self) -> bool {
        self.repeated_calls().any(|call| !call.is_write)
    }

    fn repeated_calls(&self) -> impl Iterator<Item = Call> {
        let calls = self.calls.iter().map(|(_, call)| *call);
        calls.filter(|call| self.backend.runs_of(*call) > 1)
    }
}

/// Returns a backend whose steps depend only on the seed, the call and the number of the attempt.
pub(crate) fn faulty_backend(seed: u64) -> Backend {
    Backend::from_fn(move |call, earlier| {
        let rng = Rng::seeded(seed ^ (u64::from(call.id) << 32) ^ earlier as u64);
        let index = usize::try_from(rng.bits() % (2 * FAULTS.len() as u64)).unwrap();
        let step = FAULTS.get(index).copied().unwrap_or(Step::Succeeds);
        (rng.duration(MS..=20 * MS), step)
    })
}

/// The faults that no write has met so far. Without them, the law would prove little.
#[derive(Debug)]
pub(crate) struct MissingFaults(BTreeSet<Step>);

impl MissingFaults {
    pub(crate) fn all() -> Self {
        Self(FAULTS.into())
    }

    pub(crate) fn remove_those_of(&mut self, history: &History) {
        for (call, step) in history.backend.attempts() {
            if call.is_write {
                self.0.remove(&step);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns all orders of `items`.
pub(crate) fn orders<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    let Some((first, rest)) = items.split_first() else {
        return vec![Vec::new()];
    };
    let mut all = Vec::new();
    for order in orders(rest) {
        for place in 0..=order.len() {
            all.push([&order[..place], &[*first], &order[place..]].concat());
        }
    }
    all
}
