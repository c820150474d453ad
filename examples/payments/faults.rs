//! The faults of a run. They depend only on the seed, so they are the same with and without the
//! layer.

use std::ops::RangeInclusive;
use std::time::Duration;

use mainstay::Rng;

use super::Payment;

/// The fault of one execution of the handler.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    None,
    /// Waits, then charges.
    SlowBefore(Duration),
    /// Charges, then waits.
    SlowAfter(Duration),
    /// Blocks its thread, which also stops the renewal of the lease. Afterwards it tries to charge.
    Stalls(Duration),
    /// Responds that the server is busy.
    Busy,
    FailsBefore,
    FailsAfter,
    PanicsBefore,
    PanicsAfter,
}

/// The additional behaviour of one client.
#[derive(Clone, Debug)]
pub(crate) struct Behaviour {
    /// After each of these times, the client cancels its current request and retries.
    pub(crate) cancel_after: Vec<Duration>,
    /// After each of these times, the client sends a duplicate of its first request.
    pub(crate) duplicates: Vec<Duration>,
}

/// A reproducible source of faults.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    seed: u64,
}

/// From well below the client's timeout to twice as long.
const SLOW: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(800);
/// Longer than the lease, which must therefore be renewed.
const SLOWEST: RangeInclusive<Duration> = Duration::from_millis(2200)..=Duration::from_millis(2800);
/// Long enough for the lease to expire, and for the client to pay with another key.
const STALLED: Duration = Duration::from_millis(2600);

impl Faults {
    pub(crate) const fn seeded(seed: u64) -> Self {
        Self { seed }
    }

    /// Creates a random source that depends only on the payment and `place`, not on earlier random
    /// values, whose order varies.
    fn rng(&self, payment: u64, place: u64) -> Rng {
        let whole = self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Rng::seeded(whole ^ (payment << 16) ^ place)
    }

    /// Returns the fault of the `run`th execution for a payment, counted from 1. From the fourth
    /// execution on there are no faults, so that every payment completes.
    pub(crate) fn of_run(&self, payment: Payment, run: u64) -> Fault {
        if run > 3 {
            return Fault::None;
        }
        let rng = self.rng(payment.id, run);
        match rng.bits() % 100 {
            0..9 => Fault::SlowBefore(rng.duration(SLOW)),
            9..18 => Fault::SlowAfter(rng.duration(SLOW)),
            18..20 => Fault::SlowBefore(rng.duration(SLOWEST)),
            20..26 => Fault::Busy,
            26..30 => Fault::FailsBefore,
            30..36 => Fault::FailsAfter,
            36..40 => Fault::PanicsBefore,
            40..46 => Fault::PanicsAfter,
            46..48 => Fault::Stalls(STALLED),
            _ => Fault::None,
        }
    }

    pub(crate) fn of_client(&self, payment: Payment) -> Behaviour {
        let rng = self.rng(payment.id, 0);
        Behaviour {
            cancel_after: some_times(&rng, [25, 8], Duration::from_millis(60)),
            duplicates: some_times(&rng, [30, 10], Duration::from_millis(300)),
        }
    }
}

/// Picks up to two times of at most `max`. `percents` has the chances of a first and a second one.
fn some_times(rng: &Rng, percents: [u64; 2], max: Duration) -> Vec<Duration> {
    let drawn = rng.bits() % 100;
    percents
        .iter()
        .filter(|percent| drawn < **percent)
        .map(|_| rng.duration(Duration::from_millis(1)..=max))
        .collect()
}
