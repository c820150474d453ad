//! A deterministic simulator for state machines that communicate.
//!
//! Use it to test a distributed protocol. Faults in a protocol appear only in rare orders of
//! events, so running it for a while does not find them. Here, time, network, disks and clocks are
//! simulated, and everything depends on a seed. A run of ten seconds takes less than a millisecond,
//! so a test can try thousands of orders. The seed of a failed run reproduces it.
//!
//! ```
//! use mainstay::test_util::simulator::{Options, search};
//! # use mainstay::test_util::simulator::{Birth, Cluster, Context, Input, Machine, View};
//! # struct Idle;
//! # impl Machine for Idle {
//! #     type Message = ();
//! #     type Record = ();
//! #     fn handle(&mut self, _: Input<()>, _: &mut Context<'_, Self>) {}
//! # }
//! # struct MyCluster;
//! # impl Cluster for MyCluster {
//! #     type Machine = Idle;
//! #     fn size(&self) -> usize {
//! #         3
//! #     }
//! #     fn boot(&mut self, _: Birth<()>) -> Idle {
//! #         Idle
//! #     }
//! #     fn check(&mut self, _: &View<'_, Idle>) -> Result<(), String> {
//! #         Ok(())
//! #     }
//! # }
//!
//! // Runs the cluster with 100 seeds, until one of its checks fails.
//! let stats = search(0..100, Options::drawn, |_| MyCluster).unwrap();
//! assert_eq!(stats.runs(), 100);
//! ```
//!
//! - A [`Machine`] runs on a node. It gets inputs and the time of the node's own clock, and does
//!   nothing by itself.
//! - A [`Cluster`] creates the machines. It checks them after every event, with a view of all nodes
//!   at the same time.
//! - `search` runs the cluster with many seeds.
//! - A [`Failure`] contains the seed, all options, the last events, and the kinds of fault that
//!   cause it.
//!
//! *True time* is the simulator's own time. The clock of each node may differ from it.
//!
//! | Fault | Option |
//! |---|---|
//! | messages that are lost, duplicated, delayed or reordered | [`Options::dropped`], [`Options::doubled`], [`Options::late`] |
//! | network partitions: between two nodes, around one node, or into two halves; in one or both directions | [`Options::cut_every`] |
//! | crashes of one node or of all nodes, after which only written data is left | [`Options::crash_every`], [`Options::crash_all`] |
//! | crashes during a write, which may or may not be durable afterwards | [`Options::torn`] |
//! | lost disks; the node is notified | [`Options::lost`] |
//! | pauses, after which the node handles all waiting inputs at once | [`Options::pause_every`] |
//! | nodes that handle messages and timers late | [`Options::busy`], [`Options::write_max`] |
//! | clocks with different origins and rates, and rates that change | [`Options::drift`] |
//! | clocks that stop during a pause | [`Options::suspended`] |
//!
//! # Example
//! A counter that confirms an addition before it is durable:
//!
//! ```
//! use mainstay::test_util::simulator::{
//!     Birth, Cluster, Context, Input, Machine, Options, Store, View, search,
//! };
//! use std::time::Duration;
//!
//! const SERVER: usize = 0;
//!
//! enum Node {
//!     Server { count: u64, is_careful: bool },
//!     Client { confirmed: u64, next: Duration },
//! }
//!
//! #[derive(Clone, Debug)]
//! enum Message {
//!     Add,
//!     Added,
//! }
//!
//! impl Machine for Node {
//!     type Message = Message;
//!     type Record = u64;
//!
//!     fn handle(&mut self, input: Input<Message>, cx: &mut Context<'_, Self>) {
//!         match (self, input) {
//!             (Self::Server { count, is_careful }, Input::Message { from, .. }) => {
//!                 *count += 1;
//!                 if *is_careful {
//!                     cx.write(*count);
//!                     cx.send(from, Message::Added);
//!                 } else {
//!                     cx.send(from, Message::Added);
//!                     cx.write(*count); // too late: the node may crash before
//!                 }
//!             }
//!             (Self::Client { confirmed, .. }, Input::Message { .. }) => *confirmed += 1,
//!             (Self::Client { next, .. }, Input::Wake) => {
//!                 cx.send(SERVER, Message::Add);
//!                 *next = cx.now() + Duration::from_millis(100);
//!             }
//!             (Self::Server { .. }, Input::Wake) => {}
//!         }
//!     }
//!
//!     fn wakes(&self) -> Option<Duration> {
//!         match self {
//!             Self::Server { .. } => None,
//!             Self::Client { next, .. } => Some(*next),
//!         }
//!     }
//! }
//!
//! struct Counter {
//!     is_careful: bool,
//! }
//!
//! impl Cluster for Counter {
//!     type Machine = Node;
//!
//!     fn size(&self) -> usize {
//!         2
//!     }
//!
//!     fn boot(&mut self, birth: Birth<u64>) -> Node {
//!         if birth.node() != SERVER {
//!             return Node::Client { confirmed: 0, next: birth.now() };
//!         }
//!         let count = match birth.store() {
//!             Store::Kept(count) => count.unwrap_or(0),
//!             Store::Lost => 0,
//!         };
//!         Node::Server { count, is_careful: self.is_careful }
//!     }
//!
//!     fn check(&mut self, view: &View<'_, Node>) -> Result<(), String> {
//!         match (view.machine(0), view.machine(1)) {
//!             (Some(Node::Server { count, .. }), Some(Node::Client { confirmed, .. }))
//!                 if count < confirmed =>
//!             {
//!                 Err(format!("{confirmed} additions are confirmed, and {count} are left"))
//!             }
//!             _ => Ok(()),
//!         }
//!     }
//! }
//!
//! // Duplicated messages are a separate problem.
//! let options = |seed| Options::drawn(seed).doubled(mainstay::Ratio::ZERO);
//!
//! let failure = search(0..100, options, |_| Counter { is_careful: false }).unwrap_err();
//! println!("{failure}");
//! assert_eq!(failure.faults(), ["torn"]); // the only kind of fault that causes the failure
//!
//! let stats = search(0..100, options, |_| Counter { is_careful: true }).unwrap();
//! assert!(stats.torn_writes() > 100); // the fault did occur
//! ```
//!
//! The simulator is single-threaded. `run` performs a single run; several threads can each
//! perform their own.

mod clock;
mod cluster;
mod failure;
mod faults;
mod machine;
mod network;
mod options;
mod random;
mod run;
#[cfg(test)]
mod run_tests;
mod schedule;
mod search;
mod tally;

pub use cluster::{Birth, Cluster, Store, View};
pub use failure::Failure;
pub use machine::{Context, Input, Machine};
pub use options::Options;
pub use run::{Ended, run};
pub use search::{search, shrink};
pub use tally::Tally;
