//! Several `in_process` elections of one name.

use std::sync::Arc;
use std::time::Duration;

use mainstay::coordination::{LeaderElection, Term};
use tokio::runtime::Builder;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const WORK: Duration = Duration::from_millis(10);

fn open(name: &'static str) -> LeaderElection {
    LeaderElection::in_process(name).unwrap()
}

/// Runs 20 jobs, each with its own election, and returns their tokens in the order of their terms.
async fn take_turns() -> Vec<u64> {
    let tokens = Arc::new(Mutex::new(Vec::new()));
    let mut tasks = JoinSet::new();
    for election in [(); 20].map(|()| open("invoices")) {
        let tokens = Arc::clone(&tokens);
        let job = move |term: Term| {
            let tokens = Arc::clone(&tokens).try_lock_owned();
            async move {
                let mut tokens = tokens.expect("another job leads");
                sleep(WORK).await;
                tokens.push(term.token().number());
            }
        };
        tasks.spawn(async move { election.lead(job).await.unwrap() });
    }
    tasks.join_all().await;
    tokens.lock().await.clone()
}

#[tokio::test(start_paused = true)]
async fn elections_of_one_name_lead_one_after_another() {
    let began = Instant::now();
    let tokens = take_turns().await;
    assert_eq!(tokens.len(), 20);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    let took = began.elapsed();
    assert!(
        took < Duration::from_secs(10),
        "a handover took a ttl: {took:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn threads_of_one_runtime_share_the_lock() {
    let guard = open("invoices").campaign().await.unwrap();
    let mut tasks = JoinSet::new();
    for _ in 0..20 {
        tasks.spawn(async { open("invoices").try_campaign().await.unwrap().is_some() });
    }
    assert_eq!(tasks.join_all().await, [false; 20]);
    drop(guard);
}

#[tokio::test(start_paused = true)]
async fn shutdown_of_one_election_leaves_the_others() {
    let (first, second) = (open("invoices"), open("invoices"));
    let token = first.campaign().await.unwrap().token();
    first.shutdown(Duration::MAX).await;
    let guard = second.campaign().await.unwrap();
    assert!(guard.token() > token);
    assert!(open("invoices").try_campaign().await.unwrap().is_none());
}

#[test]
fn other_name_or_runtime_has_its_own_lock() {
    let [one, other] = [(); 2].map(|()| Builder::new_current_thread().enable_time().build());
    let (one, other) = (one.unwrap(), other.unwrap());
    let take = async |name| open(name).try_campaign().await.unwrap();
    let guards = [
        one.block_on(take("invoices")),
        one.block_on(take("reports")),
        other.block_on(take("invoices")),
    ];
    assert!(guards.iter().all(Option::is_some));
}
