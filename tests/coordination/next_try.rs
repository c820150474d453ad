//! Each way to end a campaign or a term, followed at once by a try, which must win.

use std::future::{pending, ready};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::time::Duration;

use futures::{FutureExt as _, poll};
use mainstay::coordination::{
    AcceptorId, AcceptorService, ElectionConfig, EphemeralTokenStore, FencingToken, LeaderElection,
    NodeId, QuorumConfig, QuorumLease, Term, Timing, TimingConfig, TokioClock,
};
use test_support::{MS, SECOND, runtime};
use tokio::runtime::Builder;
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

#[derive(Clone, Copy, Debug)]
enum Ending {
    Drop,
    Resign,
    CancelledResign,
    EarlyReturn,
    Panic,
    Abort,
    CancelledCampaign,
    CancelledTry,
    CancelledLead,
    CancelledLeadOnce,
    RejectedTry,
    PassedHold,
}

impl Ending {
    const ALL: [Self; 12] = [
        Self::Drop,
        Self::Resign,
        Self::CancelledResign,
        Self::EarlyReturn,
        Self::Panic,
        Self::Abort,
        Self::CancelledCampaign,
        Self::CancelledTry,
        Self::CancelledLead,
        Self::CancelledLeadOnce,
        Self::RejectedTry,
        Self::PassedHold,
    ];

    /// Runs a campaign of `election`, and ends it. A later `round` cancels a campaign later.
    async fn run(self, election: &LeaderElection, rival: &LeaderElection, round: u32) {
        let win = async || election.campaign().await.unwrap();
        let started = Notify::new();
        let endless = |_| {
            started.notify_one();
            pending::<()>()
        };
        match self {
            Self::Drop => drop(win().await),
            Self::Resign => _ = win().await.resign(Duration::MAX).await,
            Self::CancelledResign => drop(win().await.resign(Duration::MAX)),
            Self::EarlyReturn => {
                let job = async {
                    let guard = win().await;
                    guard.run(ready(Err::<(), _>("failed"))).await.unwrap()?;
                    Ok(guard.resign(Duration::MAX).await)
                };
                assert_eq!(job.await, Err("failed"));
            }
            Self::Panic => {
                let panics = async { resume_unwind(Box::new("on purpose")) };
                let job = async { win().await.run(panics).await };
                assert!(AssertUnwindSafe(job).catch_unwind().await.is_err());
            }
            Self::Abort => abort(election.clone()).await,
            Self::CancelledCampaign => cancel(election.campaign(), round).await,
            Self::CancelledTry => cancel(election.try_campaign(), round).await,
            Self::CancelledLead => tokio::select! {
                result = election.lead(endless) => panic!("{result:?}"),
                () = started.notified() => {}
            },
            Self::CancelledLeadOnce => tokio::select! {
                result = election.lead_once(Duration::ZERO, endless) => panic!("{result:?}"),
                () = started.notified() => {}
            },
            Self::RejectedTry => {
                let guard = rival.campaign().await.unwrap();
                assert!(election.try_campaign().await.unwrap().is_none());
                guard.resign(Duration::MAX).await;
            }
            Self::PassedHold => {
                let ran = election.lead_once(MS, |_| sleep(2 * MS)).await;
                assert_eq!(ran, Ok(Some(())));
            }
        }
    }
}

async fn abort(election: LeaderElection) {
    let (started, has_started) = oneshot::channel();
    let task = tokio::spawn(async move {
        let guard = election.campaign().await.unwrap();
        started.send(()).unwrap();
        guard.run(pending::<()>()).await
    });
    has_started.await.unwrap();
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
}

/// Starts `campaign`, lets the driver run, and drops the campaign without reading its reply.
async fn cancel(campaign: impl Future, yields: u32) {
    let mut campaign = pin!(campaign);
    drop(poll!(&mut campaign));
    for _ in 0..yields {
        yield_now().await;
    }
}

#[derive(Clone, Copy, Debug)]
enum Try {
    Campaign,
    LeadOnce,
}

impl Try {
    async fn run(self, election: &LeaderElection) -> Option<FencingToken> {
        match self {
            Self::Campaign => Some(election.try_campaign().await.unwrap()?.token()),
            Self::LeadOnce => {
                let job = |term: Term| ready(term.token());
                election.lead_once(Duration::ZERO, job).await.unwrap()
            }
        }
    }
}

/// Returns the rows of the table in which the try got no term.
async fn failed_rows([election, rival]: [LeaderElection; 2]) -> Vec<(Ending, Try, u32)> {
    let mut failed = Vec::new();
    let mut last_token = None;
    for round in 0..8 {
        for ending in Ending::ALL {
            for next in [Try::Campaign, Try::LeadOnce] {
                ending.run(&election, &rival, round).await;
                match next.run(&election).await {
                    Some(token) => assert!(last_token.replace(token) < Some(token)),
                    None => failed.push((ending, next, round)),
                }
                // `lead` waits for its release, so the next row starts with a free lock.
                election.lead(|_| ready(())).await.unwrap();
            }
        }
    }
    failed
}

fn assert_each_try_wins(candidates: impl Fn() -> [LeaderElection; 2]) {
    let mut several = Builder::new_multi_thread();
    let several = several.worker_threads(3).enable_time().build().unwrap();
    for (threads, runtime) in [("one thread", runtime()), ("several threads", several)] {
        let table = async { timeout(600 * SECOND, failed_rows(candidates())).await };
        let failed = runtime.block_on(table).expect("no call hangs");
        assert!(failed.is_empty(), "{threads}: {failed:?}");
    }
}

#[test]
fn next_try_wins_in_a_process() {
    assert_each_try_wins(|| {
        let election = LeaderElection::in_process("next-try").unwrap();
        [election.clone(), election]
    });
}

#[cfg(unix)]
#[test]
fn next_try_wins_in_a_folder() {
    if test_support::passes_in_own_process("next_try::next_try_wins_in_a_folder") {
        return;
    }
    let folder = crate::folder::Folder::new();
    let candidate = || LeaderElection::in_folder("invoices", &folder.0).unwrap();
    assert_each_try_wins(|| [candidate(), candidate()]);
}

#[test]
fn next_try_wins_in_a_quorum() {
    assert_each_try_wins(|| {
        // The ttl is long enough for a busy machine.
        let timing = Timing::new(TimingConfig::default().ttl(10 * SECOND)).unwrap();
        let clock = TokioClock::new();
        let acceptors = [1, 2, 3].map(AcceptorId).map(|id| {
            let tokens = EphemeralTokenStore::new("invoices");
            let acceptor = AcceptorService::embedded("invoices", id, timing, tokens, clock);
            (id, acceptor)
        });
        [1, 2].map(NodeId).map(|node| {
            let config = QuorumConfig::new(timing).clock(clock);
            let lease = QuorumLease::new("invoices", node, acceptors.clone(), config).unwrap();
            LeaderElection::new("invoices", lease, ElectionConfig::default()).unwrap()
        })
    });
}
