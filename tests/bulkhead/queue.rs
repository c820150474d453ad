//! Admission, queue order, and the end of waits.

use std::assert_matches;
use std::task::Poll;
use std::time::Duration;

use mainstay::bulkhead::{BulkheadLayer, Order};
use mainstay::{Deadline, Executed, Kind, Ratio, StackError};
use test_support::SECOND;
use tokio::time::{Instant, advance};

use crate::fixtures::{TestBulkhead, config, is_pending, poll, rejection};

#[tokio::test(start_paused = true)]
async fn call_above_the_limit_is_rejected_immediately() {
    for limit in [1, 2, 25] {
        let mut bulkhead = TestBulkhead::new(config(limit, 0).retry_hint(7 * SECOND));
        let mut calls: Vec<_> = (0..limit).map(|_| bulkhead.call()).collect();
        assert!(calls.iter_mut().all(|(_, response)| is_pending(response)));
        let rejection = rejection(&mut bulkhead.call().1);
        assert_eq!(rejection.kind(), Kind::BulkheadFull);
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(rejection.retry_after(), Some(7 * SECOND));
        assert_eq!(bulkhead.counts(), (limit, 0));
        assert_eq!(bulkhead.inner.started().len(), limit as usize);
    }
    assert!(BulkheadLayer::new("none", config(0, 0)).is_err());
}

#[tokio::test(start_paused = true)]
async fn largest_settings_reject_no_call() {
    let largest = config(u32::MAX, u32::MAX).max_wait(Duration::MAX);
    let mut bulkhead = TestBulkhead::new(largest);
    let mut calls: Vec<_> = (0..1000).map(|_| bulkhead.call()).collect();
    assert!(calls.iter_mut().all(|(_, response)| is_pending(response)));
    assert_eq!(bulkhead.counts(), (1000, 0));
    bulkhead.handle.resize(1).unwrap();
    let (_, mut waits) = bulkhead.call();
    assert!(is_pending(&mut waits));
    advance(Duration::from_hours(365 * 24)).await;
    assert!(is_pending(&mut waits));
    assert_eq!(bulkhead.counts(), (1000, 1));
}

#[tokio::test(start_paused = true)]
async fn call_above_the_queue_length_is_rejected_immediately() {
    for queue in [1, 2, 9] {
        let mut bulkhead = TestBulkhead::new(config(1, queue));
        let _running = bulkhead.call();
        let mut waiting: Vec<_> = (0..queue).map(|_| bulkhead.call()).collect();
        assert!(waiting.iter_mut().all(|(_, waits)| is_pending(waits)));
        assert_eq!(rejection(&mut bulkhead.call().1).kind(), Kind::BulkheadFull);
        assert_eq!(bulkhead.counts(), (1, queue));
        assert_eq!(bulkhead.inner.started(), [0]);
    }
}

#[tokio::test(start_paused = true)]
async fn wait_ends_exactly_at_max_wait() {
    let mut bulkhead = TestBulkhead::new(config(1, 1).retry_hint(3 * SECOND));
    let _running = bulkhead.call();
    let (_, mut waits) = bulkhead.call();
    assert!(is_pending(&mut waits));
    advance(Duration::from_millis(998)).await;
    assert!(is_pending(&mut waits));
    advance(Duration::from_millis(2)).await;
    let rejection = rejection(&mut waits);
    assert_eq!(rejection.kind(), Kind::QueueTimeout);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.retry_after(), Some(3 * SECOND));
    assert_eq!(
        bulkhead.counts(),
        (1, 0),
        "released before the future is dropped"
    );
}

#[tokio::test(start_paused = true)]
async fn waiting_task_is_woken_by_permit_and_by_timeout() {
    let mut bulkhead = TestBulkhead::new(config(1, 2));
    let (reply, running) = bulkhead.call();
    let (next, waits) = bulkhead.call();
    let (_, late) = bulkhead.call();
    let [running, waits, late] = [running, waits, late].map(tokio::spawn);
    tokio::task::yield_now().await;
    let before = Instant::now();
    reply.send(Ok(1)).unwrap();
    assert_eq!(running.await.unwrap().unwrap(), 1);
    let error = late.await.unwrap().unwrap_err();
    assert_eq!(error.rejection().unwrap().kind(), Kind::QueueTimeout);
    assert!((1000..=1001).contains(&before.elapsed().as_millis()));
    next.send(Ok(2)).unwrap();
    assert_eq!(waits.await.unwrap().unwrap(), 2);
    assert_eq!(bulkhead.counts(), (0, 0));
}

/// Queues five calls, serves them one at a time, and checks that they start in the order
/// `expected`.
fn assert_served(order: Order, expected: &[u32]) {
    let mut bulkhead = TestBulkhead::new(config(1, 5).order(order));
    let mut running = bulkhead.call();
    let mut waiting: Vec<_> = (0..5).map(|_| bulkhead.call()).collect();
    for left in (0..5).rev() {
        running.0.send(Ok(0)).unwrap();
        assert_matches!(poll(&mut running.1), Poll::Ready(Ok(0)));
        let started = bulkhead.inner.started().len();
        let next = waiting.iter_mut().position(|(_, waits)| {
            assert!(is_pending(waits));
            bulkhead.inner.started().len() > started
        });
        running = waiting.remove(next.expect("a waiting call gets the permit"));
        assert_eq!(bulkhead.counts(), (1, left));
    }
    assert_eq!(bulkhead.inner.started()[1..], *expected);
}

#[tokio::test(start_paused = true)]
async fn fifo_serves_the_oldest_call_first() {
    assert_served(Order::Fifo, &[1, 2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn lifo_under_backlog_serves_newest_call_first() {
    let share = |percent| Order::LifoUnderBacklog(Ratio::percent(percent).unwrap());
    assert_served(share(0), &[5, 4, 3, 2, 1]);
    assert_served(share(40), &[5, 4, 3, 1, 2]); // backlog: more than two
    assert_served(share(99), &[5, 1, 2, 3, 4]);
    assert_served(share(100), &[1, 2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn oldest_call_times_out_under_a_backlog() {
    let mut bulkhead = TestBulkhead::new(config(1, 2).order(Order::LifoUnderBacklog(Ratio::ZERO)));
    let mut running = bulkhead.call();
    let (_, mut oldest) = bulkhead.call();
    assert!(is_pending(&mut oldest));
    for _ in 0..4 {
        advance(SECOND / 4).await;
        let mut newer = bulkhead.call();
        running.0.send(Ok(0)).unwrap();
        assert_matches!(poll(&mut running.1), Poll::Ready(Ok(0)));
        assert!(is_pending(&mut newer.1));
        running = newer;
    }
    assert_eq!(rejection(&mut oldest).kind(), Kind::QueueTimeout);
    assert_eq!(bulkhead.counts(), (1, 0));
    assert_eq!(bulkhead.inner.started(), [0, 2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn permit_in_the_same_poll_as_the_timeout_is_used() {
    let mut bulkhead = TestBulkhead::new(config(1, 1));
    let (_, running) = bulkhead.call();
    let (_, mut waits) = bulkhead.call();
    assert!(is_pending(&mut waits));
    advance(SECOND).await;
    drop(running);
    assert!(is_pending(&mut waits), "it runs");
    assert_eq!(bulkhead.inner.started(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_rejects_without_taking_a_permit() {
    let mut bulkhead = TestBulkhead::new(config(1, 1));
    let rejection = rejection(&mut bulkhead.call_by(Deadline::at(Instant::now())).await);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(
        (bulkhead.counts(), bulkhead.inner.started()),
        ((0, 0), vec![])
    );
}

#[tokio::test(start_paused = true)]
async fn earlier_deadline_ends_the_wait() {
    let mut bulkhead = TestBulkhead::new(config(1, 2));
    let _running = bulkhead.call();
    let mut waits = bulkhead.call_by(Deadline::within(SECOND / 4)).await;
    assert!(is_pending(&mut waits));
    advance(SECOND / 4).await;
    let rejection = rejection(&mut waits);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(
        rejection.limit_and_elapsed(),
        Some((SECOND / 4, SECOND / 4))
    );
}

#[tokio::test(start_paused = true)]
async fn permit_after_the_deadline_goes_to_the_next_call() {
    let mut bulkhead = TestBulkhead::new(config(1, 2));
    let (_, running) = bulkhead.call();
    let mut dead = bulkhead.call_by(Deadline::within(SECOND / 4)).await;
    let (_, mut alive) = bulkhead.call();
    assert!(is_pending(&mut dead) && is_pending(&mut alive));
    advance(SECOND / 4).await;
    drop(running);
    assert_eq!(rejection(&mut dead).kind(), Kind::DeadlineExceeded);
    assert!(is_pending(&mut alive));
    assert_eq!(bulkhead.inner.started(), [0, 2]);
}
