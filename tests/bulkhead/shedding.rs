//! Rejections by priority and by the length of a backlog.

use std::assert_matches;
use std::task::Poll;

use mainstay::bulkhead::BulkheadConfig;
use mainstay::{Executed, Kind, Priority};
use test_support::{MS, SECOND};
use tokio::time::advance;

use crate::fixtures::{Response, TestBulkhead, config, is_pending, poll, rejection};

const LEVELS: [Priority; 4] = [
    Priority::Background,
    Priority::Low,
    Priority::Normal,
    Priority::Critical,
];

/// Returns a bulkhead whose only permit is taken, and the call that has it.
fn busy(config: BulkheadConfig) -> (TestBulkhead, Response) {
    let mut bulkhead = TestBulkhead::new(config);
    let mut running = bulkhead.call().1;
    assert!(is_pending(&mut running));
    (bulkhead, running)
}

async fn call_at(bulkhead: &mut TestBulkhead, priority: Priority) -> Response {
    priority.scope(async { bulkhead.call() }).await.1
}

/// Queues a call of each level, the lowest first, and returns the order in which they run.
async fn order(config: BulkheadConfig) -> Vec<u32> {
    let (mut bulkhead, running) = busy(config);
    let mut calls = Vec::new();
    for level in LEVELS {
        calls.push(call_at(&mut bulkhead, level).await);
    }
    drop(running);
    while let Some(next) = calls.iter_mut().position(|call| {
        let before = bulkhead.inner.started().len();
        assert!(is_pending(call));
        bulkhead.inner.started().len() > before
    }) {
        drop(calls.remove(next));
    }
    assert_eq!(bulkhead.counts(), (0, 0));
    bulkhead.inner.started()[1..].to_vec()
}

#[tokio::test(start_paused = true)]
async fn highest_priority_runs_first_only_if_asked() {
    let queue = config(1, 16);
    assert_eq!(order(queue.clone().by_priority(true)).await, [4, 3, 2, 1]);
    assert_eq!(order(queue).await, [1, 2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn call_above_the_share_of_its_level_has_not_run() {
    let (mut bulkhead, _running) = busy(config(1, 8).by_priority(true));
    let mut waiting = Vec::new();
    for (level, share) in LEVELS.into_iter().zip([2, 4, 6, 8]) {
        while bulkhead.handle.waiting() < share {
            let mut waits = call_at(&mut bulkhead, level).await;
            assert!(is_pending(&mut waits));
            waiting.push(waits);
        }
        let rejection = rejection(&mut call_at(&mut bulkhead, level).await);
        assert_eq!(rejection.kind(), Kind::BulkheadFull);
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(rejection.retry_after(), Some(SECOND));
    }
    assert_eq!(bulkhead.inner.started(), [0]);
}

#[tokio::test(start_paused = true)]
async fn call_without_priority_has_the_default_level() {
    let (mut bulkhead, _running) = busy(config(1, 4).by_priority(true));
    let mut waiting = [(); 3].map(|()| bulkhead.call().1);
    assert!(waiting.iter_mut().all(is_pending));
    assert!(poll(&mut bulkhead.call().1).is_ready());
    let mut critical = call_at(&mut bulkhead, Priority::Critical).await;
    assert!(is_pending(&mut critical));
}

#[tokio::test(start_paused = true)]
async fn call_in_a_backlog_waits_only_briefly() {
    let (mut bulkhead, _running) = busy(config(1, 9).backlog_wait(5 * MS));
    let mut first = bulkhead.call().1;
    advance(99 * MS).await;
    let mut second = bulkhead.call().1;
    advance(MS).await;
    let mut third = bulkhead.call().1;
    let all = [&mut first, &mut second, &mut third];
    assert!(all.into_iter().all(is_pending));
    advance(4 * MS).await;
    assert!(is_pending(&mut third));
    advance(2 * MS).await;
    let shed = rejection(&mut third);
    assert_eq!(shed.kind(), Kind::QueueTimeout);
    assert_eq!(shed.executed(), Executed::No);
    assert!(is_pending(&mut first) && is_pending(&mut second));
    advance(SECOND).await;
    assert_eq!(rejection(&mut second).kind(), Kind::QueueTimeout);
    assert_eq!(bulkhead.inner.started(), [0]);
}

#[tokio::test(start_paused = true)]
async fn empty_queue_ends_the_backlog() {
    let (mut bulkhead, running) = busy(config(1, 9).backlog_wait(5 * MS));
    let mut first = bulkhead.call().1;
    assert!(is_pending(&mut first));
    advance(SECOND / 2).await;
    drop(running);
    let mut next = bulkhead.call().1;
    assert!(is_pending(&mut next) && is_pending(&mut first));
    advance(99 * MS).await;
    assert!(is_pending(&mut next), "the queue was empty a moment ago");
    drop(first);
    assert!(is_pending(&mut next));
    assert_eq!(bulkhead.inner.started(), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn critical_call_ignores_a_backlog_of_others() {
    let shed = config(1, 9).by_priority(true).backlog_wait(5 * MS);
    let (mut bulkhead, running) = busy(shed);
    let mut low = call_at(&mut bulkhead, Priority::Low).await;
    assert!(is_pending(&mut low));
    advance(SECOND / 2).await;
    let mut critical = call_at(&mut bulkhead, Priority::Critical).await;
    let mut background = call_at(&mut bulkhead, Priority::Background).await;
    assert!(is_pending(&mut critical) && is_pending(&mut background));
    advance(6 * MS).await;
    assert_eq!(rejection(&mut background).kind(), Kind::QueueTimeout);
    drop(running);
    assert_matches!(poll(&mut critical), Poll::Pending);
    assert_eq!(bulkhead.inner.started(), [0, 2]);
}
