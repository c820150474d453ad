//! An acceptor with its disk.

use crate::coordination::protocol::{Acceptor, Answer, Message, Prepare, Reply};
use crate::coordination::{AcceptorId, Moment, TokenRecord};
use crate::test_util::simulator::{Birth, Context, Input, Store};

use super::member::{Member, NodeMessage, Report};
use super::settings::{Broken, Settings};

pub(super) struct AcceptorNode {
    acceptor: Acceptor,
    quarantine_ends: Moment,
    is_volatile: bool,
    /// The nodes that wait for the release of the lease.
    waiting: Vec<(usize, Prepare)>,
    pub(super) reports: Vec<Report>,
}

impl AcceptorNode {
    pub(super) fn new(settings: &Settings, birth: &Birth<TokenRecord>) -> Self {
        let timing = settings.acceptor_timing(birth.node());
        let id = AcceptorId(u32::try_from(birth.node()).unwrap());
        let (is_first, now) = (birth.life() == 0, Moment::from_origin(birth.now()));
        let needs_quarantine = !is_first && settings.broken != Broken::NoQuarantine;
        let record = match *birth.store() {
            Store::Kept(record) => record,
            Store::Lost => None,
        };
        let acceptor = if needs_quarantine {
            Acceptor::new(id, &timing, record, now)
        } else {
            Acceptor::embedded(id, &timing, record)
        };
        let ends = now.after(timing.quarantine());
        Self {
            acceptor,
            quarantine_ends: if needs_quarantine {
                ends
            } else {
                Moment::ORIGIN
            },
            is_volatile: settings.broken == Broken::VolatileToken,
            waiting: Vec::new(),
            reports: Vec::new(),
        }
    }

    pub(super) fn handle(&mut self, input: Input<NodeMessage>, cx: &mut Context<'_, Member>) {
        self.reports.clear();
        let now = Moment::from_origin(cx.now());
        let Input::Message { from, message } = input else {
            return;
        };
        let message = match message {
            NodeMessage::Request(message) => message,
            NodeMessage::Wait(prepare) => {
                self.waiting.retain(|waiting| waiting.0 != from);
                self.waiting.push((from, prepare));
                return self.notify_waiting(now, cx);
            }
            _ => return,
        };
        let is_release = matches!(message, Message::Release(_));
        let reply = match self.acceptor.handle(message, now) {
            Answer::Silence if is_release => return self.notify_waiting(now, cx),
            Answer::Silence => return,
            Answer::Reply(reply) => reply,
            Answer::Write(write) => {
                if !self.is_volatile {
                    cx.write(write.record());
                }
                write.written()
            }
        };
        if now < self.quarantine_ends {
            self.reports.push(Report::RepliedInQuarantine);
        }
        if let Reply::Accepted(accepted) = reply {
            self.reports.push(Report::Granted(accepted));
        }
        cx.send(from, NodeMessage::Reply(reply));
    }

    /// Sends a hint to all waiting nodes if the lease is free.
    fn notify_waiting(&mut self, now: Moment, cx: &mut Context<'_, Member>) {
        let acceptor = &mut self.acceptor;
        self.waiting.retain(|&(to, prepare)| {
            let Answer::Reply(reply) = acceptor.handle(Message::Prepare(prepare), now) else {
                return true;
            };
            let live = match reply {
                Reply::Promise(promise) => promise.live,
                Reply::Nack(nack) => nack.live,
                Reply::Accepted(_) => None,
            };
            if live.is_none() {
                cx.send(to, NodeMessage::Freed(reply));
            }
            live.is_some()
        });
    }
}
