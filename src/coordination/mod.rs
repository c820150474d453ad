//! Leader locks: one of several nodes acts at a time, and a resource can reject writes that arrive
//! too late.
//!
//! Use a leader lock for work that one node must do, such as a scheduled job or a single writer. Do
//! not use it if the work may run twice. Make such work idempotent instead. Do not use it alone to
//! protect data either: combine it with a [gate](#with-a-gate-and-custom-settings), or with a
//! database that compares tokens.
//!
//! ```
//! use mainstay::coordination::LeaderElection;
//!
//! # async fn send_invoices() -> u32 { 7 }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let election = LeaderElection::in_process("invoices")?;
//! let sent = election.lead(|_term| send_invoices()).await?; // waits until this node leads
//! # assert_eq!(sent, 7);
//! # Ok(())
//! # }
//! ```
//!
//! | The nodes are | Constructor | Takeover after a crash |
//! |---|---|---|
//! | tasks of one process | [`LeaderElection::in_process`] | none: all tasks end together |
//! | processes on one machine that share a folder | [`LeaderElection::in_folder`] | within a second |
//! | processes that know each other's addresses | [`LeaderElection::among`] | within 3 s |
//!
//! | Task | Method |
//! |---|---|
//! | run a job while this node leads, and again when it leads again | [`LeaderElection::lead`] |
//! | run a short job on one of the nodes that it is scheduled on | [`LeaderElection::lead_once`] |
//! | serve requests on the leader only | [`LeaderLayer`] |
//! | release the lease before the process ends, on SIGTERM | `Shutdown::leader` with the feature `shutdown`, or [`LeaderElection::shutdown`] |
//!
//! # With a gate and custom settings
//! A write of a stopped job can arrive after another node has started to lead. Each term therefore
//! has a number that only increases: its fencing token. A resource that compares tokens rejects
//! late writes.
//!
//! ```
//! use std::time::Duration;
//!
//! use mainstay::coordination::{
//!     AcceptorId, AcceptorService, BootClock, ElectionConfig, EphemeralTokenStore, FencingGate,
//!     LeaderElection, NodeId, QuorumConfig, QuorumLease, Timing, TimingConfig,
//! };
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let timing = Timing::new(TimingConfig::default())?;
//! let tokens = EphemeralTokenStore::new("report");
//! // The acceptor runs in this process. In another process, reach it through a client, and keep
//! // its tokens in a file.
//! let acceptor = AcceptorService::embedded("report", AcceptorId(1), timing, tokens, BootClock);
//! let acceptors = [(AcceptorId(1), acceptor)];
//! let lease = QuorumLease::new("report", NodeId(1), acceptors, QuorumConfig::new(timing))?;
//!
//! let gate = FencingGate::in_memory(None);
//! let config = ElectionConfig::default().sealing(gate.clone());
//! let election = LeaderElection::new("report", lease, config)?;
//!
//! let guard = election.campaign().await?; // waits until this node leads
//! let token = guard.token();
//! let written = guard.run(async {
//!     let _permit = gate.enter(token).await?; // held until the write is complete
//!     Ok::<_, mainstay::coordination::GateError>("written")
//! });
//! assert_eq!(written.await??, "written");
//! guard.resign(Duration::from_secs(1)).await;
//! # Ok(())
//! # }
//! ```
//!
//! | Type | Purpose |
//! |---|---|
//! | [`LeaseStore`] | the trait of all lease stores |
//! | [`FolderLease`] | grants leases by a lock on a folder |
//! | [`QuorumLease`] | grants leases by a majority of acceptors, each called as a service |
//! | [`AcceptorService`] | an acceptor with its clock and its store, as a service |
//! | [`LeaderElection`] | campaigns for a lease, seals, renews, and reports the state of this node |
//! | [`LeaseGuard`], [`Term`] | stop the work of a term before its lease ends |
//! | [`LeaderLayer`] | forwards requests on the leading node, and stops them when the term ends |
//! | [`FencingGate`] | protects a resource from leaders whose term is over |
//! | [`FencingLayer`] | puts the gate in front of a service and checks the token of each request |
//! | [`NotLeader`] | the error of a node that does not lead, with the leader if it is known |
//! | [`protocol`] | the messages and the state machines of the lease protocol, without I/O |
//! | [`TokenStore`] | keeps the highest token across crashes |
//! | [`Clock`] | a clock that never jumps, and that counts the time while the machine is suspended |
//!
//! # Terms
//! [`LeaderElection::campaign`] waits until this node leads, and returns a guard. Dropping the
//! guard resigns.
//!
//! Work under a [`Term`] is polled only while the term is valid. The term ends one
//! [margin](TimingConfig::margin) before its lease, and its work is dropped. The lease is released
//! when no work runs under the term any more.
//!
//! The state of this node is a [`Leadership`]:
//!
//! ```text
//!              campaign wins, sealed               half has passed
//!   Follower ───────────────────────▶ Elected ◀──────────────────────▶ AtRisk
//!      ▲                              │  │          renewed            │   │
//!      │           resigned           │  │                             │   │ the margin begins
//!      ├──────────────────────────────┘  │ lease lost, clock jump      │   ▼
//!      │        next campaign            ▼                             │ Expiring
//!      └───────────────────────────── Lost ◀───────────────────────────┘   │ released, or ended
//!                                       ▲──────────────────────────────────┘
//! ```
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`TimingConfig::ttl`] | 2 s | 10 ticks to one day |
//! | [`TimingConfig::drift`] | 0.1 | 0 to 0.5 |
//! | [`TimingConfig::tick`] | 1 ms | above zero |
//! | [`TimingConfig::margin`] | 200 ms | below the ttl |
//! | [`ElectionConfig::sealing`] | nothing is sealed | a [`FencingGate`], or any other [`Seal`] |
//! | [`ElectionConfig::own_thread`] | off | on: renewals do not depend on how busy the executor is |
//! | [`MembersConfig::allow_even`] | off | an even number of acceptors tolerates no more failures than one acceptor less |
//! | [`LeaderConfig::min_remaining`] | zero | below the ttl less the margin |
//! | [`LeaderConfig::enabled`] | on; **with a layer that is off, followers write too** | |
//! | [`QuorumConfig::wait`] | 500 ms | zero turns waiting off |
//! | [`LeaseGuard::hold_at_least`] | the lease is released when its term ends | |
//! | [`FencingLayer::on_missing`] | [`OnMissing::Refuse`] | |
//! | [`FencingLayer::beside_older`] | off: requests of a new term wait until older requests have ended | |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total` | counter, with `layer="fencing"` or `layer="leader"`: calls by `outcome`. `ok` and `error` are the result of the inner service, whatever its response means. |
//! | `mainstay_call_duration_seconds` | histogram: duration of calls that were not cancelled, if the name of the layer is [`timed`](crate::Name::timed) |
//! | `mainstay_rejections_total` | counter: rejections by `kind` |
//! | `mainstay_lease_attempts_total` | counter, with `layer="quorum"`: attempts by `outcome`: `elected`, `renewed`, `taken`, `failed`, `cancelled` |
//! | `mainstay_lease_transport_errors_total` | counter, with `layer="quorum"`: failed calls to an acceptor |
//! | `mainstay_acceptor_waits` | gauge, with `layer="acceptor"`: requests that wait for the release of a lease |
//! | `mainstay_fencing_in_flight` | gauge: running calls with a token |
//! | `mainstay_fencing_waiting` | gauge: calls of a new term that wait for their admission |
//! | `mainstay_fencing_wait_seconds` | histogram: wait of calls that were admitted or rejected after it |
//! | `mainstay_fencing_unfenced_total` | counter: calls that were forwarded without a token |
//!
//! The first stale token after each new term is also logged as an event.
//!
//! With `layer="election"` and the name of the election:
//!
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_election_leading` | gauge: 1 while this node leads |
//! | `mainstay_election_terms_total` | counter: terms that began |
//! | `mainstay_election_ends_total` | counter, by `end`: `resigned`, `lost`, or `unsealed` for a term that did not begin |
//! | `mainstay_election_at_risk_total` | counter: leases that were half over without a renewal |
//! | `mainstay_election_renewal_seconds` | histogram: duration of successful renewals |
//! | `mainstay_election_renewals_failed_total` | counter: renewals that failed, or whose result is unknown |
//!
//! The remaining time of a lease changes all the time, so it is not a gauge. Call
//! [`Term::remaining`].
//!
//! A lost term is logged as a warning. So is a store that fails in a campaign or a renewal: once
//! for each cause of an outage, with the whole chain of errors.
//!
//! # Anti-patterns
//! - **Ending the process without [`shutdown`](LeaderElection::shutdown) or
//!   [`resign`](LeaseGuard::resign).** No node leads until the lease has ended: up to 2.4 s with
//!   the default times.
//! - **Checking `is_valid` once and then writing.** The process can be suspended in between. Send
//!   the token with the write, to a resource that compares it.
//! - **Spawning tasks from guarded work.** A spawned task is not dropped with the work. Run the
//!   task itself under the term.
//! - **Blocking inside a poll.** Blocked work cannot be dropped in the margin.
//! - **Keeping a guarded future without polling it.** It counts as work, and the next leader waits
//!   for it.
//!
#![doc = include_str!("../../docs/coordination.md")]

mod acceptor;
mod clock;
#[cfg(feature = "test-util")]
pub mod conformance;
mod election;
mod fencing;
mod gate;
mod leader;
mod lease;
mod members;
mod message;
mod proposer;
pub mod protocol;
mod quorum;
#[cfg(test)]
mod random_tests;
mod refusal;
#[cfg(test)]
mod search_tests;
mod store;
mod tenure;
mod timing;
mod token;
#[cfg(feature = "serde")]
mod wire;
#[cfg(test)]
mod witness_tests;

#[cfg(feature = "test-util")]
pub use clock::manual::ManualClock;
pub use clock::{BootClock, Clock, Moment, TokioClock};
pub use election::{
    CampaignError, ElectionConfig, Guarded, LeaderElection, Leadership, LeadershipLost,
    LeadershipWatch, LeaseGuard, Lost, NoSeal, Resigned, Seal, Term, Unsealed,
};
pub use fencing::{Bearer, Fencing, FencingFuture, FencingLayer, OnMissing, TokenField};
pub use gate::{FencingGate, GateError, GateSnapshot, Permit, Stale};
#[cfg(feature = "test-util")]
pub use leader::ManualSeat;
pub use leader::{LeaderConfig, LeaderFuture, LeaderHandle, LeaderLayer, LeaderOnly, Seat};
pub use lease::{AcquireError, FolderLease, LeaseStore, RenewError, Safety};
pub use members::{Members, MembersConfig};
pub use message::{AcceptorId, Incarnation, NodeId, Owner};
pub use proposer::{Abandoned, Grant};
pub use quorum::{
    AcceptorError, AcceptorFuture, AcceptorService, LeaseRequest, LeaseResponse, QuorumConfig,
    QuorumLease,
};
pub use refusal::NotLeader;
pub use store::{EphemeralTokenStore, FileTokenStore, StoreError, TokenRecord, TokenStore};
pub use timing::{Timing, TimingConfig};
pub use token::{FencingToken, MalformedToken};

// The paths of version 0.1.
#[doc(hidden)]
pub use protocol::{
    Accept, Accepted, Acceptor, Answer, Ask, Ballot, Due, Event, Live, Message, Nack, Prepare,
    Promise, Proposer, Release, Reply, Step, Tenure, Write,
};
