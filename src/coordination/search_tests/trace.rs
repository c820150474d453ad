//! Prints a schedule. The proposers are `p` and `q`, with an apostrophe for each later incarnation.
//! The acceptors are `x`, `y` and `z`. `p1` is the ballot of the first attempt of `p`.

use std::fmt;

use crate::coordination::protocol::{Ballot, Message, Reply};

use super::bounds::INCARNATION_LIMIT;
use super::branch::Action;
use super::transitions::{Invariant, Transitions};

/// The shortest schedule that violates an invariant.
pub(super) struct Trace {
    pub(super) invariant: Invariant,
    pub(super) steps: Vec<String>,
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} after {} steps", self.invariant, self.steps.len())?;
        let mut steps = self.steps.iter().zip(1..);
        steps.try_for_each(|(step, number)| write!(f, "\n{number:4}. {step}"))
    }
}

pub(super) fn describe(action: Action, transitions: &Transitions) -> String {
    let name = |node: u8| ["p", "q"][usize::from(node)];
    let acceptor = |acceptor_index: u8| ["x", "y", "z"][usize::from(acceptor_index)];
    match action {
        Action::AdvanceTime => "time advances by one step".to_owned(),
        Action::Start(node) => format!("{} starts an attempt", name(node)),
        Action::Seize(node) => format!("{} starts an attempt without a prepare phase", name(node)),
        Action::Wake(node) => format!("{} wakes and gives up", name(node)),
        Action::Resign(node) => format!("{} resigns", name(node)),
        Action::Restart(node) => format!("{} crashes and restarts", name(node)),
        Action::Crash(acceptor_index) => {
            format!("{} crashes and restarts", acceptor(acceptor_index))
        }
        Action::Request {
            request,
            acceptor_index,
        } => {
            let request = match transitions.requests.get(u16::from(request)) {
                Message::Prepare(prepare) => format!("prepare {}", ballot_name(prepare.ballot)),
                Message::Accept(accept) => {
                    format!(
                        "accept {} token {}",
                        ballot_name(accept.ballot),
                        accept.token
                    )
                }
                Message::Release(release) => format!("release {}", ballot_name(release.ballot)),
            };
            format!("{} receives {request}", acceptor(acceptor_index))
        }
        Action::Receive { node, replies } => {
            let replies = replies.iter().flatten().map(|&(from, reply)| {
                let reply = match transitions.replies.get(reply) {
                    Reply::Promise(promise) => match promise.live {
                        Some(live) => format!("promise, lease {}", ballot_name(live.ballot)),
                        None => "promise".to_owned(),
                    },
                    Reply::Accepted(_) => "grant".to_owned(),
                    Reply::Nack(_) => "rejection".to_owned(),
                };
                format!("{}: {reply}", acceptor(from))
            });
            let replies: Vec<_> = replies.collect();
            format!("{} receives {}", name(node), replies.join("; "))
        }
    }
}

fn ballot_name(ballot: Ballot) -> String {
    let incarnation = ballot.owner.incarnation.0;
    let name = ["p", "q"][usize::try_from(incarnation & 1).unwrap()];
    let restarts = usize::from(INCARNATION_LIMIT) - usize::try_from(incarnation >> 8).unwrap();
    let restarts = "'".repeat(restarts);
    format!("{name}{restarts}{}", ballot.counter)
}
