//! Calls that wait until the inner service is ready.

use std::assert_matches;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures::FutureExt;
use mainstay::Deadline;
use mainstay::coordination::{LeaderConfig, LeaderLayer, ManualClock, ManualSeat};
use mainstay::test_util::{Act, CountingWaker, Readiness, drop_at_every_poll};
use mainstay::{Error, error};
use test_support::{MS, Message};
use tower::{Layer, Service, service_fn};

use super::fixtures::{LEADERSHIP_LOST, NOT_LEADER, fixture, rejection_details, timing};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn follower_does_not_poll_inner_service_for_readiness() {
    for readiness in [Readiness::Pending, Readiness::Fail, Readiness::Panic] {
        let fixture = fixture();
        fixture.watch.readiness(readiness);
        let mut service = fixture.service.clone();
        let polled = service.poll_ready(&mut Context::from_waker(Waker::noop()));
        assert_matches!(polled, Poll::Ready(Ok(())), "{readiness:?}");
        let response = service.call(fixture.request()).now_or_never();
        assert_eq!(rejection_details(response.expect("at once")), NOT_LEADER);
    }
}

#[tokio::test(start_paused = true)]
async fn call_waits_under_its_term_until_inner_service_is_ready() {
    let fixture = fixture();
    fixture.watch.readiness(Readiness::Pending);
    fixture.seat.lead(token(4));
    let mut call = pin!(fixture.call());
    let waker = CountingWaker::new();
    assert!(waker.poll_once(call.as_mut()).is_pending());
    assert_eq!(fixture.watch.calls(), 0);
    fixture.watch.readiness(Readiness::Ready);
    assert!(waker.wakes() > 0);
    call.now_or_never().expect("at once").unwrap();
    assert_eq!(fixture.seen.lock().unwrap()[0].attached(), Some(&token(4)));
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn call_has_not_run_if_term_ends_before_readiness() {
    for by_time in [true, false] {
        let fixture = fixture();
        fixture.watch.readiness(Readiness::Pending);
        fixture.seat.lead(token(1));
        let mut call = pin!(fixture.call());
        assert!(futures::poll!(call.as_mut()).is_pending());
        if !by_time {
            fixture.seat.follow(None);
        }
        assert_eq!(rejection_details(call.await), NOT_LEADER);
        assert_eq!(fixture.watch.calls(), 0);
        fixture.assert_nothing_leaked();
    }
}

/// All in one poll: the inner service is called, is pending, and the term ends.
#[tokio::test(start_paused = true)]
async fn call_started_in_last_poll_of_term_may_have_run() {
    let fixture = fixture();
    fixture.watch.readiness(Readiness::Pending);
    fixture.watch.otherwise(Act::hang());
    fixture.seat.lead(token(1));
    let mut call = pin!(fixture.call());
    assert!(futures::poll!(call.as_mut()).is_pending());
    fixture.watch.readiness(Readiness::Ready);
    assert!(futures::poll!(call.as_mut()).is_pending());
    assert_eq!(fixture.watch.calls(), 1);
    assert_eq!(rejection_details(call.await), LEADERSHIP_LOST);

    let clock = ManualClock::default();
    let seat = ManualSeat::new(timing(), clock.clone());
    let layer = LeaderLayer::new("orders", seat.clone(), LeaderConfig::default()).unwrap();
    let late = LateReady { clock, polls: 0 };
    seat.lead(token(1));
    let call = layer.layer(late).call(Message::default());
    assert_eq!(
        rejection_details(call.now_or_never().expect("at once")),
        LEADERSHIP_LOST
    );
}

/// Ready at the second poll. The call then lasts beyond the end of the term and never completes.
#[derive(Clone)]
struct LateReady {
    clock: ManualClock,
    polls: u32,
}

impl Service<Message> for LateReady {
    type Response = ();
    type Error = Error<()>;
    type Future = std::future::Pending<Result<(), Error<()>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error<()>>> {
        self.polls += 1;
        if self.polls > 1 {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    fn call(&mut self, _: Message) -> Self::Future {
        self.clock.advance(900 * MS);
        std::future::pending()
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_call_keeps_context_of_its_caller() {
    let seat = ManualSeat::new(timing(), ManualClock::default());
    let layer = LeaderLayer::new("orders", seat.clone(), LeaderConfig::default()).unwrap();
    let (give, wait) = tokio::sync::watch::channel(false);
    let inner = service_fn(|_: Message| {
        let made_under = Deadline::current();
        async move { Ok::<_, ()>(made_under) }
    });
    let gated = Gated {
        inner: error::layer().layer(inner),
        is_open: wait,
    };
    seat.lead(token(1));
    let deadline = Deadline::within(800 * MS);
    let mut service = layer.layer(gated);
    let call = deadline
        .scope(std::future::poll_fn(|_| {
            Poll::Ready(service.call(Message::default()))
        }))
        .await;
    give.send(true).unwrap();
    assert_eq!(Deadline::current(), None);
    assert_eq!(call.await.unwrap(), Some(deadline));
}

#[derive(Clone)]
struct Gated<S> {
    inner: S,
    is_open: tokio::sync::watch::Receiver<bool>,
}

impl<S: Service<Message>> Service<Message> for Gated<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        if !*self.is_open.borrow() {
            return Poll::Pending;
        }
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Message) -> S::Future {
        self.inner.call(request)
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_call_dropped_at_any_poll_releases_everything() {
    let fixture = fixture();
    let new_call = || {
        fixture.seat.lead(token(1));
        fixture.watch.readiness(Readiness::Pending);
        let (call, watch) = (fixture.call(), fixture.watch.clone());
        let opens = async move {
            tokio::time::sleep(50 * MS).await;
            watch.readiness(Readiness::Ready);
        };
        async move { futures::join!(call, opens).0 }
    };
    let polls = drop_at_every_poll(new_call, |cut| {
        let alive = fixture.watch.alive();
        let left = (alive.requests(), alive.futures(), alive.readied());
        assert_eq!(left, (0, 0, 0), "{cut:?}");
    })
    .await;
    assert!(polls >= 2);
    assert_eq!(fixture.watch.violations(), [""; 0]);
}
