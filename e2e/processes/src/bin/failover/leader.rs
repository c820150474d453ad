//! A node that writes to the resource while it leads.

use std::time::Duration;

use mainstay::coordination::{
    ElectionConfig, FencingToken, LeaderElection, LeaseStore, Term, Unsealed,
};
use tower::BoxError;

use crate::wire::{self, Http, RESOURCE};

/// Campaigns for the lease and writes while this node leads, for ever.
pub(crate) async fn lead(
    id: u32,
    lease: impl LeaseStore,
    port: u16,
    http: Http,
) -> Result<(), BoxError> {
    let seals = http.clone();
    let seal = move |token| {
        let http = seals.clone();
        async move { wire::send(&http, port, "/seal", token, Vec::new()).await }
    };
    let election = LeaderElection::new(RESOURCE, lease, ElectionConfig::default().sealing(seal))?;
    loop {
        let guard = election.campaign().await?;
        let term = guard.term().clone();
        if let Ok(high) = guard.run(write(id, term, http.clone(), port)).await {
            guard.superseded_by(high);
        }
    }
}

/// Writes until the resource rejects a write. Returns the token from the rejection.
///
/// The writes are deliberately unsafe. Each one checks the term, waits for a while, and then sends
/// the line in a detached task. If the process is paused in between, the write is sent long after
/// the lease has expired. A lease cannot prevent this; the gate does.
async fn write(id: u32, term: Term, http: Http, port: u16) -> FencingToken {
    for number in 0_u64.. {
        if !term.is_valid() {
            break;
        }
        let (http, token) = (http.clone(), term.token());
        let sent = tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let line = format!("{token} {id} {number}\n");
            wire::send(&http, port, "/write", token, line.into_bytes()).await
        });
        if let Ok(Err(Unsealed::Stale { high })) = sent.await {
            return high;
        }
    }
    std::future::pending().await
}
