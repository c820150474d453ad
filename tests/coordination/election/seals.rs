//! A new term locks out earlier terms before it begins.

use std::assert_matches;
use std::collections::VecDeque;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{
    CampaignError, ElectionConfig, FencingGate, FencingToken, LeaderElection, Seal, TokioClock,
    Unsealed,
};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, timeout};

use super::fixtures::{Behavior, GRAIN, LeaseServer, Op, changes, settle, state_name};
use crate::fixtures::token;

#[derive(Clone, Copy, Debug)]
enum SealResult {
    Sealed,
    After(Duration),
    Hangs,
    Stale(u64),
    Failed,
}

/// A seal that responds according to a script, and then succeeds.
#[derive(Clone, Debug, Default)]
struct ScriptedSeal {
    results: Arc<Mutex<VecDeque<SealResult>>>,
    requested: Arc<Mutex<Vec<u64>>>,
}

impl ScriptedSeal {
    fn new(results: impl IntoIterator<Item = SealResult>) -> Self {
        let seal = Self::default();
        seal.results.lock().unwrap().extend(results);
        seal
    }
}

impl Seal for ScriptedSeal {
    async fn seal(&self, token: FencingToken) -> Result<(), Unsealed> {
        self.requested.lock().unwrap().push(token.number());
        let results = self.results.lock().unwrap().pop_front();
        match results.unwrap_or(SealResult::Sealed) {
            SealResult::Sealed => Ok(()),
            SealResult::After(wait) => {
                sleep(wait).await;
                Ok(())
            }
            SealResult::Hangs => pending().await,
            SealResult::Stale(high) => Err(Unsealed::Stale {
                high: FencingToken::from_number(high).unwrap(),
            }),
            SealResult::Failed => Err(Unsealed::Failed("no route".into())),
        }
    }
}

fn sealed_by(seal: impl Seal) -> (LeaderElection, LeaseServer) {
    let server = LeaseServer::new();
    let store = server.store(1, TokioClock::new());
    let config = ElectionConfig::default().sealing(seal);
    (
        LeaderElection::new("billing", store, config).unwrap(),
        server,
    )
}

#[tokio::test(start_paused = true)]
async fn term_is_reported_after_seal_and_renewed_during_it() {
    let (election, server) = sealed_by(ScriptedSeal::new([SealResult::After(1700 * MS)]));
    let changes = changes(&election);
    let start = Instant::now();
    let guard = election.campaign().await.unwrap();
    assert!(start.elapsed() >= 1700 * MS);
    assert!(guard.remaining() > 700 * MS, "{:?}", guard.remaining());
    assert!(server.times(|op| op == Op::Renewed).len() >= 2);
    settle().await;
    let seen = changes.lock().unwrap().clone();
    assert_matches!(seen[..], [(1700..=1702, "elected")], "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn hanging_seal_releases_first_lease_and_campaigns_again() {
    let seal = ScriptedSeal::new([SealResult::Hangs]);
    let (election, server) = sealed_by(seal.clone());
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token(), token(2));
    assert_eq!(*seal.requested.lock().unwrap(), [1, 2]);
    let released = server.released();
    assert_matches!(released[..], [1800..=1802], "{released:?}");
    let requested = server.times(|op| matches!(op, Op::Acquire(_)));
    assert!(
        requested[1] >= released[0] + 180,
        "the next request must come after a pause"
    );
}

#[tokio::test(start_paused = true)]
async fn hanging_seal_without_renewal_ends_with_lease() {
    for renewals in [Behavior::Unknown, Behavior::Hang, Behavior::Lost] {
        let (election, server) = sealed_by(ScriptedSeal::new([SealResult::Hangs]));
        server.state().renewals.once(renewals);
        let changes = changes(&election);
        let guard = timeout(3 * SECOND, election.campaign()).await;
        assert_eq!(guard.unwrap().unwrap().token(), token(2), "{renewals:?}");
        let words: Vec<_> = changes.lock().unwrap().iter().map(|it| it.1).collect();
        assert!(
            !words.contains(&"lost"),
            "a term that was never reported must not be reported as lost"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn next_token_is_above_highest_token_of_resource() {
    let seal = ScriptedSeal::new([SealResult::Stale(41), SealResult::Stale(99)]);
    let (election, server) = sealed_by(seal.clone());
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token(), token(100));
    assert_eq!(*seal.requested.lock().unwrap(), [1, 42, 100]);
    assert_eq!(server.released().len(), 2);
    let requested = server.times(|op| matches!(op, Op::Acquire(_)));
    assert!(requested[1] >= 180 && requested[2] >= 360, "{requested:?}");
}

#[tokio::test(start_paused = true)]
async fn largest_token_seen_is_reported_at_limited_rate() {
    let seal = ScriptedSeal::new([SealResult::Stale(u64::MAX); 1000]);
    let (election, server) = sealed_by(seal.clone());
    let storm = async {
        loop {
            let error = election.campaign().await.unwrap_err();
            assert_eq!(error, CampaignError::Exhausted);
        }
    };
    assert!(timeout(10 * SECOND, storm).await.is_err());
    let requested = seal.requested.lock().unwrap().len();
    assert!((20..=60).contains(&requested), "{requested}");
    assert_eq!(
        server.state().high,
        requested as u64,
        "each failed term must use one token only"
    );
}

#[tokio::test(start_paused = true)]
async fn last_free_token_is_used_once() {
    let (election, server) = sealed_by(ScriptedSeal::new([SealResult::Stale(u64::MAX - 1)]));
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token(), token(u64::MAX));
    drop(guard);
    let error = election.campaign().await.unwrap_err();
    assert_eq!(error, CampaignError::Exhausted);
    assert_eq!(server.log().last(), Some(&Op::Acquire(Some(u64::MAX - 1))));
}

#[tokio::test(start_paused = true)]
async fn failed_seal_releases_lease_and_is_retried_after_pause() {
    let seal = ScriptedSeal::new([SealResult::Failed; 1000]);
    let (election, server) = sealed_by(seal.clone());
    assert!(timeout(10 * SECOND, election.campaign()).await.is_err());
    settle().await;
    let tried = seal.requested.lock().unwrap().len();
    assert!((40..=56).contains(&tried), "{tried}");
    assert_eq!(server.released().len(), tried);
    assert!(!server.is_held());
    assert_eq!(state_name(&election.leadership()), "follower");
}

#[tokio::test(start_paused = true)]
async fn campaign_cancelled_during_seal_releases_lease() {
    let (election, server) = sealed_by(ScriptedSeal::new([SealResult::Hangs]));
    assert!(timeout(100 * MS, election.campaign()).await.is_err());
    settle().await;
    assert_matches!(server.released()[..], [100..=102]);
    assert!(!server.is_held());
    let start = Instant::now();
    assert_eq!(election.campaign().await.unwrap().token(), token(2));
    assert!(
        start.elapsed() <= GRAIN,
        "no pause is needed after a cancelled campaign"
    );
}

#[tokio::test(start_paused = true)]
async fn new_term_begins_after_older_permits_are_released() {
    let gate = FencingGate::in_memory(None);
    let (election, _server) = sealed_by(gate.clone());
    let first = election.campaign().await.unwrap();
    let permit = gate.enter(first.token()).await.unwrap();
    drop(first);
    let (second, ()) = tokio::join!(election.campaign(), async {
        sleep(500 * MS).await;
        assert_eq!(state_name(&election.leadership()), "follower");
        drop(permit);
    });
    let second = second.unwrap();
    assert!(gate.try_enter(token(1)).is_err());
    assert!(gate.try_enter(second.token()).is_ok());
}

#[tokio::test(start_paused = true)]
async fn closure_can_seal() {
    let (election, _server) = sealed_by(|token: FencingToken| async move {
        sleep(MS * u32::try_from(token.number()).unwrap()).await;
        Ok(())
    });
    assert!(election.campaign().await.unwrap().is_valid());
}
