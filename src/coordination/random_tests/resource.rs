//! The resource that leaders write to, behind a real gate.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context as Cx, Poll, Waker};

use crate::coordination::{
    FencingGate, FencingToken, Moment, Permit, StoreError, TokenRecord, TokenStore,
};
use crate::sync::Lock;
use crate::test_util::simulator::{Birth, Context, Input, Store};

use super::member::{Member, NodeMessage, Report, random_duration};
use super::settings::{Broken, TTL};

pub(super) struct Resource {
    gate: FencingGate,
    disk: Disk,
    broken: Broken,
    /// Running writes, with their end times.
    running_writes: Vec<(Moment, FencingToken, Option<Permit>)>,
    /// Nodes that wait for their seal to complete.
    sealing: Vec<(usize, FencingToken)>,
    pub(super) reports: Vec<Report>,
}

/// The record that the gate wrote, to copy it to the simulator's disk.
#[derive(Clone, Debug)]
struct Disk(Arc<Lock<Option<TokenRecord>>>);

impl TokenStore for Disk {
    fn load(&self) -> Option<TokenRecord> {
        *self.0.lock()
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        *self.0.lock() = Some(record);
        Ok(())
    }
}

/// Polls a future without a runtime. It completes within a few polls, unless it waits for writes
/// that hold a permit.
fn poll_briefly<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut cx = Cx::from_waker(Waker::noop());
    (0..3).find_map(|_| match future.as_mut().poll(&mut cx) {
        Poll::Ready(ready) => Some(ready),
        Poll::Pending => None,
    })
}

impl Resource {
    /// A resource that lost its disk would have no data to protect. So here the record is never
    /// lost: the resource starts with the record `before`, from any earlier start.
    pub(super) fn new(
        broken: Broken,
        birth: &Birth<TokenRecord>,
        before: Option<TokenRecord>,
    ) -> Self {
        let record = match *birth.store() {
            Store::Kept(Some(record)) => Some(record),
            Store::Kept(None) | Store::Lost => before,
        };
        let disk = Disk(Arc::new(Lock::new(record)));
        Self {
            gate: FencingGate::durable(disk.clone()),
            disk,
            broken,
            running_writes: Vec::new(),
            sealing: Vec::new(),
            reports: Vec::new(),
        }
    }

    pub(super) fn wakes(&self) -> Option<Moment> {
        self.running_writes.iter().map(|(until, ..)| *until).min()
    }

    pub(super) fn handle(&mut self, input: Input<NodeMessage>, cx: &mut Context<'_, Member>) {
        self.reports.clear();
        let now = Moment::from_origin(cx.now());
        let before = self.disk.load();
        match input {
            Input::Message { from, message } => match message {
                NodeMessage::Seal(token) => self.sealing.push((from, token)),
                NodeMessage::Write(token) => self.enter(token, now, cx),
                _ => {}
            },
            Input::Wake => self.finish_due_writes(now),
        }
        let sealed = self.seal();
        if let Some(record) = self.disk.load().filter(|record| Some(*record) != before) {
            cx.write(record);
        }
        for (to, token) in sealed {
            self.reports.push(Report::Sealed(token));
            cx.send(to, NodeMessage::Sealed(token));
        }
    }

    fn enter(&mut self, token: FencingToken, now: Moment, cx: &Context<'_, Member>) {
        let permit = match poll_briefly(self.gate.enter(token))
            .expect("`enter` does not wait for running writes")
        {
            Ok(permit) => Some(permit),
            Err(_) if self.broken == Broken::NoGate => None,
            Err(_) => return self.reports.push(Report::Rejected),
        };
        let permit = permit.filter(|_| self.broken != Broken::NoDrain);
        let until = now.after(random_duration(cx, TTL / 20));
        self.running_writes.push((until, token, permit));
    }

    fn finish_due_writes(&mut self, now: Moment) {
        let reports = &mut self.reports;
        self.running_writes.retain(|(until, token, _)| {
            let is_running = now < *until;
            if !is_running {
                reports.push(Report::Wrote(*token));
            }
            is_running
        });
    }

    /// Returns the seals that are complete.
    fn seal(&mut self) -> Vec<(usize, FencingToken)> {
        let mut sealed = Vec::new();
        self.sealing.retain(|&(from, token)| {
            let result = poll_briefly(self.gate.seal(token));
            if matches!(result, Some(Ok(()))) {
                sealed.push((from, token));
            }
            result.is_none()
        });
        sealed
    }
}
