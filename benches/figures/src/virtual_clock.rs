//! Virtual time for the standard library's clock, for crates that do not read tokio's.
//!
//! On Linux `std::time::Instant` calls the C library's `clock_gettime`. If a program defines a
//! function with that name, that function is called instead. The one here returns the time of
//! tokio's paused clock while a model runs, and the kernel's time otherwise. So the other crates
//! run unchanged, and each run gives the same results.

use tokio::time::Instant;

/// While it exists, `std::time::Instant` follows tokio's clock on this thread.
#[must_use]
pub struct Virtual(());

impl Virtual {
    /// Makes both clocks return equal instants. Equal rates are not enough, because seatbelt sets
    /// tokio's timers to instants of the standard library.
    ///
    /// # Panics
    /// Panics if the standard library's clock cannot be replaced, so that no wrong figure is drawn.
    #[expect(
        clippy::disallowed_methods,
        reason = "this replaces the standard library's clock"
    )]
    pub fn begin() -> Self {
        let std_now = || Instant::from_std(std::time::Instant::now());
        #[cfg(target_os = "linux")]
        {
            // The origin must be the instant zero, and `Instant` has no constructor for it. With
            // the present as its origin, the replaced clock returns that instant.
            linux::ORIGIN.set(Some(Instant::now()));
            linux::ORIGIN.set(Some(std_now()));
        }
        assert_eq!(
            std_now(),
            Instant::now(),
            "this figure needs Linux, to replace the standard library's clock"
        );
        Self(())
    }
}

impl Drop for Virtual {
    fn drop(&mut self) {
        #[cfg(target_os = "linux")]
        linux::ORIGIN.set(None);
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::cell::Cell;

    use libc::{CLOCK_MONOTONIC, SYS_clock_gettime, c_int, clockid_t, syscall, timespec};
    use tokio::time::Instant;

    thread_local! {
        /// The instant at which the replaced clock reads zero.
        pub static ORIGIN: Cell<Option<Instant>> = const { Cell::new(None) };
    }

    #[unsafe(no_mangle)]
    unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let origin = match clock {
            // Take the origin out during the call, so that a nested call returns the kernel's time.
            CLOCK_MONOTONIC => ORIGIN.take(),
            _ => None,
        };
        let Some(origin) = origin else {
            // SAFETY: these are the caller's arguments, unchanged.
            return unsafe { syscall(SYS_clock_gettime, clock, time) } as c_int;
        };
        let elapsed = origin.elapsed();
        ORIGIN.set(Some(origin));
        let shown = timespec {
            tv_sec: elapsed.as_secs() as i64,
            tv_nsec: elapsed.subsec_nanos().into(),
        };
        // SAFETY: the caller passes a valid place to write to.
        unsafe { time.write(shown) };
        0
    }
}
