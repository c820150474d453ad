use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::sync::Mutex;
use std::task::{Context, Poll, Wake};

use futures::FutureExt as _;
use tokio::time::{Instant, advance, sleep};

use super::*;
use crate::coordination::election::guard::MinHold;
use crate::coordination::election::{LeaseGuard, Resigned};
use crate::coordination::{ManualClock, Moment, Timing, TimingConfig, TokioClock};

const MS: Duration = Duration::from_millis(1);
/// tokio's timers have a resolution of one millisecond.
const TIMER_RESOLUTION: Duration = MS;

fn grant(usable: Duration) -> Grant {
    Grant {
        token: FencingToken::FIRST,
        usable_until: Moment::from_origin(usable),
        ends: Moment::from_origin(usable + 200 * MS),
    }
}

fn term(usable: Duration) -> Term {
    Term::new(Arc::new(TokioClock::new()), &grant(usable))
}

fn term_with_clock(clock: &ManualClock, usable: Duration) -> Term {
    Term::new(Arc::new(clock.clone()), &grant(usable))
}

#[derive(Default)]
struct WakeCounter(Mutex<u32>);

impl Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        *self.0.lock().unwrap() += 1;
    }
}

struct OnDrop(Rc<Cell<bool>>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.set(true);
    }
}

#[tokio::test(start_paused = true)]
async fn work_is_dropped_at_soft_deadline() {
    let (term, start) = (term(1800 * MS), Instant::now());
    let dropped = Rc::new(Cell::new(false));
    let drop_flag = OnDrop(Rc::clone(&dropped));
    let lost = term
        .run(async move {
            let _drop_flag = drop_flag;
            pending::<()>().await;
        })
        .await
        .unwrap_err();
    assert!(
        dropped.get(),
        "the future must be dropped before the result is returned"
    );
    assert_eq!(lost.token(), term.token());
    assert!((1800 * MS..=1800 * MS + TIMER_RESOLUTION).contains(&start.elapsed()));
    assert!(!term.is_valid());
    assert_eq!(term.remaining(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn renewal_postpones_end_of_waiting_futures() {
    let (term, start) = (term(1000 * MS), Instant::now());
    let renewing = async {
        sleep(900 * MS).await;
        assert!(term.renew(&grant(1900 * MS)));
        sleep(900 * MS).await;
        assert!(term.renew(&grant(2500 * MS)));
    };
    let ends = async {
        term.lost().await;
        start.elapsed()
    };
    let work = async {
        assert!(term.run(pending::<()>()).await.is_err());
        start.elapsed()
    };
    let ((), lost, work) = tokio::join!(renewing, ends, work);
    for end in [lost, work] {
        assert!(
            (2500 * MS..=2500 * MS + TIMER_RESOLUTION).contains(&end),
            "{end:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn giving_up_ends_term_at_once_and_wakes_waiters() {
    let (term, start) = (term(1000 * MS), Instant::now());
    let giving_up = async {
        sleep(100 * MS).await;
        assert!(term.give_up());
        assert!(!term.is_valid());
        assert!(!term.give_up());
    };
    let work = term.run(pending::<()>());
    let (work, (), ()) = tokio::join!(work, term.lost(), giving_up);
    assert!(work.is_err());
    assert!(start.elapsed() <= 100 * MS + TIMER_RESOLUTION);
    assert!(!term.renew(&grant(9000 * MS)));
    let polled = Cell::new(false);
    let late = term.run(async { polled.set(true) });
    assert!(late.now_or_never().unwrap().is_err());
    assert!(!polled.get());
    assert!(term.lost().now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn clock_jump_ends_term_before_next_poll() {
    let clock = ManualClock::default();
    let term = term_with_clock(&clock, 1000 * MS);
    let polls = Cell::new(0);
    let mut work = Box::pin(term.run(std::future::poll_fn(|_| {
        polls.set(polls.get() + 1);
        Poll::<()>::Pending
    })));
    assert!(work.as_mut().now_or_never().is_none());
    clock.advance(999 * MS);
    assert!(work.as_mut().now_or_never().is_none());
    clock.advance(MS);
    assert!(work.as_mut().now_or_never().unwrap().is_err());
    assert_eq!(polls.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn slow_clock_neither_ends_term_early_nor_busy_loops() {
    let clock = ManualClock::default();
    let term = term_with_clock(&clock, 1000 * MS);
    let mut lost = Box::pin(term.lost());
    let count = Arc::new(WakeCounter::default());
    let waker = Arc::clone(&count).into();
    let mut cx = Context::from_waker(&waker);
    for polls in 1..=10 {
        assert!(lost.as_mut().poll(&mut cx).is_pending());
        advance(1001 * MS).await;
        assert_eq!(*count.0.lock().unwrap(), polls);
    }
    clock.advance(1000 * MS);
    assert!(lost.as_mut().poll(&mut cx).is_ready());
}

#[tokio::test(start_paused = true)]
async fn completed_work_returns_output_and_is_unregistered() {
    let term = term(1000 * MS);
    assert_eq!(term.run(async { 7 }).await, Ok(7));
    assert!(term.wait_for_work_to_end().now_or_never().is_some());
    let kept = term.run(pending::<()>());
    assert!(term.wait_for_work_to_end().now_or_never().is_none());
    let (work, ()) = tokio::join!(term.run(sleep(10 * MS)), async {
        drop(kept);
        term.wait_for_work_to_end().await;
    });
    assert!(work.is_ok());
}

#[tokio::test(start_paused = true)]
async fn panic_in_work_does_not_end_term() {
    let term = term(1000 * MS);
    let work = term.run(async { panic!("on purpose") });
    assert!(tokio::spawn(work).await.unwrap_err().is_panic());
    assert!(term.is_valid());
    assert!(term.wait_for_work_to_end().now_or_never().is_some());
}

/// A clock that renews the term during one of its readings, like a concurrent thread.
#[derive(Debug, Default)]
struct RenewingClock {
    base: ManualClock,
    term: Mutex<Option<Term>>,
    readings: Mutex<usize>,
    was_renewed: Mutex<bool>,
}

impl Clock for RenewingClock {
    fn now(&self) -> Moment {
        let mut readings = self.readings.lock().unwrap();
        *readings = readings.wrapping_sub(1);
        let is_now = *readings == 0;
        drop(readings);
        let term = self.term.lock().unwrap().take_if(|_| is_now);
        if let Some(term) = term {
            *self.was_renewed.lock().unwrap() = term.renew(&grant(2000 * MS));
        }
        self.base.now()
    }
}

#[tokio::test(start_paused = true)]
async fn resign_during_renewal_waits_for_renewed_lease() {
    for reading in 1..=3 {
        let clock = Arc::new(RenewingClock::default());
        *clock.readings.lock().unwrap() = reading;
        let term = Term::new(Arc::<RenewingClock>::clone(&clock), &grant(1000 * MS));
        *clock.term.lock().unwrap() = Some(term.clone());
        let timing = Timing::new(TimingConfig::default()).unwrap();
        let (_release, released) = tokio::sync::oneshot::channel();
        let hold = Arc::new(MinHold::new(Moment::ORIGIN));
        let guard = LeaseGuard::new(term, Arc::default(), timing, hold, released);
        let resigning = guard.resign(Duration::MAX);
        clock.base.advance(1200 * MS);
        let result = resigning.now_or_never();
        let was_renewed = *clock.was_renewed.lock().unwrap();
        assert_eq!(
            result == Some(Resigned::Free),
            !was_renewed,
            "{reading}: {result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn ended_work_is_dropped_even_if_its_future_is_kept() {
    let term = term(1000 * MS);
    let dropped = Rc::new(Cell::new(false));
    let drop_flag = OnDrop(Rc::clone(&dropped));
    let mut work = Box::pin(term.run(async move {
        let _drop_flag = drop_flag;
        pending::<()>().await;
    }));
    assert!(work.as_mut().now_or_never().is_none());
    assert!(term.give_up());
    assert!(term.wait_for_work_to_end().now_or_never().is_none());
    assert!(work.as_mut().now_or_never().unwrap().is_err());
    assert!(dropped.get());
    assert!(term.wait_for_work_to_end().now_or_never().is_some());
    drop(work);
    assert!(term.wait_for_work_to_end().now_or_never().is_some());
}
