//! The quorum of `LocalNode`.

mod histories;

use std::future::pending;
use std::time::Duration;

use mainstay::ConfigError;
use mainstay::coordination::{Leadership, LocalNode, NodeId};
use test_support::{MS, SECOND};
use tokio::time::{Instant, advance, sleep, timeout};

const TTL: Duration = Duration::from_secs(2);

#[tokio::test(start_paused = true)]
async fn size_must_be_an_odd_number_up_to_63() {
    fn error<const N: usize>() -> ConfigError {
        LocalNode::quorum::<N>("lock").unwrap_err()
    }
    async fn elects<const N: usize>() {
        let nodes = LocalNode::quorum::<N>("lock").unwrap();
        let last = nodes.last().unwrap();
        assert_eq!(last.id(), NodeId(N.try_into().unwrap()));
        let guard = last.election().campaign().await.unwrap();
        assert_eq!(guard.token().number(), 1);
    }
    let errors = [error::<0>(), error::<2>(), error::<64>(), error::<65>()];
    for (error, size) in errors.iter().zip(["0", "2", "64", "65"]) {
        let text = error.to_string();
        for part in ["nodes", size, "an odd number from 1 to 63"] {
            assert!(text.contains(part), "{text}");
        }
    }
    elects::<1>().await;
    elects::<3>().await;
    elects::<63>().await;
}

#[test]
fn quorum_outside_of_a_runtime_is_an_error() {
    LocalNode::quorum::<3>("lock").unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn each_quorum_is_a_separate_lock() {
    let [first, ..] = LocalNode::quorum::<3>("lock").unwrap();
    let [other, ..] = LocalNode::quorum::<3>("lock").unwrap();
    let _guard = first.election().campaign().await.unwrap();
    assert!(other.election().try_campaign().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn dropped_nodes_keep_voting() {
    let [first, second, third] = LocalNode::quorum("lock").unwrap();
    drop((second, third));
    let guard = first.election().campaign().await.unwrap();
    guard.run(sleep(10 * TTL)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn follower_names_the_leader_by_its_id() {
    let [first, second, _third] = LocalNode::quorum("lock").unwrap();
    let _guard = second.election().campaign().await.unwrap();
    assert!(first.election().try_campaign().await.unwrap().is_none());
    let Leadership::Follower { leader } = first.election().leadership() else {
        panic!("both nodes lead");
    };
    assert_eq!(leader, Some(second.id()));
}

#[tokio::test(start_paused = true)]
async fn disconnected_leader_stops_before_the_next_one_leads() {
    let [first, second, _third] = LocalNode::quorum("lock").unwrap();
    let guard = first.election().campaign().await.unwrap();
    let start = Instant::now();
    first.clone().disconnect();
    guard.run(sleep(TTL)).await.unwrap_err();

    assert!(second.election().try_campaign().await.unwrap().is_none());
    let next = second.election().campaign().await.unwrap();
    assert!(start.elapsed() >= TTL);
    assert!(next.token() > guard.token());
}

#[tokio::test(start_paused = true)]
async fn disconnected_node_neither_votes_nor_gets_votes() {
    let [first, second, third] = LocalNode::quorum("lock").unwrap();
    first.disconnect();
    second.disconnect();
    for node in [&first, &third] {
        let campaign = timeout(10 * TTL, node.election().campaign());
        campaign.await.unwrap_err();
    }
    first.reconnect();
    let campaign = timeout(10 * TTL, first.election().campaign());
    let _guard = campaign.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn leader_survives_a_cut_one_second_after_a_reconnect() {
    for phase in 0..20 {
        let [first, second, third] = LocalNode::quorum("lock").unwrap();
        second.disconnect();
        let guard = first.election().campaign().await.unwrap();
        sleep(5 * TTL + phase * 50 * MS).await;
        second.reconnect();
        sleep(SECOND).await;
        third.disconnect();
        assert!(guard.run(sleep(5 * TTL)).await.is_ok(), "phase {phase}");
    }
}

#[tokio::test(start_paused = true)]
async fn sleep_keeps_the_term_and_advance_ends_it() {
    let [first, ..] = LocalNode::quorum::<3>("lock").unwrap();
    let guard = first.election().campaign().await.unwrap();
    sleep(60 * SECOND).await;
    assert!(guard.term().is_valid());
    advance(60 * SECOND).await;
    assert!(!guard.term().is_valid());
}

/// The acceptors can still have the lease of the lost term when the node campaigns again.
#[tokio::test(start_paused = true)]
async fn deposed_node_never_reports_itself_as_the_leader() {
    for cut in (1700..2600).step_by(150) {
        let [node, ..] = LocalNode::quorum::<3>("lock").unwrap();
        let election = node.election().clone();
        let job = tokio::spawn(async move { election.lead(|_| pending::<()>()).await });
        sleep(MS).await;
        node.disconnect();
        sleep(cut * MS).await;
        node.reconnect();
        for _ in 0..800 {
            sleep(5 * MS).await;
            if let Leadership::Follower { leader } = node.election().leadership() {
                assert_eq!(leader, None, "after a cut of {cut} ms");
            }
        }
        assert!(node.election().is_leader());
        job.abort();
    }
}
