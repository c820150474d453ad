//! Test cases for implementations of [`LeaseStore`].
//!
//! ```
//! use mainstay::coordination::conformance::{check, check_expiry};
//! use mainstay::coordination::{
//!     AcceptorId, AcceptorService, EphemeralTokenStore, QuorumConfig, QuorumLease, Timing,
//!     TimingConfig, TokioClock,
//! };
//! use std::collections::HashMap;
//! use std::sync::Mutex;
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let timing = Timing::new(TimingConfig::default())?;
//! let clock = TokioClock::new();
//! let acceptors = Mutex::new(HashMap::new());
//! let open = |resource: &str, node| {
//!     let mut acceptors = acceptors.lock().unwrap();
//!     let acceptor = acceptors.entry(resource.to_owned()).or_insert_with(|| {
//!         let tokens = EphemeralTokenStore::new(resource);
//!         AcceptorService::embedded(resource, AcceptorId(1), timing, tokens, clock)
//!     });
//!     let acceptors = [(AcceptorId(1), acceptor.clone())];
//!     let config = QuorumConfig::new(timing).clock(clock);
//!     QuorumLease::new(resource, node, acceptors, config).unwrap()
//! };
//! check(open).await?;
//! check_expiry(open).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Time
//! The cases sleep on tokio's clock, for up to a few times the ttl of the store's
//! [`timing`](LeaseStore::timing). Choose a ttl that is much longer than an operation, for example
//! 500 ms for a database on the same machine.
//!
//! # Not checked
//! The suite does not crash the store. Test with the real server that tokens still grow.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{AcquireError, FencingToken, Grant, LeaseStore, NodeId, RenewError};
use crate::test_util::{Report, Step};
use crate::value::Rng;

type CaseResult<T = ()> = Result<T, Step>;

/// Runs the cases that every lease store must pass. `open` returns the lease of a resource for a
/// node. The names of the resources are random.
///
/// # Errors
/// If a case failed. The report names the case, the step, and the expected and the actual response.
pub async fn check<S: LeaseStore>(open: impl Fn(&str, NodeId) -> S) -> Result<(), Report> {
    let mut report = Report::empty();
    let mut record = |case, result| report.record(case, result);
    record(
        "lease_excludes_other_nodes",
        lease_excludes_other_nodes(open_nodes(&open)).await,
    );
    record(
        "renewal_keeps_the_token",
        renewal_keeps_the_token(open_nodes(&open)).await,
    );
    record(
        "renewal_without_lease_is_lost",
        renewal_without_lease_is_lost(open_nodes(&open)).await,
    );
    record(
        "released_lease_is_free",
        released_lease_is_free(open_nodes(&open)).await,
    );
    record(
        "new_term_has_a_larger_token",
        new_term_has_a_larger_token(open_nodes(&open)).await,
    );
    record(
        "token_is_above_the_floor",
        token_is_above_the_floor(open_nodes(&open)).await,
    );
    record(
        "dropped_request_is_released",
        dropped_request_is_released(open_nodes(&open)).await,
    );
    record(
        "one_of_many_requests_is_granted",
        one_of_many_requests_is_granted(open_nodes(&open)).await,
    );
    report.into_result()
}

/// Runs the cases for stores whose leases end when their holder does not renew them.
///
/// # Errors
/// If a case failed.
pub async fn check_expiry<S: LeaseStore>(open: impl Fn(&str, NodeId) -> S) -> Result<(), Report> {
    let mut report = Report::empty();
    let result = lease_without_renewal_ends_after_its_ttl(open_nodes(&open)).await;
    report.record("lease_without_renewal_ends_after_its_ttl", result);
    report.record(
        "renewed_lease_does_not_end",
        renewed_lease_does_not_end(open_nodes(&open)).await,
    );
    report.into_result()
}

/// Opens the lease of one new resource for three nodes.
fn open_nodes<S>(open: &impl Fn(&str, NodeId) -> S) -> [S; 3] {
    let resource = format!("case-{:016x}", Rng::thread().bits());
    [1, 2, 3].map(|node| open(&resource, NodeId(node)))
}

async fn lease_excludes_other_nodes<S: LeaseStore>(
    [mut first, mut second, _]: [S; 3],
) -> CaseResult {
    let (clock, timing) = (first.clock(), first.timing());
    let requested = clock.now();
    let grant = expect_acquired(first.acquire(None).await)?;
    let latest = clock.now().after(timing.ttl());
    if grant.ends < requested.after(timing.ttl()) || grant.ends > latest {
        let expected = "an end one ttl after the request";
        return Err(failed_step("acquire", expected, format!("{grant:?}")));
    }
    if grant.usable_until != grant.ends.before(timing.margin()) {
        let expected = "`usable_until` one margin before the end";
        return Err(failed_step("acquire", expected, format!("{grant:?}")));
    }
    expect_taken(second.acquire(None).await)
}

async fn renewal_keeps_the_token<S: LeaseStore>([mut first, mut second, _]: [S; 3]) -> CaseResult {
    let grant = expect_acquired(first.acquire(None).await)?;
    for _ in 0..3 {
        sleep(ttl_fraction(&first, 10)).await;
        let renewed = expect_renewed(first.renew().await)?;
        expect_same_term(grant, renewed)?;
        expect_taken(second.acquire(None).await)?;
    }
    Ok(())
}

async fn renewal_without_lease_is_lost<S: LeaseStore>(
    [mut first, mut second, _]: [S; 3],
) -> CaseResult {
    expect_lost(first.renew().await)?;
    expect_acquired(second.acquire(None).await)?;
    expect_lost(first.renew().await)?;
    first.release().await;
    expect_renewed(second.renew().await).map(drop)
}

async fn released_lease_is_free<S: LeaseStore>(
    [mut first, mut second, mut third]: [S; 3],
) -> CaseResult {
    let old = expect_acquired(first.acquire(None).await)?;
    first.release().await;
    expect_lost(first.renew().await)?;
    let new = acquire_free_lease(&mut second, None).await?;
    expect_larger_token(old.token, new.token)?;
    // A repeated release must not release the lease of the new holder.
    first.release().await;
    expect_taken(third.acquire(None).await)?;
    expect_renewed(second.renew().await).map(drop)
}

async fn new_term_has_a_larger_token<S: LeaseStore>([mut first, ..]: [S; 3]) -> CaseResult {
    let old = expect_acquired(first.acquire(None).await)?;
    let new = acquire_free_lease(&mut first, None).await?;
    expect_larger_token(old.token, new.token)?;
    sleep(ttl_fraction(&first, 10)).await;
    expect_same_term(new, expect_renewed(first.renew().await)?)
}

async fn token_is_above_the_floor<S: LeaseStore>([mut first, mut second, _]: [S; 3]) -> CaseResult {
    let token = expect_acquired(first.acquire(None).await)?.token;
    first.release().await;
    let floor = FencingToken::from_number(token.number().saturating_add(1_000));
    let floor = floor.unwrap_or(token);
    let raised = acquire_free_lease(&mut second, Some(floor)).await?;
    expect_larger_token(floor, raised.token)?;
    second.release().await;
    expect_larger_token(
        raised.token,
        acquire_free_lease(&mut first, None).await?.token,
    )
}

/// The store may grant the lease although the request was dropped.
async fn dropped_request_is_released<S: LeaseStore>(
    [mut first, mut second, _]: [S; 3],
) -> CaseResult {
    for wait in [0, 100, 400, 1_600].map(Duration::from_micros) {
        timeout(wait, first.acquire(None)).await.ok();
        first.release().await;
        first.released().await;
        acquire_free_lease(&mut second, None).await?;
        second.release().await;
        second.released().await;
    }
    Ok(())
}

async fn one_of_many_requests_is_granted<S: LeaseStore>(nodes: [S; 3]) -> CaseResult {
    let mut nodes = Vec::from(nodes);
    let mut last = None;
    for _ in 0..8 {
        let mut requests = JoinSet::new();
        for mut node in nodes.drain(..) {
            requests.spawn(async move { (node.acquire(None).await, node) });
        }
        let mut tokens = Vec::new();
        for (granted, mut node) in requests.join_all().await {
            if let Ok(grant) = granted {
                tokens.push(grant.token);
                // Released only after all requests have returned, because `join_all` waits for
                // them.
                node.release().await;
                node.released().await;
            }
            nodes.push(node);
        }
        if tokens.len() > 1 {
            let expected = "at most one grant";
            return Err(failed_step(
                "concurrent requests",
                expected,
                format!("{tokens:?}"),
            ));
        }
        if let (Some(old), Some(new)) = (last, tokens.first()) {
            expect_larger_token(old, *new)?;
        }
        last = tokens.first().copied().or(last);
    }
    last.map(drop)
        .ok_or_else(|| failed_step("eight rounds of requests", "a grant", "none"))
}

async fn lease_without_renewal_ends_after_its_ttl<S: LeaseStore>(
    [mut first, mut second, mut third]: [S; 3],
) -> CaseResult {
    let clock = first.clock();
    let old = expect_acquired(first.acquire(None).await)?;
    let latest = old.ends.after(first.timing().ttl().saturating_mul(2));
    let new = acquire_until(&mut second, None, || clock.now() > latest).await?;
    if clock.now() < old.ends {
        let early = format!("a grant {:?} earlier", old.ends.since(clock.now()));
        return Err(failed_step(
            "acquire",
            "no grant before the lease ends",
            early,
        ));
    }
    expect_larger_token(old.token, new.token)?;
    expect_lost(first.renew().await)?;
    first.release().await;
    expect_taken(third.acquire(None).await)?;
    expect_renewed(second.renew().await).map(drop)
}

async fn renewed_lease_does_not_end<S: LeaseStore>(
    [mut first, mut second, _]: [S; 3],
) -> CaseResult {
    let grant = expect_acquired(first.acquire(None).await)?;
    for _ in 0..12 {
        sleep(ttl_fraction(&first, 4)).await;
        expect_same_term(grant, expect_renewed(first.renew().await)?)?;
        expect_taken(second.acquire(None).await)?;
    }
    Ok(())
}

/// Acquires a lease that is free. The first attempts may fail, because a release may take a moment.
async fn acquire_free_lease<S: LeaseStore>(
    store: &mut S,
    floor: Option<FencingToken>,
) -> CaseResult<Grant> {
    let clock = store.clock();
    let latest = clock.now().after(ttl_fraction(store, 2));
    acquire_until(store, floor, || clock.now() > latest).await
}

async fn acquire_until<S: LeaseStore>(
    store: &mut S,
    floor: Option<FencingToken>,
    is_late: impl Fn() -> bool,
) -> CaseResult<Grant> {
    loop {
        let granted = store.acquire(floor).await;
        if granted.is_ok() || is_late() {
            return expect_acquired(granted);
        }
        sleep(ttl_fraction(store, 50)).await;
    }
}

/// Returns the ttl divided by `divisor`.
fn ttl_fraction<S: LeaseStore>(store: &S, divisor: u32) -> Duration {
    store
        .timing()
        .ttl()
        .checked_div(divisor)
        .unwrap_or_default()
}

fn expect_acquired(granted: Result<Grant, AcquireError>) -> CaseResult<Grant> {
    granted.map_err(|error| failed_step("acquire", "a grant", format!("{error:?}")))
}

fn expect_renewed(granted: Result<Grant, RenewError>) -> CaseResult<Grant> {
    granted.map_err(|error| failed_step("renew", "a grant", format!("{error:?}")))
}

fn expect_taken(found: Result<Grant, AcquireError>) -> CaseResult {
    match found {
        Err(AcquireError::Taken { .. }) => Ok(()),
        found => Err(failed_step("acquire", "Taken", format!("{found:?}"))),
    }
}

fn expect_lost(found: Result<Grant, RenewError>) -> CaseResult {
    match found {
        Err(RenewError::Lost) => Ok(()),
        found => Err(failed_step("renew", "Lost", format!("{found:?}"))),
    }
}

fn expect_larger_token(old: FencingToken, new: FencingToken) -> CaseResult {
    if new > old {
        return Ok(());
    }
    Err(failed_step(
        "acquire",
        format!("a token above {old}"),
        new.to_string(),
    ))
}

fn expect_same_term(old: Grant, new: Grant) -> CaseResult {
    if new.token == old.token && new.ends > old.ends {
        return Ok(());
    }
    let expected = format!("token {} and a later end than {:?}", old.token, old.ends);
    Err(failed_step("renew", expected, format!("{new:?}")))
}

fn failed_step(operation: &str, expected: impl Into<String>, found: impl Into<String>) -> Step {
    Step {
        what: operation.to_owned(),
        expected: expected.into(),
        found: found.into(),
    }
}
