//! A clock that advances with each read, so that counts do not depend on the speed of the machine.
//!
//! With a recorder, each series checks every 16 ms whether it was idle. On the real clock, a busy
//! machine would add such checks to the counts.
//!
//! On Linux, `std::time::Instant` calls the C library's `clock_gettime`. If a program defines a
//! function with that name, that function is called instead.

use std::cell::Cell;
use std::time::Duration;

thread_local! {
    /// The time of the last read. `None` while this thread reads the real clock.
    static SIMULATED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Replaces the clock of this thread. `.ci/counts.py` starts its counts at this function.
#[inline(never)]
pub(crate) fn simulate() {
    #[cfg(target_os = "linux")]
    SIMULATED.set(Some(linux::next_second()));
}

#[cfg(target_os = "linux")]
mod linux {
    use std::mem;
    use std::sync::LazyLock;
    use std::time::Duration;

    use libc::{CLOCK_MONOTONIC, RTLD_NEXT, c_int, c_void, clockid_t, dlsym, timespec};

    use super::SIMULATED;

    /// About the real time between two reads in a stack.
    const STEP: Duration = Duration::from_nanos(250);

    type GetTime = unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int;

    /// The C library's function. A system call would be slower, and so change the times.
    static REAL: LazyLock<GetTime> = LazyLock::new(|| {
        // SAFETY: the name ends with a zero byte.
        let function = unsafe { dlsym(RTLD_NEXT, c"clock_gettime".as_ptr()) };
        assert!(!function.is_null(), "the C library has a clock");
        // SAFETY: POSIX defines this signature.
        unsafe { mem::transmute::<*mut c_void, GetTime>(function) }
    });

    pub(super) fn next_second() -> Duration {
        let mut now = timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // SAFETY: `now` is a valid place to write to.
        unsafe { REAL(CLOCK_MONOTONIC, &raw mut now) };
        Duration::from_secs(now.tv_sec as u64 + 1)
    }

    /// Never inlined, because valgrind counts its calls.
    #[inline(never)]
    #[unsafe(no_mangle)]
    unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let Some(last) = SIMULATED.get().filter(|_| clock == CLOCK_MONOTONIC) else {
            // SAFETY: these are the caller's arguments, unchanged.
            return unsafe { REAL(clock, time) };
        };
        let now = last + STEP;
        SIMULATED.set(Some(now));
        let now = timespec {
            tv_sec: now.as_secs() as i64,
            tv_nsec: now.subsec_nanos().into(),
        };
        // SAFETY: the caller passes a valid place to write to.
        unsafe { time.write(now) };
        0
    }
}
