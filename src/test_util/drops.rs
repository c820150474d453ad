//! Cancels a call at every possible point.

use super::Stepper;

/// A call that needs more polls than this counts as endless.
const POLLS_MAX: usize = 256;

/// A cancellation point: the point at which a call was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cut {
    /// After this many polls, of which the last was pending. 0: before the first poll.
    Polled(usize),
    /// After this many polls, and after the next wake-up. The call may already own the resource
    /// that it was woken for, and must then pass it on.
    Woken(usize),
    /// After the poll in which it completed, like any other future.
    Ended(usize),
}

/// Runs a call repeatedly, and drops it at each point at which its caller may cancel it: before the
/// first poll, and after each poll both before and after the next wake-up.
///
/// Returns when the call completes, with the number of polls that it took.
///
/// - `call` creates the call, with new services or with the same ones.
/// - `check` runs after each drop, and checks that the call left nothing behind.
///
/// A call that hangs is an error here. Add a layer that ends it.
///
/// Requires a tokio runtime with a **paused clock**.
///
/// ```
/// use mainstay::test_util::{Act, Probe, drop_at_every_poll};
/// use std::time::Duration;
/// use tower::{Service, ServiceExt};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() {
/// let probe = Probe::new();
/// let watch = probe.watch();
/// watch.otherwise(Act::answer().after(Duration::from_secs(1)));
///
/// let polls = drop_at_every_poll(
///     || probe.clone().oneshot(watch.request()), // your layer goes around the probe
///     |cut| {
///         assert_eq!(watch.alive().requests(), 0, "{cut:?}");
///         assert_eq!(watch.alive().futures(), 0, "{cut:?}");
///     },
/// )
/// .await;
/// assert_eq!(polls, 2);
/// # }
/// ```
///
/// # Panics
/// Like [`Stepper`], or if the call takes more than 256 polls.
pub async fn drop_at_every_poll<F: Future>(
    mut call: impl FnMut() -> F,
    mut check: impl FnMut(Cut),
) -> usize {
    for polls in 0..=POLLS_MAX {
        let ended = drop_after(polls, call()).await;
        if ended {
            check(Cut::Ended(polls));
            return polls;
        }
        check(Cut::Polled(polls));
        if polls > 0 {
            drop_woken(polls, call()).await;
            check(Cut::Woken(polls));
        }
    }
    #[expect(clippy::panic, reason = "a test helper reports a failure by panicking")]
    {
        panic!("the call did not end within {POLLS_MAX} polls");
    }
}

/// Returns true if the call completed in the last of these polls.
async fn drop_after<F: Future>(polls: usize, call: F) -> bool {
    let mut call = Stepper::new(call);
    for poll in 1..=polls {
        if call.step().is_ready() {
            return true;
        }
        if poll < polls {
            call.woken().await;
        }
    }
    false
}

async fn drop_woken<F: Future>(polls: usize, call: F) {
    let mut call = Stepper::new(call);
    for _ in 0..polls {
        if call.step().is_ready() {
            return;
        }
        call.woken().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn call_is_dropped_once_at_each_cancellation_point() {
        let call = || async {
            sleep(Duration::from_secs(1)).await;
            sleep(Duration::from_secs(1)).await;
        };
        let mut cuts = Vec::new();
        let polls = drop_at_every_poll(call, |cut| cuts.push(cut)).await;
        assert_eq!(polls, 3);
        assert_eq!(
            cuts,
            [
                Cut::Polled(0),
                Cut::Polled(1),
                Cut::Woken(1),
                Cut::Polled(2),
                Cut::Woken(2),
                Cut::Ended(3)
            ]
        );
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "Woken(1)")]
    async fn resource_lost_after_wake_up_is_detected() {
        let given = Arc::new(Mutex::new(0));
        let faulty = || {
            let (give, taken) = oneshot::channel();
            let mine = Arc::clone(&given);
            tokio::spawn(async move {
                sleep(Duration::from_secs(1)).await;
                if give.send(()).is_ok() {
                    *mine.lock().unwrap() += 1; // the future owns it, but may never be polled
                }
            });
            async {
                taken.await.unwrap();
                *given.lock().unwrap() -= 1;
            }
        };
        drop_at_every_poll(faulty, |cut| {
            assert_eq!(*given.lock().unwrap(), 0, "{cut:?}");
        })
        .await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "did not end")]
    async fn endless_call_is_detected() {
        let endless = || async {
            loop {
                sleep(Duration::from_secs(1)).await;
            }
        };
        drop_at_every_poll(endless, |_| ()).await;
    }
}
