//! Measures services in turns, by the processor time of the thread.

use rustix::time::{ClockId, clock_gettime};
use tower::Service;

use crate::cases::call;

pub const ROUNDS: usize = 2001;
/// A round is shorter than a time slice, so that a busy machine disturbs few rounds.
pub const CALLS: u32 = 500;
/// Calls before a round that are not counted, because the caches hold another service.
const WARM_UP: u32 = 50;

/// A service and its measured times.
pub struct Subject {
    make_calls: Box<dyn FnMut(u32)>,
    /// The nanoseconds of one call, in each round.
    times: Vec<f64>,
}

impl Subject {
    pub fn new(mut service: impl Service<u64, Response = u64> + 'static) -> Self {
        let make_calls = move |calls| {
            for _ in 0..calls {
                assert!(call(&mut service, 1), "the call succeeds");
            }
        };
        Self {
            make_calls: Box::new(make_calls),
            times: Vec::new(),
        }
    }

    pub fn measure_round(&mut self) {
        (self.make_calls)(WARM_UP);
        let start = processor_nanos();
        (self.make_calls)(CALLS);
        let took = processor_nanos() - start;
        self.times.push(took / f64::from(CALLS));
    }

    /// Returns the median of the nanoseconds that a call takes longer than one of `bare`.
    pub fn added_to(&self, bare: &Self) -> f64 {
        let rounds = self.times.iter().zip(&bare.times);
        let mut added: Vec<_> = rounds.map(|(time, bare)| time - bare).collect();
        added.sort_by(f64::total_cmp);
        added[added.len() / 2]
    }
}

fn processor_nanos() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}
