//! The suite for lease stores, on the stores of this crate and on stores that break a rule.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use mainstay::coordination::conformance::{check, check_expiry};
use mainstay::coordination::{
    AcceptorId, AcceptorService, AcquireError, Clock, EphemeralTokenStore, FencingToken, Grant,
    LeaseStore, NodeId, QuorumConfig, QuorumLease, RenewError, Safety, Timing, TimingConfig,
    TokioClock,
};
use mainstay::test_util::{Failure, Report};

use crate::fixtures::token;

type Quorum = QuorumLease<AcceptorService>;

/// Returns a function that opens the leases of a majority of three acceptors.
fn quorum() -> impl Fn(&str, NodeId) -> Quorum {
    let timing = Timing::new(TimingConfig::default()).unwrap();
    let clock = TokioClock::new();
    let resources: Mutex<HashMap<String, [(AcceptorId, AcceptorService); 3]>> = Mutex::default();
    move |resource, node| {
        let mut resources = resources.lock().unwrap();
        let acceptors = resources.entry(resource.to_owned()).or_insert_with(|| {
            [1, 2, 3].map(AcceptorId).map(|id| {
                let tokens = EphemeralTokenStore::new(resource);
                let acceptor = AcceptorService::embedded(resource, id, timing, tokens, clock);
                (id, acceptor)
            })
        });
        let config = QuorumConfig::new(timing).clock(clock);
        QuorumLease::new(resource, node, acceptors.clone(), config).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn quorum_passes_all_cases() {
    check(quorum()).await.unwrap();
    check_expiry(quorum()).await.unwrap();
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn folder_passes_the_cases_without_expiry() {
    use mainstay::coordination::FolderLease;

    use test_support::passes_in_own_process;

    if passes_in_own_process("conformance::folder_passes_the_cases_without_expiry") {
        return;
    }
    let folder = crate::folder::Folder::new();
    let open = |resource: &str, _| FolderLease::new(resource.to_owned(), &folder.0).unwrap();
    check(open).await.unwrap();
}

/// A rule that a store breaks.
#[derive(Clone, Copy, Debug)]
enum Broken {
    SameToken,
    IgnoresFloor,
    RenewsWithoutLease,
    KeepsReleased,
    EndsLate,
}

struct BrokenLease(Quorum, Broken);

impl LeaseStore for BrokenLease {
    const SAFETY: Safety = Safety::Advisory;

    fn timing(&self) -> Timing {
        self.0.timing()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        self.0.clock()
    }

    async fn acquire(&mut self, floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        let ignores = matches!(self.1, Broken::IgnoresFloor);
        let mut grant = self.0.acquire(floor.filter(|_| !ignores)).await?;
        match self.1 {
            Broken::SameToken => grant.token = token(7),
            Broken::EndsLate => grant.ends = grant.ends.after(self.timing().ttl()),
            _ => {}
        }
        Ok(grant)
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        let renewed = self.0.renew().await;
        if matches!(self.1, Broken::RenewsWithoutLease) && renewed.is_err() {
            let now = self.clock().now();
            return Ok(Grant::new(token(1), now, &self.timing()));
        }
        renewed
    }

    async fn release(&mut self) {
        if !matches!(self.1, Broken::KeepsReleased) {
            self.0.release().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn broken_stores_fail_the_case_for_their_rule() {
    let expected = [
        (Broken::SameToken, "new_term_has_a_larger_token"),
        (Broken::IgnoresFloor, "token_is_above_the_floor"),
        (Broken::RenewsWithoutLease, "renewal_without_lease_is_lost"),
        (Broken::KeepsReleased, "released_lease_is_free"),
        (Broken::EndsLate, "lease_excludes_other_nodes"),
    ];
    for (broken, case) in expected {
        let open = quorum();
        let report: Report = check(|resource, node| BrokenLease(open(resource, node), broken))
            .await
            .expect_err("the store breaks a rule");
        let failed: Vec<_> = report.failures().iter().map(Failure::case).collect();
        assert!(failed.contains(&case), "{broken:?}: {failed:?}");
    }
}
