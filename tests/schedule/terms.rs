//! The end of a term, and the next one.

use std::assert_matches;
use std::future::pending;
use std::sync::Mutex;

use mainstay::coordination::{FencingToken, LeaderElection, LocalNode, ManualClock};
use mainstay::idempotency::MemoryStore;
use mainstay::schedule::Schedule;
use test_support::SECOND;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::election::lone_election;
use crate::process::{Calendar, succeed, succeed_after};
use crate::{HOUR, MINUTE};

#[tokio::test(start_paused = true)]
async fn loop_around_campaign_gets_its_next_term() {
    let job = Calendar::new().job(Schedule::every(HOUR), &MemoryStore::default());
    let [node, _second, _third] = LocalNode::quorum("report").unwrap();
    let mut tokens = Vec::new();
    let campaigns = async {
        loop {
            let guard = node.election().campaign().await.unwrap();
            let report = |_, token| {
                tokens.push(token);
                succeed_after(MINUTE)
            };
            job.clone().run(guard.term().clone(), report).await;
        }
    };
    let outage = async {
        sleep(30 * SECOND).await;
        node.disconnect();
        sleep(20 * SECOND).await;
        node.reconnect();
        sleep(3 * MINUTE).await;
    };
    tokio::select! {
        () = campaigns => {}
        () = outage => {}
    }
    assert_matches!(tokens[..], [cut, next] if cut < next, "{tokens:?}");
}

#[tokio::test(start_paused = true)]
async fn spawned_job_returns_when_its_leader_resigns() {
    let job = Calendar::new().job(Schedule::every(HOUR), &MemoryStore::default());
    let election = LeaderElection::in_process("report").unwrap();
    let guard = election.campaign().await.unwrap();
    let term = guard.term().clone();
    let task = tokio::spawn(job.clone().run(term.clone(), |_, _| succeed(0)));
    sleep(MINUTE).await;
    assert!(!task.is_finished());
    guard.resign(SECOND).await;
    timeout(SECOND, task).await.unwrap().unwrap();

    sleep(HOUR).await;
    let mut runs = 0;
    let count = |_, _| {
        runs += 1;
        succeed(0)
    };
    timeout(SECOND, job.run(term, count)).await.unwrap();
    assert_eq!(runs, 0);
}

/// The term ends within one poll, so `run` notices that before `lead` does.
#[tokio::test(start_paused = true)]
async fn lead_continues_after_a_run_blocks_past_its_term() {
    let clock = ManualClock::default();
    let election = lone_election(clock.clone());
    let job = Calendar::new().job(Schedule::every(HOUR), &MemoryStore::default());
    let (tokens, clock) = (&Mutex::new(Vec::new()), &clock);
    let report = |_, token: FencingToken| async move {
        tokens.lock().unwrap().push(token.number());
        if token.number() == 1 {
            clock.advance(HOUR);
            pending::<()>().await;
        }
        Ok::<_, BoxError>(())
    };
    let leading = election.lead(|term| job.clone().run(term, report));
    timeout(30 * MINUTE, leading)
        .await
        .expect_err("`lead` returned");
    assert_eq!(*tokens.lock().unwrap(), [1, 2]);
}
