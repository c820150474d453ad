//! Measures services in turns, so that a busy machine slows all of them alike.

use std::time::Duration;

use tower::Service;

use crate::cases::call;

pub(crate) const ROUNDS: usize = 2001;
/// A round is shorter than a time slice, so that a busy machine disturbs few rounds.
pub(crate) const CALLS: u32 = 500;
/// Calls before a round that are not counted, because the caches hold another service.
const WARM_UP: u32 = 50;

/// A service and its measured times.
pub(crate) struct Subject {
    make_calls: Box<dyn FnMut(u32)>,
    /// The nanoseconds of one call, in each round.
    times: Vec<f64>,
}

impl Subject {
    pub(crate) fn new(mut service: impl Service<u64, Response = u64> + 'static) -> Self {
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

    /// Returns the median of the nanoseconds that a call takes longer than one of `bare`.
    pub(crate) fn added_to(&self, bare: &Self) -> f64 {
        let rounds = self.times.iter().zip(&bare.times);
        let mut added: Vec<_> = rounds.map(|(time, bare)| time - bare).collect();
        added.sort_by(f64::total_cmp);
        added[added.len() / 2]
    }

    fn measure_round(&mut self) {
        (self.make_calls)(WARM_UP);
        let start = thread_time();
        (self.make_calls)(CALLS);
        let took = thread_time().saturating_sub(start);
        self.times.push(took.as_secs_f64() * 1e9 / f64::from(CALLS));
    }
}

/// Measures all rounds. Each subject has one turn in each round.
pub(crate) fn measure_in_turns<'a>(subjects: impl IntoIterator<Item = &'a mut Subject>) {
    let mut subjects: Vec<_> = subjects.into_iter().collect();
    for _ in 0..ROUNDS {
        for subject in &mut subjects {
            subject.measure_round();
        }
    }
}

/// Returns the processor time of this thread.
#[cfg(target_os = "linux")]
fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.try_into().expect("it is not negative")
}

/// Returns the time since the first call. It includes the time in which other programs run.
#[cfg(not(target_os = "linux"))]
fn thread_time() -> Duration {
    use std::sync::LazyLock;
    use tokio::time::Instant;

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}
