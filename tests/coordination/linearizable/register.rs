//! The resource: one number behind a gate.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context as Poller, Waker};
use std::time::Duration;

use mainstay::coordination::{FencingGate, FencingToken, GateError, Permit};
use mainstay::test_util::simulator::Context;

use super::world::{Guard, Node, Packet, Record};

/// The longest duration of a write, in nanoseconds. One write of ten may take that long, which is
/// longer than its client waits.
const WORK: u64 = 800_000_000;

struct Write {
    due: Duration,
    to: usize,
    token: FencingToken,
    number: u64,
    value: u64,
    _permit: Option<Permit>,
}

struct Seal {
    to: usize,
    token: FencingToken,
    sealed: Pin<Box<dyn Future<Output = Result<(), GateError>>>>,
}

pub(super) struct Register {
    guard: Guard,
    gate: FencingGate,
    value: u64,
    /// The last write of the last term, to ignore duplicates.
    last: Option<(FencingToken, u64)>,
    writes: Vec<Write>,
    seals: Vec<Seal>,
    pub(super) rejected: u64,
}

fn work(random: u64) -> Duration {
    let most = if random.is_multiple_of(10) {
        WORK
    } else {
        WORK / 20
    };
    Duration::from_nanos(random / 10 % most)
}

impl Register {
    pub(super) fn new(guard: Guard, kept: Option<Record>) -> Self {
        let Record {
            value, high, last, ..
        } = kept.unwrap_or_default();
        Self {
            guard,
            gate: FencingGate::in_memory(high),
            value,
            last,
            writes: Vec::new(),
            seals: Vec::new(),
            rejected: 0,
        }
    }

    pub(super) const fn value(&self) -> u64 {
        self.value
    }

    pub(super) fn wakes(&self) -> Option<Duration> {
        self.writes.iter().map(|write| write.due).min()
    }

    fn keep(&self, cx: &mut Context<'_, Node>) {
        cx.write(Record {
            value: self.value,
            high: self.gate.snapshot().high(),
            last: self.last,
            lease: None,
        });
    }

    fn enter(
        &mut self,
        token: FencingToken,
        cx: &mut Context<'_, Node>,
    ) -> Result<Option<Permit>, ()> {
        if self.guard == Guard::Nothing {
            return Ok(None);
        }
        let before = self.gate.snapshot().high();
        let Ok(permit) = self.gate.try_enter(token) else {
            self.rejected += 1;
            return Err(());
        };
        if self.gate.snapshot().high() != before {
            // Store the new floor before the access takes effect.
            self.keep(cx);
        }
        Ok(Some(permit))
    }

    pub(super) fn handle(&mut self, to: usize, packet: Packet, cx: &mut Context<'_, Node>) {
        match packet {
            Packet::Read { token, number } => {
                let packet = match self.enter(token, cx) {
                    Ok(_permit) => Packet::Value {
                        token,
                        number,
                        value: self.value,
                    },
                    Err(()) => Packet::Stale(token),
                };
                cx.send(to, packet);
            }
            Packet::Write {
                token,
                number,
                value,
            } => match self.enter(token, cx) {
                Ok(permit) => self.writes.push(Write {
                    due: cx.now() + work(cx.random()),
                    to,
                    token,
                    number,
                    value,
                    _permit: permit,
                }),
                Err(()) => cx.send(to, Packet::Stale(token)),
            },
            Packet::Seal(token) if self.guard == Guard::Sealed => {
                let gate = self.gate.clone();
                let sealed = Box::pin(async move { gate.seal(token).await });
                self.seals.push(Seal { to, token, sealed });
            }
            Packet::Seal(token) => cx.send(to, Packet::Sealed(token)),
            _ => unreachable!("{packet:?} is not for a register"),
        }
        self.settle(cx);
    }

    pub(super) fn wake(&mut self, cx: &mut Context<'_, Node>) {
        let now = cx.now();
        let (due, rest) = std::mem::take(&mut self.writes)
            .into_iter()
            .partition(|write| write.due <= now);
        self.writes = rest;
        for write in due {
            let Write {
                to,
                token,
                number,
                value,
                ..
            } = write;
            // Within a term, a client writes in order. A duplicate write is ignored.
            if self.last < Some((token, number)) || self.last.is_some_and(|last| last.0 > token) {
                self.value = value;
                self.last = Some((token, number));
                self.keep(cx);
            }
            cx.send(to, Packet::Written { token, number });
        }
        self.settle(cx);
    }

    /// Responds to the seals that have completed.
    fn settle(&mut self, cx: &mut Context<'_, Node>) {
        let mut poller = Poller::from_waker(Waker::noop());
        let before = self.gate.snapshot().high();
        let mut done = Vec::new();
        self.seals
            .retain_mut(|seal| match seal.sealed.as_mut().poll(&mut poller) {
                std::task::Poll::Pending => true,
                std::task::Poll::Ready(sealed) => {
                    done.push((seal.to, seal.token, sealed.is_ok()));
                    false
                }
            });
        if before != self.gate.snapshot().high() || !done.is_empty() {
            self.keep(cx);
        }
        for (to, token, is_sealed) in done {
            let packet = if is_sealed {
                Packet::Sealed(token)
            } else {
                Packet::Stale(token)
            };
            cx.send(to, packet);
        }
    }
}
