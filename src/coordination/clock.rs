//! The clocks that decide when a lease ends.
//!
//! Timers only wake a task. The task then reads this clock and compares it with the stored
//! deadline, for two reasons. A timer may fire late. And tokio's clock may stand still while the
//! machine is suspended, although the lease runs out.

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use crate::time::{self, Instant, Timer};

#[cfg(feature = "test-util")]
pub(super) mod manual;

/// A clock of one process. Its origin is arbitrary, but must not change.
///
/// A clock must meet these conditions:
///
/// - It never goes back, so a wall clock is not suitable.
/// - Its rate differs from true time by at most the
///   [drift](crate::coordination::TimingConfig::drift).
/// - It counts the time that the machine is suspended. Otherwise a holder would still use a lease
///   that has ended.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Returns the current time. Does not allocate and does not block.
    fn now(&self) -> Moment;
}

impl<C: Clock + ?Sized> Clock for Arc<C> {
    fn now(&self) -> Moment {
        (**self).now()
    }
}

/// A point in time on one clock of one process, as the time since an arbitrary origin. Never
/// compare it with a moment of another clock, and never send it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Moment(Duration);

impl Moment {
    /// The origin of the clock.
    pub const ORIGIN: Self = Self(Duration::ZERO);

    /// Creates the moment `elapsed` after the origin.
    pub const fn from_origin(elapsed: Duration) -> Self {
        Self(elapsed)
    }

    /// Returns the moment `wait` later, or the largest moment if that would overflow.
    #[must_use]
    pub const fn after(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(wait))
    }

    /// Subtracts `lead` from this moment. Returns the origin if the result would lie before it.
    #[must_use]
    pub const fn before(self, lead: Duration) -> Self {
        Self(self.0.saturating_sub(lead))
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later than this moment.
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// The default clock for leases. On Linux and Android it reads `CLOCK_BOOTTIME`, which includes the
/// time that the machine is suspended (`clock_gettime(2)`).
///
/// On other systems it uses tokio's clock, which is [`std::time::Instant`]. Its behaviour during
/// suspend is unspecified (rust-lang/rust#87906). There, a machine that may be suspended must not
/// hold a lease.
///
/// On Linux, a test with a paused tokio clock does not stop this clock. Use
/// [`TokioClock`](super::TokioClock) there.
#[derive(Clone, Copy, Debug, Default)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> Moment {
        Moment::from_origin(platform::elapsed())
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
mod platform {
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    pub(super) fn elapsed() -> Duration {
        let time = clock_gettime(ClockId::Boottime);
        // Neither value is negative, and `tv_nsec` is below one second.
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        let nanos = u32::try_from(time.tv_nsec).unwrap_or(0);
        Duration::from_secs(seconds).saturating_add(Duration::from_nanos(nanos.into()))
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
mod platform {
    use std::sync::OnceLock;
    use std::time::Duration;

    use crate::time::{Instant, now};

    pub(super) fn elapsed() -> Duration {
        static ORIGIN: OnceLock<Instant> = OnceLock::new();
        let current = now();
        current.saturating_duration_since(*ORIGIN.get_or_init(|| current))
    }
}

/// tokio's clock, which a test can pause and advance. It starts at its origin. Copies share the
/// same origin.
///
/// This clock is for tests, because it may not count the time that the machine is suspended. Use
/// [`BootClock`](super::BootClock) everywhere else. A test that pauses tokio's clock needs this
/// clock for its leases and acceptors: otherwise no lease ends.
#[derive(Clone, Copy, Debug)]
pub struct TokioClock {
    origin: Instant,
}

impl TokioClock {
    /// Creates a clock that starts now.
    #[expect(
        clippy::new_without_default,
        reason = "a default value should not depend on the current time"
    )]
    pub fn new() -> Self {
        Self {
            origin: time::now(),
        }
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Moment {
        Moment::from_origin(time::now().saturating_duration_since(self.origin))
    }
}

/// Waits until `clock` reaches `moment`. The timer uses another clock, so it only triggers the next
/// check.
pub(super) async fn wait_until(clock: &dyn Clock, moment: Moment) {
    let mut timer = pin!(Timer::unarmed());
    loop {
        let left = moment.since(clock.now());
        if left.is_zero() {
            return;
        }
        timer.as_mut().arm(time::after(time::now(), left));
        poll_fn(|cx| timer.as_mut().poll_fired(cx)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_never_goes_back() {
        let mut last = BootClock.now();
        for _ in 0..10_000 {
            let current = BootClock.now();
            assert!(current >= last);
            last = current;
        }
    }

    #[test]
    fn clock_advances() {
        let start = BootClock.now();
        while BootClock.now() == start {}
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn clock_matches_the_uptime_of_the_kernel() {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        let elapsed = BootClock.now().since(Moment::ORIGIN).as_secs_f64();
        assert!(
            (elapsed - uptime).abs() < 60.0,
            "{elapsed} s and {uptime} s"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn clock_follows_paused_tokio_time() {
        let clock = TokioClock::new();
        assert_eq!(clock.now(), Moment::ORIGIN);
        tokio::time::advance(Duration::from_secs(7)).await;
        assert_eq!(clock.now(), Moment::from_origin(Duration::from_secs(7)));
    }
}
