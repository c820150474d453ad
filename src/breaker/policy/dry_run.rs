//! The state that callers see during a dry run.
//!
//! The state machine runs as usual. But all calls pass, so metrics, logs and watches show a closed
//! circuit.

use std::mem;

use crate::breaker::state::{Cause, Opened, State, Transition};
use crate::time::Instant;

use super::{CircuitState, Policy};

impl Policy {
    /// Returns true if a dry run is in effect. It is suspended while the handle holds the circuit
    /// open, because that is a manual override.
    pub(in crate::breaker) fn is_dry_run(&self) -> bool {
        let is_held_open = match self.state {
            CircuitState::ForcedOpen => true,
            CircuitState::Open(_) => self.last_cause == Some(Cause::Handle),
            CircuitState::Closed(_) | CircuitState::HalfOpen(_) | CircuitState::Disabled => false,
        };
        self.config.trial && self.config.enabled && !is_held_open
    }

    /// Returns the state as callers see it.
    pub(in crate::breaker) fn visible_state(&self) -> State {
        match self.phase().mode.state() {
            State::Open | State::HalfOpen if self.is_dry_run() => State::Closed,
            state => state,
        }
    }

    /// Begins a new epoch if a dry run has begun or ended while the circuit is open or half-open.
    /// Watches and the log report a change only if it has a new epoch. The open duration stays, and
    /// probes in flight still count.
    pub(in crate::breaker) fn switch_dry_run(&mut self, now: Instant) -> Option<Transition> {
        if self.last_visible == self.visible_state() {
            return None;
        }
        let until = match self.state {
            CircuitState::Open(until) => until,
            CircuitState::HalfOpen(_) => Some(now),
            CircuitState::Closed(_) | CircuitState::ForcedOpen | CircuitState::Disabled => {
                return None;
            }
        };
        let opened = Opened {
            // The open duration that the handle set is over. Keeping `Cause::Handle` would suspend
            // the dry run again.
            cause: self
                .last_cause
                .filter(|cause| *cause != Cause::Handle)
                .unwrap_or(Cause::Probation),
            duration: until.map(|until| until.saturating_duration_since(now)),
        };
        Some(self.enter(CircuitState::Open(until), Some(opened)))
    }

    /// Converts the latest transitions to those that callers see.
    pub(in crate::breaker) fn visible_transitions(
        &mut self,
        transitions: [Option<Transition>; 2],
    ) -> [Option<Transition>; 2] {
        let [first, second] = transitions;
        let (Some(first), Some(last)) = (first.or(second), second.or(first)) else {
            return transitions;
        };
        let to = self.visible_state();
        let from = mem::replace(&mut self.last_visible, to);
        if self.is_dry_run() && from == to {
            return [None, None];
        }
        if !self.is_dry_run() && from == first.from {
            return transitions;
        }
        let visible = Transition {
            from,
            to,
            epoch: last.epoch,
            opened: last.opened.filter(|_| !to.admits()),
            is_after_expiry: false,
        };
        [None, Some(visible)]
    }
}
