//! Campaigns: how a node becomes the leader, and how it waits for that.

use std::assert_matches;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use mainstay::coordination::{
    CampaignError, ElectionConfig, LeaderElection, Leadership, LeadershipWatch, LeaseGuard, NodeId,
    Term, TokioClock,
};
use mainstay::test_util::drop_at_every_poll;
use test_support::{MS, SECOND};
use tokio::task::yield_now;
use tokio::time::{Instant, advance, sleep, timeout};

use super::fixtures::{Behavior, GRAIN, Op, election, settle, state_name, timing};

#[tokio::test(start_paused = true)]
async fn elected_node_leads_until_guard_is_dropped() {
    let (election, server) = election();
    assert_eq!(state_name(&election.leadership()), "follower");
    assert_eq!(
        server.log(),
        [],
        "the store must not be used before the first campaign"
    );
    let guard = election.campaign().await.unwrap();
    assert!(guard.is_valid());
    assert_eq!(guard.token().number(), 1);
    assert!(guard.remaining() > 1700 * MS);
    let leadership = election.leadership();
    assert_eq!(state_name(&leadership), "elected");
    assert!(leadership.term().unwrap().is_valid());
    drop(guard);
    assert!(
        !leadership.term().unwrap().is_valid(),
        "the term must end at once"
    );
    settle().await;
    assert_eq!(
        server.log(),
        [Op::Acquire(None), Op::Granted(1), Op::Release]
    );
    assert_eq!(state_name(&election.leadership()), "follower");
}

#[tokio::test(start_paused = true)]
async fn campaigns_run_in_order_with_separate_terms() {
    let (election, server) = election();
    let campaigns = (0..40).map(|position| {
        let election = election.clone();
        async move {
            let guard = election.campaign().await.unwrap();
            sleep(10 * MS).await;
            assert!(guard.is_valid());
            (position, guard.token().number())
        }
    });
    let mut terms = join_all(campaigns).await;
    terms.sort_by_key(|(_, token)| *token);
    let expected: Vec<_> = (0..40).map(|position| (position, position + 1)).collect();
    assert_eq!(terms, expected);
    settle().await;
    assert_eq!(server.released().len(), 40);
}

#[tokio::test(start_paused = true)]
async fn cancelled_campaigns_are_skipped() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    let mut left: Vec<_> = (0..100).map(|_| Box::pin(election.campaign())).collect();
    for campaign in &mut left {
        assert!(campaign.as_mut().now_or_never().is_none());
    }
    let mut last = Box::pin(election.campaign());
    assert!(last.as_mut().now_or_never().is_none());
    drop(left);
    drop(guard);
    assert_eq!(last.await.unwrap().token().number(), 2);
    settle().await;
    assert_eq!(
        server.request_count(),
        2,
        "cancelled campaigns must not request the lease"
    );
}

#[tokio::test(start_paused = true)]
async fn taken_lease_is_requested_again_after_suggested_time() {
    let (election, server) = election();
    let leader = Some(NodeId(7));
    server
        .state()
        .acquires
        .once(Behavior::Taken(leader, SECOND));
    let (guard, ()) = tokio::join!(election.campaign(), async {
        settle().await;
        let known = election.leadership();
        assert_matches!(known, Leadership::Follower { leader: it } if it == leader);
    });
    assert!(guard.unwrap().is_valid());
    let requested = server.times(|op| matches!(op, Op::Acquire(_)));
    assert_eq!(requested.len(), 2);
    assert!((1000..=1002).contains(&requested[1]), "{requested:?}");
}

#[tokio::test(start_paused = true)]
async fn released_lease_is_requested_at_once() {
    let (first, server) = election();
    let store = server.store(2, TokioClock::new());
    let second = LeaderElection::new("billing", store, ElectionConfig::default()).unwrap();
    let guard = first.campaign().await.unwrap();
    let start = Instant::now();
    let (won, resigned) = tokio::join!(second.campaign(), async {
        sleep(500 * MS).await;
        guard.resign(SECOND).await
    });
    assert_eq!(resigned, mainstay::coordination::Resigned::Free);
    assert_eq!(won.unwrap().token().number(), 2);
    assert!(start.elapsed() < 500 * MS + GRAIN, "{:?}", start.elapsed());
}

/// The store suggests how long to wait. The election limits that time.
#[tokio::test(start_paused = true)]
async fn request_rate_is_limited_for_every_response() {
    for (behavior, hints, least, most) in [
        (Behavior::Taken(None, Duration::ZERO), false, 400, 500),
        (Behavior::Taken(None, Duration::MAX), false, 4, 5),
        (Behavior::Taken(None, Duration::MAX), true, 400, 500),
        (Behavior::Unavailable(Duration::ZERO), false, 400, 500),
        (Behavior::Unavailable(Duration::MAX), false, 4, 5),
        (Behavior::Unavailable(100 * MS), false, 95, 101),
        (Behavior::Hang, false, 4, 5),
        (Behavior::Late(1801 * MS), false, 4, 6),
        (Behavior::Spent, false, 40, 60),
    ] {
        let (election, server) = election();
        server.state().hints = hints;
        server.state().acquires.otherwise(behavior);
        let waited = timeout(10 * SECOND, election.campaign()).await;
        assert!(waited.is_err(), "{behavior:?}");
        let requested = server.request_count();
        assert!(
            (least..=most).contains(&requested),
            "{behavior:?}: {requested}"
        );
        server.state().acquires.otherwise(Behavior::Serve);
        let won = timeout(3 * SECOND, election.campaign()).await;
        assert!(won.unwrap().unwrap().is_valid(), "{behavior:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_grant_is_released_before_next_request() {
    for behavior in [Behavior::Hang, Behavior::Late(1801 * MS)] {
        let (election, server) = election();
        server.state().acquires.once(behavior);
        let guard = election.campaign().await.unwrap();
        assert_eq!(guard.token().number(), 2, "{behavior:?}");
        let log = server.log();
        let released = log.iter().position(|op| *op == Op::Release).unwrap();
        let requested = log.iter().rposition(|op| *op == Op::Acquire(None)).unwrap();
        assert!(released < requested, "{log:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_campaign_releases_requested_lease() {
    for behavior in [
        Behavior::Hang,
        Behavior::Late(SECOND),
        Behavior::Taken(None, SECOND),
        Behavior::Unavailable(SECOND),
    ] {
        let (election, server) = election();
        server.state().acquires.once(behavior);
        assert!(timeout(100 * MS, election.campaign()).await.is_err());
        settle().await;
        assert_eq!(
            server.log(),
            [Op::Acquire(None), Op::Release],
            "{behavior:?}"
        );
        assert!(!server.is_held());
    }
}

#[tokio::test(start_paused = true)]
async fn store_that_exhausts_tokio_budget_still_times_out() {
    let (election, server) = election();
    server.state().acquires.once(Behavior::Spin);
    server.state().releases.once(Behavior::Spin);
    let campaign = tokio::spawn(async move { election.campaign().await.map(drop) });
    // A runtime that is never idle does not advance its paused clock.
    for _ in 0..50 {
        advance(100 * MS).await;
        yield_now().await;
    }
    campaign.await.unwrap().unwrap();
    let log = server.log();
    let tried = [Op::Acquire(None), Op::Release, Op::Acquire(None)];
    assert!(log.starts_with(&tried), "{log:?}");
}

#[tokio::test(start_paused = true)]
async fn grant_just_before_its_deadline_is_used() {
    let (election, server) = election();
    server.state().acquires.once(Behavior::Late(1790 * MS));
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token().number(), 1);
    assert!(guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn exhausted_tokens_end_campaigns_at_limited_rate() {
    let (election, server) = election();
    server.state().acquires.otherwise(Behavior::Exhausted);
    let storm = async {
        loop {
            let error = election.campaign().await.unwrap_err();
            assert_eq!(error, CampaignError::Exhausted);
        }
    };
    assert!(timeout(10 * SECOND, storm).await.is_err());
    assert!(server.request_count() <= 60, "{}", server.request_count());
}

#[tokio::test(start_paused = true)]
async fn next_campaign_waits_for_rest_of_pause() {
    let (election, server) = election();
    server.state().acquires.otherwise(Behavior::Exhausted);
    let hurry = async {
        loop {
            let _ = timeout(5 * MS, election.campaign()).await;
        }
    };
    assert!(timeout(10 * SECOND, hurry).await.is_err());
    assert!(
        (40..=60).contains(&server.request_count()),
        "{}",
        server.request_count()
    );
}

#[tokio::test(start_paused = true)]
async fn campaign_dropped_at_any_poll_releases_everything() {
    let (election, server) = election();
    let scripts: [&[Behavior]; 5] = [
        &[],
        &[Behavior::Late(SECOND)],
        &[Behavior::Taken(None, SECOND)],
        &[Behavior::Unavailable(SECOND), Behavior::Late(SECOND)],
        &[Behavior::Hang],
    ];
    for script in scripts {
        let polls = drop_at_every_poll(
            || {
                for behavior in script {
                    server.state().acquires.once(*behavior);
                }
                election.campaign()
            },
            |_| {},
        )
        .await;
        assert!(polls >= 2, "the campaign waits at least for the driver");
        sleep(10 * SECOND).await;
        server.state().acquires = super::fixtures::Script::new();
        assert!(!server.is_held(), "{script:?}");
        assert!(
            server.state().holder.is_none(),
            "{script:?}: the lease was not released"
        );
        assert_eq!(state_name(&election.leadership()), "follower");
        let guard = timeout(SECOND, election.campaign()).await;
        drop(guard.expect("the lease is free").unwrap());
        settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_release_blocks_next_campaign_for_one_lease_at_most() {
    let (election, server) = election();
    server.state().releases.once(Behavior::Hang);
    drop(election.campaign().await.unwrap());
    let start = Instant::now();
    assert!(election.campaign().await.unwrap().is_valid());
    assert!(start.elapsed() <= timing().held() + GRAIN);
}

#[tokio::test(start_paused = true)]
async fn very_short_leases_are_requested_at_limited_rate() {
    let (election, server) = election();
    server.state().acquires.otherwise(Behavior::Short);
    server.state().renewals.otherwise(Behavior::Hang);
    let storm = async {
        loop {
            let guard = election.campaign().await.unwrap();
            guard.lost().await;
        }
    };
    assert!(timeout(10 * SECOND, storm).await.is_err());
    assert!(
        (10..=60).contains(&server.request_count()),
        "{}",
        server.request_count()
    );
}

#[test]
fn election_types_are_send_and_sync() {
    fn anywhere<T: Send + Sync + std::fmt::Debug + 'static>() {}
    anywhere::<LeaderElection>();
    anywhere::<LeaseGuard>();
    anywhere::<Term>();
    anywhere::<LeadershipWatch>();
}
