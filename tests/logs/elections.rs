//! The lines of a campaign that waits for a held lock.

use mainstay::coordination::{LeaderElection, LocalNode};
use test_support::{Events, SECOND};
use tokio::time::{sleep, timeout};

use crate::fixtures::{assert_logged, lines, name};

fn waits(events: &Events) -> usize {
    let text = lines(events).concat();
    text.matches("waits for the lock").count()
}

async fn wait_in_vain(election: &LeaderElection, seconds: u32) {
    let campaign = timeout(seconds * SECOND, election.campaign());
    campaign.await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn follower_names_the_leader_once_until_it_leads() {
    let [leader, follower, _third] = LocalNode::quorum(name()).unwrap();
    let (leader, follower) = (leader.election(), follower.election());
    let guard = leader.campaign().await.unwrap();
    let events = Events::capture();
    wait_in_vain(follower, 700).await;
    for _ in 0..20 {
        wait_in_vain(follower, 1).await;
    }
    assert_eq!(lines(&events).len(), 1, "{:#?}", lines(&events));
    assert_logged(&events, "this node waits for the lock");
    assert_logged(&events, "node 1, or an earlier run of it, has the lease");

    drop(guard);
    follower.lead(|_| async {}).await.unwrap();
    let _guard = leader.campaign().await.unwrap();
    let events = Events::capture();
    wait_in_vain(follower, 5).await;
    assert_eq!(waits(&events), 1);
}

#[tokio::test(start_paused = true)]
async fn campaigns_behind_their_own_election_log_once() {
    let election = LeaderElection::in_process(name()).unwrap();
    let _guard = election.campaign().await.unwrap();
    let events = Events::capture();
    for _ in 0..20 {
        wait_in_vain(&election, 60).await;
    }
    assert_eq!(lines(&events).len(), 1, "{:#?}", lines(&events));
    assert_logged(&events, "waits for the lock, which its own election holds");
    assert_logged(&events, "term 1 has the lease");
}

#[tokio::test(start_paused = true)]
async fn campaign_that_began_before_the_term_logs_its_wait() {
    let events = Events::capture();
    let election = LeaderElection::in_process(name()).unwrap();
    let job = || election.lead(|_| sleep(SECOND));
    tokio::try_join!(job(), job()).unwrap();
    assert_eq!(waits(&events), 1);
}

#[tokio::test(start_paused = true)]
async fn campaign_behind_a_hold_logs_its_wait() {
    let events = Events::capture();
    let election = LeaderElection::in_process(name()).unwrap();
    election.lead_once(SECOND, |_| async {}).await.unwrap();
    drop(election.campaign().await.unwrap());
    assert_eq!(waits(&events), 1);
}

#[tokio::test(start_paused = true)]
async fn free_lock_and_try_campaign_log_no_wait() {
    let events = Events::capture();
    let [leader, follower, _third] = LocalNode::quorum(name()).unwrap();
    for _ in 0..3 {
        drop(leader.election().campaign().await.unwrap());
    }
    let _guard = leader.election().campaign().await.unwrap();
    for node in [&leader, &follower] {
        assert!(node.election().try_campaign().await.unwrap().is_none());
    }
    assert_eq!(waits(&events), 0, "{:#?}", lines(&events));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_take_turns_log_few_waits() {
    let events = Events::capture();
    let [first, second, _third] = LocalNode::quorum(name()).unwrap();
    let jobs = async |node: &LocalNode| {
        for _ in 0..30 {
            node.election().lead(|_| sleep(2 * SECOND)).await.unwrap();
            sleep(SECOND).await;
        }
    };
    tokio::join!(jobs(&first), jobs(&second));
    assert_eq!(waits(&events), 4, "the 1st and the 10th wait of each node");
}
